package coherence

// This file says when an eviction (evict.go) proves that no reader has a page with zeros behind the end.
//
// The kernel also removes pages by itself, and like a notification it does so even if a reader has them: before and after a write past the page cache
// (fuse_direct_io, from Linux 6.6 on), after a truncate or a copy, and for a private mapping of a handle past the cache, of which no request tells. An empty
// cache therefore proves nothing. The eviction has to find each such page that a READ has made.

// fillState says which pages with zeros behind the end READs have made since the last eviction.
type fillState uint8

const (
	// fillsUnknown says that there may have been one which is not in the cache any more.
	fillsUnknown fillState = iota
	fillsNone
	// fillsEvicted is fillsNone after an eviction that has found its page. The kernel may have removed the page just after it was found.
	fillsEvicted
	fillsOne
)

// lastPageFills follows those pages of one file.
type lastPageFills struct {
	state fillState
	// page is the offset of the page of fillsOne.
	page uint64
	// count counts the READs that have made or replaced such a page.
	count uint64
}

// noteFill comes before the reply to a READ into the page cache that has n of size bytes from off on.
func (t *readerTable) noteFill(node, off, n, size uint64) {
	f, ok := t.byNode.Load(node)
	if !ok {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	fills := &f.fills
	switch {
	case n < size && (fills.state == fillsNone || fills.state == fillsEvicted):
		fills.state = fillsOne
		fills.page = (off + n) / pageSize() * pageSize()
	case n < size, fills.state == fillsOne && off <= fills.page && fills.page < off+size:
		fills.state = fillsUnknown
	default:
		return
	}
	fills.count++
}

// noteKernelDrop comes before a WRITE whose pages the kernel has removed, perhaps during the last eviction.
func (t *readerTable) noteKernelDrop(node uint64) {
	f, ok := t.byNode.Load(node)
	if !ok {
		return
	}
	f.padded.noteKernelDrop()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fills.state == fillsEvicted {
		f.fills.state = fillsUnknown
	}
}

// beginEviction comes before the eviction of a page. expected says that it has to look for the page first.
//
// evicted is called when the page is not in the cache. If a page is unaccounted for, it makes the next growth list the busy threads.
func (f *fileReaders) beginEviction(page uint64) (expected bool, evicted func(found bool)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.fills
	expected = before.state == fillsOne && before.page == page
	return expected, func(found bool) {
		f.mu.Lock()
		defer f.mu.Unlock()
		switch fills := &f.fills; {
		case fills.count != before.count: // That READ's page may be in the cache or not.
			fills.state = fillsUnknown
		case expected && found:
			fills.state = fillsEvicted
			return
		case fills.state == fillsNone, fills.state == fillsEvicted:
			return
		default:
			fills.state = fillsNone
		}
		f.dropped++
		f.complete = false
	}
}
