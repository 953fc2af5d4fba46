package boltdev

import (
	"strconv"
	"unsafe"

	"github.com/strakefs/strake/fs/huge"
	"golang.org/x/sys/unix"
)

// This file keeps streams out of the host's page cache.

// ReadStreamAt implements store.Streamer.
func (h *handle) ReadStreamAt(b []byte, off int64) (int, error) {
	if h.use() == nil && h.takesDirect(b, off) && huge.Cold(h.f.fd, off, len(b)) {
		if n, err := h.direct(unix.O_RDONLY, unix.Pread, b, off); err == nil && n == len(b) {
			return n, nil
		}
	}
	return h.ReadAt(b, off) // It says what is wrong, if anything is.
}

// pwrite is pwrite(2). A stream goes straight to the disk where it can. Else its pages are written back at once and then dropped, where kernel and
// file system can do that.
func (h *handle) pwrite(b []byte, off int64, stream bool) (int, error) {
	if stream && h.takesDirect(b, off) {
		if n, err := h.direct(unix.O_WRONLY, unix.Pwrite, b, off); err != unix.EINVAL { // A disk may want more alignment.
			return n, err
		}
	}
	if stream && !h.o.noStreams.Load() {
		n, err := unix.Pwritev2(h.f.fd, [][]byte{b}, off, unix.RWF_DONTCACHE)
		if err != unix.EOPNOTSUPP && err != unix.ENOSYS {
			return n, err
		}
		h.o.noStreams.Store(true)
	}
	return unix.Pwrite(h.f.fd, b, off)
}

// takesDirect reports whether a transfer is aligned, and on a file system that lets no buffered write run beside a direct one: else a page that one has
// dirtied could keep old bytes of the other.
func (h *handle) takesDirect(b []byte, off int64) bool {
	var st unix.Statfs_t
	return huge.Aligned(b, off) && unix.Fstatfs(h.f.fd, &st) == nil && (st.Type == unix.EXT4_SUPER_MAGIC || st.Type == unix.XFS_SUPER_MAGIC)
}

// direct reads or writes with O_DIRECT; EINVAL says that it cannot. To open the file again costs a hundredth of the transfer.
func (h *handle) direct(access int, transfer func(int, []byte, int64) (int, error), b []byte, off int64) (int, error) {
	var path [40]byte // It ends with a zero. unix.Open would allocate.
	strconv.AppendInt(append(path[:0], "/proc/self/fd/"...), int64(h.f.fd), 10)
	flags := access | unix.O_DIRECT | unix.O_CLOEXEC | unix.O_LARGEFILE
	fd, _, errno := unix.Syscall6(unix.SYS_OPENAT, 0, uintptr(unsafe.Pointer(&path)), uintptr(flags), 0, 0, 0) // An absolute path needs no folder.
	if errno != 0 {
		return 0, unix.EINVAL
	}
	defer unix.Close(int(fd))
	return transfer(int(fd), b, off)
}
