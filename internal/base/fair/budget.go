package fair

import "sync/atomic"

// Budget is a limit that the targets of a server share. A target may have three quarters of what the others leave, so one whose disk has stalled
// does not stop them (Choudhury and Hahne, dynamic thresholds). It is safe for concurrent use.
//
// A Budget wakes nobody. A target that has nothing under way uses Force, so each target that waits has a request of its own to wait for.
type Budget struct {
	// Limit may be changed at any time, and applies to later calls of Take.
	Limit atomic.Int64
	used  atomic.Int64
}

// fits reports whether a target that has own of used may take n more.
func fits(limit, used, own, n int64) bool {
	others := used - own
	return (own+n)*4 <= (limit-others)*3
}

// Take takes n for a target that has own, and reports whether that was allowed.
func (b *Budget) Take(own, n int64) bool {
	for {
		used := b.used.Load()
		if !fits(b.Limit.Load(), used, own, n) {
			return false
		}
		if b.used.CompareAndSwap(used, used+n) {
			return true
		}
	}
}

// Force takes n whatever the limit.
func (b *Budget) Force(n int64) { b.used.Add(n) }

// Release gives n back.
func (b *Budget) Release(n int64) { b.used.Add(-n) }

// Used is how much the targets have together.
func (b *Budget) Used() int64 { return b.used.Load() }
