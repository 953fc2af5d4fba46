// Package mdd is the name space of a metadata target: inodes, entries, links, attributes, data on the MDT and their quota charges, over
// a store.KV and a store.Tx. The name is Lustre's, whose MDD stands between the MDT's request handlers and the store.
//
// It knows no request, connection or lock. The caller locks, checks permission (the May functions here and in package record), and then
// builds one transaction with a Txn. Time, credentials and layout are arguments, so a replay is the same call with recorded arguments, and
// an offline repair needs nothing but a Namespace.
//
// Words, besides those of package record:
//
//   - origin: who makes a change, and when.
//   - slot: the place where a new entry goes. It has nothing to do with a reply slot.
//   - orphan: an inode without a name that somebody has open, or that O_TMPFILE made.
//   - charge: a change of an owner's usage. book: the usage in memory, which limits are checked against.
//   - loss: an inode that gives EIO, wholly or in part. stand-in: what an operation uses in place of an inode that it cannot read.
//     placeholder: the record that a repair leaves in place of a lost inode.
//   - search: to read all inodes for the entries of a damaged range (relink.go).
//   - index: the inodes by the OSTs that they need, and the number of files of each shape (index.go). It is derived from the inodes, and is
//     absent, partial or complete. To discard it is to make it absent; Index.Build then makes it anew.
//   - alias: an inode as a snapshot has it (alias.go). keeper: an inode that has the objects of a removed or emptied file for a snapshot (keeper.go).
//   - data ID: names a set of objects. Its home is the inode that has them now. An alias has its data ID from the snapshot, and the places
//     of its objects from the home.
//   - foreign: of another MDT. copy: a foreign record that the caller has given to a Txn (foreign.go).
//   - writer: a client that may hold bytes of a file which the size in its record does not count. size report: its statement of size and times.
//
// Invariant: every entry leads to an inode whose parent links name it (while the links fit their bound), and a file has as
// many links as entries that lead to it.
//
// Invariant: a directory's entry count, nlink and content stamp are those of its entries, in every committed state.
//
// Invariant: an inode has a name, or an orphan record, or is a keeper, or is in the trash. In the trash it stays charged, and the table trash has its entry.
//
// Invariant: a file whose layout satisfies record.NeedsHealing is in the heal queue. Layouts with objects change by SetLayout alone.
//
// Invariant: in every committed state, an index that is not absent agrees with the inodes that it covers. A transaction that cannot keep it so
// discards it. Only a complete index is read.
//
// Invariant: the table data has exactly the pieces that inodes list.
//
// Invariant: the table usage, the changelog and the logs for the OSTs change in the transaction of their cause.
//
// Invariant: a damaged or lost record is never taken for an absent one, but for an entry's key whose directory a search has found complete.
// The other invariants hold for the records that were written, not for those that can be read.
//
// Invariant: a foreign record is never taken for an absent or lost one. Without a copy, reading it fails with status.Remote. Create, AddLink, Restore,
// Unlink and Rename skip the steps on foreign records, so the invariants of names hold for all MDTs together once each has made the same call.
//
// Precondition of every change: the caller keeps others from changing what it has read until the transaction is published. Only UpdateDir
// may run side by side on one directory. Only a compound Txn sees its own steps. A Txn never waits but for a page of the store.
//
// MtimeMarks.mu and Losses.mu are taken alone. The pin of the snapshots, Index.mu and then TrashBook.scanMu are held across a publish, and before TrashBook.mu.
package mdd
