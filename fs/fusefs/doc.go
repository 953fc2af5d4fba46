// Package fusefs serves a client as a FUSE mount: one method for each request of the kernel, on go-fuse's raw API. It is
// the only place where errors become errno.
//
// Words: those of fuse(4). A node number is the file's inode number; it is made from the FID and needs no table. A file handle (fh) is the number of an
// open file or folder in this mount. An internal request is one that a thread of this process causes on its own mount; an errand says how it is
// answered (errand.go), and the anchor is the private mount that it goes through (anchor.go).
//
// The kernel's caches: names.go takes back names and attributes, drop.go and writeback.go pages. moved.go follows directories that other clients rename.
// size.go guards the kernel's size of a file that other clients write, and append.go keeps appends whole. features.go has what differs between kernels.
//
// Invariant: no wait for the kernel ends in the assumption that the kernel is done. It ends with evidence (a call has returned, a thread is past a reply
// or blocked), or in one of the fallbacks of fallbacks.go, which are counted.
//
// Permission: the mount has default_permissions, so the kernel checks most requests, with all that it knows of the caller. checked.go says
// which ones; the MDT accepts that check where the client's nodemap allows, and else judges by the ids, groups and capabilities of caller.go.
//
// Interrupts: a signal alone does not end a request, because calls on files do not fail with EINTR on a local file
// system either. A request ends early only when its caller is being killed, or when the kernel has ended the connection. For a caller
// outside this process's pid namespace see blindWait.
//
// Reading: turn.go says which goroutines read requests, park.go how one of them serves several at once.
//
// Lock order: none of this package's locks is held across a call of the client, but turns.mu across the methods of wakeup.Reply. anchor.mu is held
// across the internal requests that open the anchor, whose handlers do not take it.
package fusefs
