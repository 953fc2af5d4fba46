// Package fusefs serves a client as a FUSE mount: one method for each request of the kernel, on go-fuse's raw API. It is
// the only place where errors become errno.
//
// Words: those of fuse(4). A node number is the file's inode number; it is made from the FID and needs no table. A file handle (fh) is the number of an
// open file or folder in this mount.
//
// The kernel's caches: each handler that fills one goes through package coherence, and so does each lock recall (recall.go).
//
// Permission: the mount has default_permissions, so the kernel checks most requests, with all that it knows of the caller. checked.go says
// which ones; the MDT accepts that check where the client's nodemap allows, and else judges by the ids, groups and capabilities of caller.go.
//
// Interrupts: a signal alone does not end a request, because calls on files do not fail with EINTR on a local file
// system either. A request ends early only when its caller is being killed, or when the kernel has ended the connection. For a caller
// outside this process's pid namespace see blindWait, and for mapped pages postponeMapped.
//
// Reading: turn.go says which goroutines read requests, park.go how one of them serves several at once, backlog.go in which order.
//
// Restarts (package takeover): gate.go holds requests, freeze.go leaves the mount, successor.go takes it over, and recover.go comes first after a crash.
//
// Lock order: none of this package's locks is held across a call of the client, but turns.mu across the methods of wakeup.Reply.
// backlog.mu comes before turns.mu. requestGate.mu and turns.mu are held across the release of a held request, which waits for nothing.
package fusefs
