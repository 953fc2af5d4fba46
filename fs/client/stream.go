package client

import (
	"fmt"
	"sync"
	"syscall"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/internal/rules/posix"
)

// This file keeps streams, long runs of large ascending writes, out of the kernel's pages. To fill these takes a third of a stream's time.
//
// The kernel lets only the open decide whether a handle goes past them, and reads through such a handle are not cached either. So it does where a stream
// is all but certain: see Bypass. Else pages are dropped behind a stream with gaps, as of tasks that write one file in turn. The next writes
// then get memory that was used a moment ago, which costs far less on a virtual machine. Behind writes without gaps that gained nothing.

const (
	// streamWrite is the shortest write that belongs to a stream, streamGap how much a stream may leave out for other writers.
	streamWrite = 32 << 10
	streamGap   = mib
	// streamDrop is how much is dropped at once.
	streamDrop = 8 * mib
	// defaultStreamCached is how much of a stream's start stays cached.
	defaultStreamCached = 64 * mib
)

// stream follows the writes of an open file.
type stream struct {
	mu                  sync.Mutex
	start, end, dropped uint64 // guarded by mu
}

// longer reports whether it has more than so many bytes.
func (s *stream) longer(bytes uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.end-s.start > bytes
}

// Bypass is for a handle that was just opened with these flags of open(2), on a kernel that keeps pages and writes past them coherent. It makes the handle
// go past the pages in three cases:
//
//   - More than write_cache_max_mb was reserved for the file while it was empty, and it has not been written or opened since.
//   - The file is empty, and its program writes such streams (streamers.go).
//   - It cannot read, and updates a file of which the kernel has few pages to lose. Tasks that share a file open it so, and the first of them cannot
//     know of the others: its writes would take the slow way of a shared file through the pages.
func (h *Handle) Bypass(flags uint32) {
	reserved := h.c.meta.SwapReserved(h.in.fid, false) && h.write && flags&syscall.O_TRUNC == 0
	follows := h.in.file.Size() == 0 && h.c.ExpectsStream(h.thread, flags)
	if follows {
		h.noteProgram()
	}
	updates := posix.OnlyUpdates(flags) && h.in.pagedReaders.Load() == 0 && (h.in.file.Size() <= streamWrite || !h.c.meta.HasPages(h.in.fid))
	h.bypasses = reserved || follows || updates
}

// reserves notes that n bytes were reserved for a file that was empty.
func (h *Handle) reserves(n uint64) {
	if h.Sole() && n > uint64(h.c.params.streamCached.Load()) {
		h.reserved.Store(true)
		h.c.meta.SwapReserved(h.in.fid, true)
	}
}

// fills takes that back before a write.
func (h *Handle) fills() {
	if h.reserved.Load() {
		h.reserved.Store(false)
		h.c.meta.SwapReserved(h.in.fid, false)
	}
}

// wrote notes a write, and tells what to drop now: pages before it, and cached bytes or more behind the stream's start.
func (s *stream) wrote(off, n, cached uint64) extent.Extent {
	if n < streamWrite {
		return extent.Extent{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if off < s.end || off > s.end+streamGap {
		s.start, s.dropped = off, 0
	}
	gap := off >= s.end+streamWrite
	s.end = off + n
	e := extent.Extent{Start: max(s.start+cached, s.dropped), End: off - off%streamDrop}
	if !gap || e.End <= e.Start {
		return extent.Extent{}
	}
	s.dropped = e.End
	return e
}

// follow follows a write that is not answered yet, and has no lock pinned. It waits until pages that it drops are gone: so
// long the kernel begins no other write through them. A page that was dropped under one could be read again without its bytes.
func (h *Handle) follow(off, n uint64) {
	cached := uint64(h.c.params.streamCached.Load())
	e := h.stream.wrote(off, n, cached)
	if n >= streamWrite && h.stream.longer(cached) {
		h.c.streamers.learn(h.noteProgram(), habitStreams)
	}
	if k := h.c.kernel.Load(); k != nil && !e.Empty() && h.Paged() {
		k.DropPages(h.in.fid, e.Start, e.Len())
	}
}

func (p *params) setStreamCached(text string) error {
	n, err := parseMegabytes(text)
	if err != nil || n > cacheMost {
		return fmt.Errorf("client: write_cache_max_mb is a number from 0 to %s, not %q", megabytes(cacheMost), text)
	}
	p.streamCached.Store(n)
	return nil
}
