package osc

import (
	"container/list"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
)

// This file is the table of clean bytes in the client's memory: those that were read ahead, and those that are kept for handles that go past
// the kernel's pages. They lie under a lock of this client, whose Revoke drops them, and so does the reply to each change of them.
// They take memory of the Cache only where no writer waits for it.

const (
	// unreadLife is how long a run waits for its reader. A kept one stays until its lock goes or its memory is needed.
	unreadLife = 15 * time.Second
	// pooledRunSizes counts the sizes of buffers that are used again: the powers of two up to 1 MiB, the size of a stream's runs.
	pooledRunSizes = 21
)

// run is clean bytes of one object. The fields below ready are guarded by aheads.mu.
type run struct {
	id fid.ObjectID
	e  extent.Extent
	// parts is nil unless the run is scattered. It then has only these bytes of e: see scattered.go.
	parts []extent.Extent
	// keep says that it stays after it was read. demanded says that its first reader has fetched it.
	keep, demanded bool
	// data is nil once its memory is given back. ready is closed when it was fetched, or has failed.
	data  []byte
	ready chan struct{}

	// takenBytes counts what was read of it, in any order, and users those who are copying from it.
	takenBytes uint64
	users      int
	// gone says that it was dropped or has failed, so that nobody may use it.
	gone bool
	// place is its element of aheads.unread or aheads.kept, and since is when it came there.
	place *list.Element
	since time.Time
}

// isKept reports whether the run has been read, and may give way to others.
func (r *run) isKept() bool { return r.keep && r.takenBytes > 0 }

type runsByObject map[fid.ObjectID][]*run

func (m runsByObject) store(id fid.ObjectID, runs []*run) {
	if len(runs) == 0 {
		delete(m, id)
	} else {
		m[id] = runs
	}
}

// aheads has the runs of one OSC.
type aheads struct {
	cache *Cache
	share *share
	n     atomic.Int64 // runs; who finds 0 need not lock
	hits  atomic.Uint64
	wait  atomic.Int64 // nanoseconds that a small READ takes, a running mean
	// oldestKept is run.since of the first of kept in Unix nanoseconds, 0 for none.
	oldestKept atomic.Int64

	mu sync.Mutex
	// of has each object's runs in ascending order. They do not overlap. guarded by mu
	of runsByObject
	// scattered has the scattered runs, which are not in of. guarded by mu
	scattered runsByObject
	// unread and kept have each run in the order of since. guarded by mu
	unread, kept list.List
	sending      int         // guarded by mu
	sweeper      *time.Timer // nil without unread runs; guarded by mu
}

// firstEndingAfter is the index of the first of runs that ends after an offset.
func firstEndingAfter(runs []*run, off uint64) int {
	i, _ := slices.BinarySearchFunc(runs, off, func(r *run, off uint64) int {
		if r.e.End <= off {
			return -1
		}
		return 1
	})
	return i
}

// missingLocked shortens e to what a new run has to cover. That may replace kept runs, but no others.
func (s *aheads) missingLocked(id fid.ObjectID, e extent.Extent) extent.Extent {
	runs := s.of[id]
	for _, r := range runs[firstEndingAfter(runs, e.Start):] {
		switch {
		case e.Empty() || r.e.Start >= e.End:
			return e
		case r.e.Start <= e.Start:
			e.Start = min(r.e.End, e.End)
		case !r.isKept() || r.e.End > e.End:
			e.End = r.e.Start
		}
	}
	return e
}

// begin enters a run for the part of r.e that is missing, and gives it memory. With AheadStarted, fetched must follow. At most limit
// bytes of the Cache are clean, and at most senders runs are on their way.
func (s *aheads) begin(r *run, limit int64, senders int) Ahead {
	if int64(r.memory()) > limit { // No eviction would help.
		return AheadNoMemory
	}
	for {
		result := s.tryBegin(r, limit, senders)
		if result != AheadNoMemory || !s.cache.evictKeptRun() {
			return result
		}
	}
}

func (s *aheads) tryBegin(r *run, limit int64, senders int) Ahead {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.narrowLocked(r) {
		return AheadThere
	}
	bytes := int64(r.memory())
	switch {
	case s.sending >= senders:
		return AheadBusy
	case s.cache.ahead.Load()+bytes > limit || !s.cache.take(s.share, bytes):
		return AheadNoMemory
	}
	s.cache.ahead.Add(bytes)
	s.insertLocked(r)
	r.ready = make(chan struct{})
	r.since = time.Now()
	r.place = s.unread.PushBack(r)
	s.sending++
	s.n.Add(1)
	if s.sweeper == nil {
		s.sweeper = time.AfterFunc(unreadLife, s.sweep)
	}
	return AheadStarted
}

// narrowLocked leaves a new run what other runs do not have, and reports whether that is anything. A scattered run stays whole.
func (s *aheads) narrowLocked(r *run) bool {
	if r.parts != nil {
		return slices.ContainsFunc(r.parts, func(part extent.Extent) bool { return !s.missingLocked(r.id, part).Empty() })
	}
	r.e = s.missingLocked(r.id, r.e)
	return !r.e.Empty()
}

func (s *aheads) insertLocked(r *run) {
	if s.of == nil {
		s.of = runsByObject{}
		s.scattered = runsByObject{}
	}
	if r.parts != nil {
		s.scattered[r.id] = append(s.scattered[r.id], r)
		return
	}
	s.dropConsecutiveLocked(r.id, r.e)
	runs := s.of[r.id]
	s.of[r.id] = slices.Insert(runs, firstEndingAfter(runs, r.e.Start), r)
}

// fetched ends the fetching of a run.
func (s *aheads) fetched(r *run, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sending--
	close(r.ready)
	if !ok {
		s.removeLocked(r)
	}
	s.freeLocked(r)
}

// use returns the run that has an object's byte, or nil. endUse must follow.
func (s *aheads) use(id fid.ObjectID, off uint64) *run {
	if s.n.Load() == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	runs := s.of[id]
	i := firstEndingAfter(runs, off)
	if i == len(runs) || runs[i].e.Start > off {
		return nil
	}
	runs[i].users++
	return runs[i]
}

// isValid reports whether a run that is ready still has the object's bytes.
func (s *aheads) isValid(r *run) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !r.gone
}

// endUse notes that n bytes were copied from a run. One that is not kept is forgotten when its reader has all of it.
func (s *aheads) endUse(r *run, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.users--
	if !r.demanded || r.takenBytes > 0 {
		s.hits.Add(uint64(n))
	}
	switch {
	case r.gone || n == 0:
	case r.keep:
		if r.isKept() {
			s.kept.MoveToBack(r.place)
		} else {
			s.unread.Remove(r.place)
			r.place = s.kept.PushBack(r)
		}
		r.takenBytes += uint64(n)
		r.since = time.Now()
		s.noteOldestLocked()
	default:
		r.takenBytes += uint64(n)
		if r.takenBytes >= r.e.Len() {
			s.removeLocked(r)
		}
	}
	s.freeLocked(r)
}

func (s *aheads) noteOldestLocked() {
	oldest := int64(0)
	if first := s.kept.Front(); first != nil {
		oldest = first.Value.(*run).since.UnixNano()
	}
	s.oldestKept.Store(oldest)
}

// removeLocked takes a run out, unless it is gone. Its memory goes with its last user.
func (s *aheads) removeLocked(r *run) {
	if r.gone {
		return
	}
	if r.parts != nil {
		s.dropScatteredLocked(r.id, func(other *run) bool { return other == r })
		return
	}
	runs := s.of[r.id]
	i := firstEndingAfter(runs, r.e.Start)
	s.unlistLocked(r)
	s.of.store(r.id, slices.Delete(runs, i, i+1))
}

// unlistLocked is removeLocked for a caller that takes the run out of its object's list itself.
func (s *aheads) unlistLocked(r *run) {
	r.gone = true
	if r.isKept() {
		s.kept.Remove(r.place)
		s.noteOldestLocked()
	} else {
		s.unread.Remove(r.place)
	}
	s.n.Add(-1)
	s.freeLocked(r)
}

// freeLocked gives the memory of a run back that nobody uses any more.
func (s *aheads) freeLocked(r *run) {
	select {
	case <-r.ready:
	default:
		return
	}
	if r.gone && r.users == 0 && r.data != nil {
		s.cache.giveRun(s.share, r.data)
		r.data = nil
	}
}

// drop forgets the clean bytes of an object in e.
func (s *aheads) drop(id fid.ObjectID, e extent.Extent) {
	if s.n.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropLocked(id, e)
}

func (s *aheads) dropLocked(id fid.ObjectID, e extent.Extent) {
	s.dropScatteredLocked(id, func(r *run) bool { return r.e.Overlaps(e) })
	s.dropConsecutiveLocked(id, e)
}

func (s *aheads) dropConsecutiveLocked(id fid.ObjectID, e extent.Extent) {
	runs := s.of[id]
	first := firstEndingAfter(runs, e.Start)
	end := first
	for ; end < len(runs) && runs[end].e.Start < e.End; end++ {
		s.unlistLocked(runs[end])
	}
	if end > first {
		s.of.store(id, slices.Delete(runs, first, end))
	}
}

// dropUnread forgets what was read ahead of an object and not read.
func (s *aheads) dropUnread(id fid.ObjectID) {
	if s.n.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropScatteredLocked(id, func(*run) bool { return true })
	s.of.store(id, slices.DeleteFunc(s.of[id], func(r *run) bool {
		if !r.isKept() {
			s.unlistLocked(r)
		}
		return r.gone
	}))
}

// dropAll forgets everything.
func (s *aheads) dropAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.of {
		s.dropLocked(id, whole)
	}
	for id := range s.scattered {
		s.dropLocked(id, whole)
	}
}

// evictOldest forgets the kept run that was used longest ago.
func (s *aheads) evictOldest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if first := s.kept.Front(); first != nil {
		s.removeLocked(first.Value.(*run))
	}
}

// sweep forgets the unread runs whose time is over, and runs again while there are any.
func (s *aheads) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for first := s.unread.Front(); first != nil && time.Since(first.Value.(*run).since) >= unreadLife; first = s.unread.Front() {
		s.removeLocked(first.Value.(*run))
	}
	if s.unread.Len() == 0 {
		s.sweeper = nil
		return
	}
	s.sweeper.Reset(unreadLife / 3)
}

// evictKeptRun forgets the kept run of any OSC that was used longest ago, and reports whether there was one.
func (c *Cache) evictKeptRun() bool {
	var victim *aheads
	oldest := int64(0)
	c.mu.Lock()
	for _, s := range c.shares {
		if s.runs == nil {
			continue
		}
		if since := s.runs.oldestKept.Load(); since != 0 && (victim == nil || since < oldest) {
			victim = s.runs
			oldest = since
		}
	}
	c.mu.Unlock()
	if victim != nil {
		victim.evictOldest()
	}
	return victim != nil
}

// attach makes s the table of an OSC's share.
func (s *aheads) attach(c *Cache, own *share) {
	s.cache = c
	s.share = own
	c.mu.Lock()
	defer c.mu.Unlock()
	own.runs = s
}

// runPool returns the pool of the buffers of n bytes, or nil.
func (c *Cache) runPool(n uint64) *sync.Pool {
	if size := bits.TrailingZeros64(n); size < pooledRunSizes && n == 1<<size {
		return &c.runBuffers[size]
	}
	return nil
}

// runBuffer returns n bytes with undefined content. Precondition: they were taken.
func (c *Cache) runBuffer(n uint64) []byte {
	if pool := c.runPool(n); pool != nil {
		if b, ok := pool.Get().(*[]byte); ok {
			return *b
		}
	}
	return make([]byte, n)
}

// giveRun takes back the memory of a run.
func (c *Cache) giveRun(s *share, data []byte) {
	if pool := c.runPool(uint64(len(data))); pool != nil {
		pool.Put(new(data))
	}
	c.ahead.Add(-int64(len(data)))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaveLocked(s, int64(len(data)))
	c.wake.Broadcast()
}
