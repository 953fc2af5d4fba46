package huge

import (
	"os"
	"sync"
	"unsafe"
	"weak"

	"golang.org/x/sys/unix"
)

const (
	// pageBytes is the size of a huge page on hosts with small pages of 4 KiB.
	pageBytes = 2 << 20
	// MaxBytes is the size of the largest buffer.
	MaxBytes = 2 * pageBytes
	// SlabBytes is what such a buffer takes of the heap.
	SlabBytes = MaxBytes + pageBytes
)

// slab has MaxBytes in whole huge pages, wherever it begins. The rest takes no memory, though the collector counts it.
type slab [SlabBytes]byte

// Source cuts buffers from slabs. The collector frees a slab with the last of its buffers. The zero value is ready, and safe for concurrent use.
type Source struct {
	mu        sync.Mutex
	last      weak.Pointer[slab] // guarded by mu
	next, end int                // of what is free there; guarded by mu
}

// Make returns n zeros, MaxBytes at most, that begin at a page.
func (s *Source) Make(n int) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	from, page := s.last.Value(), os.Getpagesize()
	if from == nil || s.next+n > s.end {
		from = new(slab)
		s.last, s.next = weak.Make(from), int(-uintptr(unsafe.Pointer(from))%pageBytes)
		s.end = s.next + MaxBytes
		// Without either the buffers are ordinary ones. Memory that the heap has used before keeps its small pages unless they are dropped.
		_ = unix.Madvise(from[s.next:s.end], unix.MADV_HUGEPAGE)
		whole := from[s.next%page:] // Whole pages alone: the kernel would round up, into a neighbour.
		_ = unix.Madvise(whole[:len(whole)/page*page], unix.MADV_DONTNEED)
	}
	b := from[s.next:s.end][:n:n]
	s.next += (n + page - 1) / page * page
	return b
}
