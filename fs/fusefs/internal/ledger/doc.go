// Package ledger records which nodes and file handles the kernel has of a mount, in shared memory that outlives the process. FUSE cannot be asked
// for either, and a successor needs both: see package takeover.
//
// The memory is a sparse file of fixed size: a header, Shards tables of nodes, and one table of handles. Records are in the machine's byte order.
// Invariant: a node or a handle is recorded before the reply that gives it to the kernel. The first word of a record says whether it is in use.
package ledger
