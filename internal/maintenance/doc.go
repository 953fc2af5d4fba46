// Package maintenance decides whether a host may be stopped, and whether it is back. It is plain data and functions of it.
//
// Words:
//
//   - host: the servers that a name stands for. A host name stands for all on that machine, a node name for one process.
//   - window: the time for which a host is in maintenance. The MGS stores it, so it outlasts a failover.
//   - obstacle: a reason for a no, as a sentence without its full stop.
//
// Invariant: there is one window at a time. So of two administrators who ask for different hosts, only one gets a yes.
//
// Invariant: a window ends by itself, so a forgotten one holds no rebuild and no alert for ever.
package maintenance
