package lov

import "sync/atomic"

// news tells whether a file's reads can have shown an application that another client has extended the file. Bytes that were read under a lock
// are no newer than the lock, so a size that was fetched after its grant is new enough for all of them.
type news struct {
	// newest is the latest osc.Kernel.Tick up to which another client may have changed bytes that were read.
	newest atomic.Uint64
	// shownAt and shownSize are those of the last SizeMark that was shown.
	shownAt, shownSize atomic.Uint64
}

// SizeMark is a moment before the file's size is fetched.
type SizeMark struct{ at, size uint64 }

// noteRead notes a read up to end. grantedAt is osc.Pin.GrantedAt of its newest lock, 0 if it was short or has no such locks.
func (f *File) noteRead(grantedAt, end uint64) {
	n := &f.news
	if grantedAt == 0 || end > n.shownSize.Load() {
		grantedAt = f.set.kernel.Tick()
	}
	for newest := n.newest.Load(); newest < grantedAt && !n.newest.CompareAndSwap(newest, grantedAt); {
		newest = n.newest.Load()
	}
}

// ReadsHaveNews reports whether any read so far may have bytes that are newer than the size of the last SizeShown.
func (f *File) ReadsHaveNews() bool { return f.news.newest.Load() > f.news.shownAt.Load() }

// MarkSize comes before the size is fetched for SizeShown.
func (f *File) MarkSize() SizeMark { return SizeMark{at: f.set.kernel.Tick(), size: f.Size()} }

// SizeShown notes that the kernel has a size which was fetched after a mark.
func (f *File) SizeShown(mark SizeMark) {
	f.news.shownSize.Store(mark.size)
	f.news.shownAt.Store(mark.at)
}

// grantedAt is osc.Pin.GrantedAt of the newest lock of a call, 0 if that of any is not known.
func (p *pins) grantedAt() (newest uint64) {
	for i := range p.list {
		known := false
		for one := range p.list[i].pin.extentLocks {
			if one.GrantedAt() == 0 {
				return 0
			}
			known = true
			newest = max(newest, one.GrantedAt())
		}
		if !known {
			return 0
		}
	}
	return newest
}
