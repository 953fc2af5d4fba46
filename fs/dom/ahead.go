package dom

import (
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
)

// This file keeps the bytes of files that were opened ahead until an application opens them.

// aheadSweeps is for how many sweeps such bytes stay: 15 s.
const aheadSweeps = 10

// Cached reports whether a file's lock is held, and whether its bytes are here too.
func (s *Set) Cached(f fid.FID) (lock, bytes bool) {
	s.with(f, func(o *Object) {
		lock = o.known
		bytes = o.known && (o.loaded || o.data.Size == 0)
	})
	return lock, bytes
}

// AheadBytes is the memory of bytes that were read ahead and not used yet.
func (s *Set) AheadBytes() int64 { return s.aheadBytes.Load() }

// MemoryFor is the memory that size bytes of one file take.
func MemoryFor(size int) int64 {
	if size == 0 {
		return 0
	}
	return mdc.BlockSize << classOf(uint64(size))
}

// OpenedAhead takes in the reply for a file that no application has opened yet. The bytes are dropped if AheadBytes would pass limit.
func (s *Set) OpenedAhead(e *mdc.Entry, limit int64) {
	o := s.Open(e.Attr.FID)
	defer o.Close()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.takeLocked(e)
	if o.loaded && o.buf != nil && o.ahead == 0 {
		o.ahead = aheadSweeps
		s.ahead.Store(o.fid.Ino(), o)
		if s.aheadBytes.Add(int64(cap(*o.buf))) > limit {
			o.endAheadLocked()
		}
	}
}

// endAheadLocked makes ordinary bytes of those that were read ahead: they go with the Object's last user.
func (o *Object) endAheadLocked() {
	if o.ahead > 0 {
		o.ahead = 0
		o.set.ahead.Delete(o.fid.Ino())
		o.set.aheadBytes.Add(-int64(cap(*o.buf)))
	}
}

// ageAhead drops the bytes that have waited for aheadSweeps sweeps.
func (s *Set) ageAhead() {
	s.ahead.Range(func(_ uint64, o *Object) bool {
		o.mu.Lock()
		defer o.unlock()
		if o.ahead > 1 {
			o.ahead--
		} else {
			o.endAheadLocked()
		}
		return true
	})
}
