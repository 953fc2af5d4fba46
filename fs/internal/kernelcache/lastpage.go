package kernelcache

import "sync/atomic"

// LastPage remembers the highest page of a file that the kernel has read while other clients may write. Safe for concurrent use.
type LastPage struct {
	behind atomic.Uint64 // its offset plus 1; 0 for none
	ever   atomic.Bool
}

// Read records a page by its offset. final says that the file ends in that page, so that a higher one from before a truncate is forgotten.
func (l *LastPage) Read(page uint64, final bool) {
	l.ever.Store(true)
	for old := l.behind.Load(); (final || old <= page) && !l.behind.CompareAndSwap(old, page+1); {
		old = l.behind.Load()
	}
}

// Take returns the page's offset and forgets it, if it lies before end; otherwise it returns end. ever says that any page was ever recorded.
func (l *LastPage) Take(end uint64) (page uint64, ever bool) {
	for {
		old := l.behind.Load()
		if old == 0 || old > end {
			return end, l.ever.Load()
		}
		if l.behind.CompareAndSwap(old, 0) {
			return old - 1, true
		}
	}
}
