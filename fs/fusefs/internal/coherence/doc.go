// Package coherence keeps the kernel's caches of a FUSE mount true: names, attributes, sizes and pages. The kernel may cache only what a lock of this
// client covers, and has forgotten it before the lock goes to another client.
//
// Package fusefs passes each request that fills a cache through [Names], [Attrs] or [Pages]. A lock recall calls their Drop methods.
// [Inodes] has one entry for each node that the kernel has.
//
// # What a recall does to pages
//
//  1. The OST recalls an extent lock. owner.Revoke (fs/osc/owner.go) calls osc.Kernel.Drop, which leaves out the pages of READs that wait for
//     a lock, since those have no bytes yet. Through fusefs.FS.DropPages the rest arrives at [Pages.Drop] (drop.go).
//  2. Drop sends notifications that invalidate the pages. It goes around the pages that WRITEs keep locked, and evicts the last page (evict.go).
//  3. The kernel sends dirty mapped pages as WRITEs before it drops them, and Drop waits for that (writeback.go).
//  4. Package osc flushes the dirty data under the lock, and gives the lock back.
//
// # Words
//
//   - node: the kernel's number of an inode. dentry: the kernel's record of a name.
//   - branch: a path into a snapshot through another .snapshots than that of the mount's root (branches.go).
//   - notification: a message to the kernel that answers no request (conn.go).
//   - internal request: one that a thread of this process causes on its own mount, to read or change what the kernel has cached (internal.go).
//   - anchor: the private mount through which internal requests go (anchor.go).
//   - kernel's size: i_size. A file's size is shared while another client can change it.
//   - paged write: a write(2) through the page cache. mapped write: the write-back of a page of a shared mapping.
//   - overwrite: a write past the page cache that is no append.
//   - watched: a file whose attributes are not cached, so that each read of its end sends a request.
//   - pause: this process holds the inode's lock during another client's truncate, so that no write(2) runs.
//   - fallback: the slower or stricter way that is taken when a wait expires. llite.*.fallback_stats counts each kind (fallbacks.go).
//
// # States
//
//	a name or  absent ─reply─▶ pending ─its thread has run─▶ cached ─Drop─▶ expired ─reply─▶ pending
//	attributes Drop first waits for pending replies (replies.go). An expired name keeps its dentry (names.go), and the dentry
//	           of a directory that another client has renamed is moved (moved.go).
//
//	a size     trusted ─another client may write─▶ shared ─this client is alone, and the sizes agree─▶ trusted
//	           A shared size is compared before each reply that depends on it (size.go). It is then being raised or being cut,
//	           never both (resize.go). It is also raised before each reply that could tell of a growth (growth.go).
//
//	a page     absent ─READ─▶ valid ─Drop─▶ absent
//	           absent ─partial paged write─▶ locked and invalid ─reply to the WRITE─▶ absent; Drop goes around it (drop.go)
//	           valid ─store to a mapping─▶ dirty ─Drop─▶ written back ─▶ absent (writeback.go)
//	           dirty ─its WRITE fails─▶ clean and wrong ─▶ absent, before the file's next open, fsync or close (refused.go)
//
// transitions_test.go runs these transitions against a fake kernel; moved dentries need a real one, and are tested in server/suite.
//
// Invariant: the kernel's size does not grow over bytes that were written past the page cache until their pages are dropped (size.go, drop.go).
//
// Invariant: the kernel's size does not grow while a reader is between taking a page with zeros behind the end and reading the size (admit.go, lastpage.go).
//
// Invariant: no paged write runs while the kernel's size is larger than the file's, unless a truncate came without a pause (truncate.go).
//
// Invariant: no wait for the kernel ends in the assumption that the kernel is done. It ends with evidence (a call has returned, a thread is past a reply
// or blocked), or in a fallback.
//
// # Kernels
//
// Features are probed, never inferred from the release; [Features] says what each lack costs.
//
//	before 5.16  close(2) waits for the inode's lock, so a result is taken before its descriptor is closed (writeback.go)
//	before 6.2   no notification expires a name, so the name is expired by opening its inode by handle (names.go)
//	before 6.6   only a handle through the page cache can be mapped shared, so appends and unseen readers go there too
//	             (open.go, append.go, evict.go, grace.go)
//	before 6.18  a dropped page may still be written back from a temporary copy (writeback.go)
//	recent ones  a write beyond the kernel's size clears the cached bytes in between (pages.go)
//	all          the size in a reply is ignored if anything has touched the inode since the request (size.go)
//
// Without CAP_DAC_READ_SEARCH no name is cached. Without CAP_SYS_PTRACE writes avoid the page cache, and from 6.6 on so do the reads of a caller
// that proc(5) does not show.
//
// Lock order: no mutex is held across a call of the Client, and none is taken under another, with two exceptions. inodeShard.mu comes before
// directoryTable.mu. anchor.mu is held across Conn.mu and across the internal requests that open the anchor, whose handlers do not take it.
package coherence
