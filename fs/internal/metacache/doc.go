// Package metacache is what a client caches under the MDTs' locks: names, attributes, layouts, extended attributes, tables of
// directories and opens for reading. It also records what the kernel may cache of those, and invalidates that before a lock
// is released. It sends no request except the close of a cached open, and knows neither open files nor their data.
//
// # Words
//
//   - cached inode: what is cached of one inode, of any type. It exists while a lock on the inode is held.
//   - held, valid: the bits of the locks that are held, and those of them whose content is cached.
//   - epoch: of a cached inode. It changes when a bit is lost, so an equal epoch proves that the locks were held throughout.
//   - Request: what was known of an inode when a request about it was sent. It decides what may be cached of the reply.
//   - change: a modification that this client has made. A reply that was requested before it is not cached after it.
//   - hidden name: one that this client is changing, or has failed to change. No lookup is served from it, but the kernel
//     may still have it.
//   - contended: of an inode whose lock another client has just recalled. The kernel may cache nothing of it, except a
//     directory's name.
//   - cached open: a handle for reading that stays open at the MDT under a cached inode's locks (opens.go).
//   - caching handle: an open directory that the kernel lists from its page cache (kernellistings.go).
//   - local open: an open for reading under those locks, of which the MDT does not know (localopen.go).
//
// # Invariants
//
// Invariant: the content of a valid bit is right. It was fetched under a lock that has been held since, and follows this
// client's own changes. Revoke clears the bits before the lock is released.
//
// Invariant: what the kernel may cache of an inode is recorded with the cached inode, and invalidated by the Revoke of the
// lock that covers it. Allow decides as the reply to the kernel is made, so a reply after a Revoke allows nothing.
//
// Invariant: the loss of one MDT's locks drops nothing that another MDT's locks cover.
//
// Lock order: inode.mu, then a bucket of one of the maps, dirIndex.mu, recalledNames.mu, or a mutex of packages mdc or dom.
// DirTables.mu comes before a bucket. sharing.mu stands alone. None is held across a request or a call of the Kernel.
package metacache
