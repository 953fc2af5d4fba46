// Package mountpoint keeps writes off the local directory under a mount while no client serves it.
//
// A mount point is blocked while it holds a dead mount of strake: the kernel then fails every change with ENOTCONN, for root too, on
// any local file system. A killed client leaves that by itself, a client that stops leaves it on purpose, the next client replaces
// it, and umount(8) removes it. Nothing is stored on the local disk, so nothing outlives a reboot.
package mountpoint
