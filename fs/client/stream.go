package client

import (
	"fmt"
	"sync"

	"github.com/strakefs/strake/fs/extent"
)

// This file drops the kernel's pages behind a stream: ascending writes with gaps, as of tasks that write one file in turn. The next writes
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

// dropBehind follows a write through the kernel's cache that is not answered yet, and has no lock pinned. It waits until the pages are gone: so
// long the kernel begins no other such write to the file. A page that was dropped under one could be read again without its bytes.
func (h *Handle) dropBehind(off, n uint64) {
	e := h.stream.wrote(off, n, uint64(h.c.params.streamCached.Load()))
	if k := h.c.kernel.Load(); k != nil && !e.Empty() {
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
