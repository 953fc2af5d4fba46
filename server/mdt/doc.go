// Package mdt is a metadata target's request handlers: they decode, have an operation (server/internal/mdop) do the work, and reply.
// What lasts only while the target runs is here too: open files, writers, granted locks, and the sequences that clients hold.
//
// Words, besides those of packages mdop, heal, trash, mdd and mdd/record (Lustre Operations Manual, "Understanding Lustre Architecture"):
//
//   - data: the bytes of a file's component on the MDT.
//   - size_valid: size, blocks and mtime in the record are the file's whole truth.
//   - grant: a lock that goes to the client with the answer to another request, because nobody's lock has to come back for it.
//   - outcome: what a size report made of its file.
//   - suspect: a file that had bytes on the MDT and objects when the MDT was set back. spliced: its objects were changed since.
//   - holder: a client that may have deferred changes of an inode.
//   - quota reservation: room under an owner's limits that is set aside for a holder's deferred changes, or for a file's buffered writes.
//   - hot folder: one whose entries another client has just changed; they are not worth a lock.
//
// Invariant: while a client is a writer of a file, its size_valid is cleared. That is on disk too once fsync has returned, and at once if
// the file has objects and commit on share is on.
//
// Invariant: a FID is used once: an operation claims it in memory, and its transaction records it.
//
// Invariant: a record of a folder is written whole only under EX of its UPDATE; else it is changed by deltas.
//
// Invariant: what an answer says is covered by the lock granted with it: the lock is granted before it is read.
//
// Invariant: a client holds UPDATE of a file only while the record's size is the whole truth, or while no other client is an active writer (stepdown.go).
//
// Invariant: pieces of data change with their inode's record, under EX of its OPEN.
//
// Invariant: a request that brings data waits for no lock of a client, nor behind an operation that does.
//
// Invariant: no request reads an inode that another client holds. Its recall is waited for without locks.
//
// Lock order. First the locks of server/lockd, in the order of package mdop; then mutexes: Handler.seqMu, export.mu, sentGrants.mu,
// seqUse.mu, openShard.mu, of which none is held when another is taken but export.mu inside Handler.seqMu; then publish.
// Grants wait for nothing, and none of those mutexes is held across a call of lockd.
// Admission, object reservation and commits are waited for before the first lock or after the last, but see mdop for commit on share.
// programs.mu is taken last, and alone. mending.search comes before all locks, and suspects.mu before the ledger's.
// Changes of mirrored layouts (README, "Mirrors") and commitNewWriter also wait for commits with locks held. ownFIDs.mu comes before Handler.seqMu.
// inodeHolder.mu comes before the quota master's mutexes, and delegations.mu is taken alone.
//
// The README beside this file tells what happens at each crash point.
package mdt
