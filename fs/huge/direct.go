package huge

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Aligned reports whether address, length and offset of a transfer are multiples of 4 KiB, as O_DIRECT wants them. A disk may want more, and refuse.
func Aligned(b []byte, off int64) bool {
	return len(b) > 0 && (uintptr(unsafe.Pointer(&b[0]))|uintptr(len(b))|uintptr(off))%4096 == 0
}

// Cold reports whether n bytes of a file from off are better read with O_DIRECT: some are not in the page cache, and none are dirty there. Before
// Linux 6.5 the kernel does not tell, and nothing is.
func Cold(fd int, off int64, n int) bool {
	var st unix.Cachestat_t
	return unix.Cachestat(uint(fd), &unix.CachestatRange{Off: uint64(off), Len: uint64(n)}, &st, 0) == nil && st.Dirty == 0 &&
		st.Cache < uint64(n/os.Getpagesize())
}
