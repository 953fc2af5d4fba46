// Package mdop is the operations of a metadata target, whoever asks for them: a client's request, a batch of deferred
// changes, the trash, the healer or the target itself. It adds to the namespace (package mdd) what keeps operations
// apart and recoverable: admission, locks, and dependencies. It knows no request, export or reply.
//
// A change takes these steps, each a method of Op:
//
//  1. Admit waits for room on the device. It is the one entrance: a change that has not passed it cannot be published.
//  2. PrepareCreate, PrepareLink, PrepareUnlink or PrepareRename locks, reads, checks, declares the dependencies and
//     begins the transaction. Other changes do that themselves, with Locks, LockAll, Txn and BeginAfter.
//  3. The matching Apply method adds the change to the transaction.
//  4. Publish or PublishBy makes it visible.
//  5. End gives the locks back, and aborts what was not published. It may follow any step.
//
// A prepared change may be held: nobody sees it, and nobody can invalidate its checks. Its inodes are in its own
// argument (Create, Link, Unlink, mdd.Rename), and not in the Op.
//
// Words, besides those of package mdd:
//
//   - own operation: one that no client has asked for. It recalls the locks of all clients, and nobody replays it.
//   - dependency: what an operation rests on, by its stamp (depend.go).
//   - commit on share: an operation that depends on another client's uncommitted change waits for that commit.
//   - replay: an operation that an earlier start has replied to, done again with the same result.
//   - compound: a transaction of many changes, under locks that its caller has taken for all of them.
//   - trial: an operation on copies of records, which tells whether a change of several MDTs is allowed (copies.go).
//
// Invariant: a replay makes the change of its first run, with its stamps and times, or is refused and makes none. An
// unlink whose file was lost succeeds without a change.
//
// Invariant: with commit on share, what an operation changes rests on its own client's changes and on what is on disk.
//
// Invariant: an operation of a client neither recalls that client's locks nor waits for them, but for DOM.
//
// Lock order. Locks are those of server/lockd, taken by LockSet: (1) the rename lock; (2) directories, ancestor before
// descendant, unrelated ones by FID; (3) names, by directory and hash; (4) children, directories first, by FID.
// Children are only tried: see LockSet.acquire. Admit comes before the first lock. With locks held this package waits
// for one commit at most, in an operation that has given its locks back for it twice already. Sharing.mu, producer.mu
// and removalShard.mu are taken last, and alone.
package mdop
