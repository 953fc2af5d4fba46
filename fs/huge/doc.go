// Package huge makes buffers that lie in one piece of physical memory, where the host has transparent huge pages. A disk takes direct I/O of a MiB as one
// segment then, in place of 256, which is more than many take in one request. A virtio disk read six times as fast so, and wrote twice as fast.
// The package also tells when a transfer can go past the page cache.
package huge
