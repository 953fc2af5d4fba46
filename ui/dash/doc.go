// Package dash serves the dashboard: one page, the JSON behind it, a live feed and /metrics. Every dashboard shows the whole file system.
//
// Words:
//
//   - view: what the cluster says of its targets, a [ClusterView], asked from [Options].Cluster.
//     An overview is a view made ready for the page: sums, staleness, health in words. The rules of health are in internal/health.
//   - report: what a process says of itself to all others, every few seconds, by way of the MGS ([Link]). A neighbour is a process with its last
//     report. This process's own figures are always those of now.
//   - question: a request that one dashboard puts to another one by way of the MGS; its own routes answer it.
//   - home: the process with the MGS and the metadata target. It keeps the history and the events of all, and has the limits of quota and the files.
//     Of a group of replicas it is the leader. Followers keep their own copy of history and events, and send their questions through the leader.
//   - point: one value of every series (CPU, network, bytes read, …) at one second, of this host or of the whole file system. The
//     points of the last minutes are kept in a ring, so that a page that opens has a past.
//   - tick: one message of the live feed (server-sent events), once a second.
//   - topic: what a page asks to hear beside what every tick holds: health, locks, hashtables, recovery, quota, targets, clients, jobs. It is
//     read only while such a page listens, and never for more than a fiftieth of the time.
//   - namespace, resource, holder, waiter: as package ldlm has them. A namespace is shown with
//     what the registry holds below ldlm.namespaces, under the same names.
//   - table: a hash table or cache that its owner has registered with stats.Registry.Table.
//   - stale: not reported for longer than [StaleAfter], or without a connection. What is stale is shown as it was,
//     with its age and without rates, and counts as trouble.
//
// The table in routes.go has all routes; docs/dashboard-api.md says what they answer, /api/v1/openapi.json says it to programs.
// To add a command with its button, read the doc.go of internal/admin/command.
//
// Invariant: every figure comes from a stats.Registry or from the view. A figure not
// measured is null or left out, never 0.
//
// Invariant: what is changed is changed by POST, PUT or DELETE, by somebody who is logged in, and is an event with who did it.
//
// Security. On loopback everybody may read; elsewhere there is TLS, and a login comes first. A request whose Host is neither an address of this
// machine nor a name that it was given is refused, so that a foreign site cannot reach the pages by a name it controls. A change needs the session's
// token beside its cookie. The page may load from and connect to its own origin only (Content-Security-Policy). A question of another dashboard may
// change or measure something only when the MGS says that it comes from its own process: a peer of the protocol is no administrator.
//
// Bounds: a report has at most 128 KiB packed and 4 MiB unpacked, and lists in it are cut by their sender. Who takes it in trusts none of that
// (distrust.go): it bounds lists and numbers, makes texts printable, and drops what a client says of targets.
//
// Lock order: reporter.mu, then any other one; usageScans.mu, then usageScan.mu. None of the other locks of this package is held while another is taken, nor across
// a call of Options or a write to a connection.
package dash
