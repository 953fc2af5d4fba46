// Package takeover has what one process of a client passes to the next, so that a mount outlives its process. It is data only.
//
// Words:
//
//   - supervisor: the process that was started. It holds the connections to the kernel, and serves nothing (ui/internal/supervisor).
//   - worker: its child, which serves the mounts. Predecessor and successor: two workers in a row.
//   - kept: what the supervisor holds of a mount for as long as that exists. It is all that a successor has after a crash.
//   - note: the settings, the credential and the mounts' identities, which a worker leaves with the supervisor for its successors (ui/cli/worker.go).
//   - state: what a worker passes on when it leaves in good order.
//   - ledger: the nodes and file handles that the kernel has, in memory that outlives a worker (fs/fusefs/internal/ledger).
//   - held request: one that the worker has read from the kernel, and has neither begun nor answered.
//   - settled: of a client: the servers' disks have all that it has written, and it holds no lock but those of applications.
//
// A restart:
//
//  1. The successor starts, checks Version and its configuration, and reaches the MDT. Any failure leaves the predecessor as it was.
//  2. The predecessor holds new requests, lets running ones end, and settles. If that takes long it serves the held requests and tries again.
//  3. It stops reading requests, disconnects from the OSTs, cuts its connection to the MDT, and passes the state on.
//  4. The successor connects to the same export of the MDT, which has kept opens and applications' locks, and serves the held requests.
//
// After a crash the successor is a new client, whose connect evicts the old one. It first empties the kernel's caches, while the old locks still stand.
//
// Invariant: all workers of a supervisor are one node, with the same rights. A successor reads neither a token nor the file of the credential.
// Only a note of release 0.3.0 lacks the credential: its successor reads the file, and fails in step 1 if that is another node's.
//
// Invariant: a state is that of a client whose locks were all recalled. So the kernel caches nothing, and no lock or data is passed on.
//
// Invariant: until a successor calls Worker.Taken, the state can serve another one. Before that it changes nothing in the kernel or the ledger, and
// at the servers only connects, takes locks that cover nothing yet, and closes files that are lost.
//
// The encoding is gob, so fields are matched by name. A field may be added if its zero value is right for a state that lacks it, and an older
// successor does no harm by ignoring it. Any other change raises Version, as does one of the ledger's layout or of the reply to the kernel's INIT.
package takeover
