// Package kernelcache has the records about the kernel's caches that need no FUSE library, so that a session without a mount links none. Package
// client keeps [Refills] and [LastPage] with each inode. The code that uses them is in fs/fusefs/internal/coherence.
//
// Exported types of 0.2.0 contain these types, so their import path cannot change.
package kernelcache
