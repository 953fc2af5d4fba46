package osc

import (
	"sync"
	"sync/atomic"
	"weak"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/base/handover"
)

// Sizes of the buffers that hold dirty data. A small one is a page of the machine, so that a random 4 KiB write costs
// 4 KiB; a large one keeps the list of a streaming write short: 64 pieces in an RPC of 4 MiB.
const (
	smallBytes = 4 << 10
	largeBytes = wire.SumBlock
)

// DefaultCacheBytes is the limit of a Cache made without one; below MinCacheBytes one full write would not fit.
const (
	DefaultCacheBytes = 256 << 20
	MinCacheBytes     = 256 << 10
)

// page is a run of dirty bytes of one object in one buffer.
//
// Invariant: base <= start < end <= base+len(buf), and base is a multiple of smallBytes.
type page struct {
	start, end uint64
	base       uint64
	// lock is the one under which the newest of the bytes were gathered, 0 without locks. It covers some of them, and it is
	// held or being revoked for as long as they are dirty.
	lock ldlm.Handle
	buf  []byte
	// summed says that sum is the crc32c of all of buf.
	summed bool
	sum    uint32
}

func (p *page) bytes(start, end uint64) []byte { return p.buf[start-p.base : end-p.base] }
func (p *page) room() uint64                   { return p.base + uint64(len(p.buf)) }

// set copies as much of b to at as the page has behind that, and tells how much. It is the only way to change dirty bytes.
// A stream's are summed now, while the processor has them in its cache.
func (p *page) set(at uint64, b []byte) int {
	n := copy(p.bytes(at, p.end), b)
	if p.summed = n == wire.SumBlock; p.summed {
		p.sum = wire.Sum(b[:n])
	}
	return n
}

// sumOf is the crc32c of pages, one behind the other.
func sumOf(pages []*page) (sum uint32) {
	for _, p := range pages {
		if p.summed && p.end-p.start == wire.SumBlock {
			sum = wire.JoinBlock(sum, p.sum)
		} else {
			sum = wire.SumMore(sum, p.bytes(p.start, p.end))
		}
	}
	return sum
}

// share is what one OSC holds of a Cache.
type share struct {
	used int64 // guarded by Cache.mu: dirty, unanswered, read ahead
	kept int64 // guarded by Cache.mu: answered, not on the OST's disk
	// lockless is the part of used that unanswered lockless writes have. guarded by Cache.mu
	lockless int64
	// runs has its clean bytes. guarded by Cache.mu
	runs *aheads
	// kick tells the OSC that its first block has become dirty, press that memory is short. Capacity 1.
	kick, press chan struct{}
}

// Cache is the memory of dirty data, shared by all OSCs of a process. Half of it is split evenly into parts that only
// their OSC can use, so that OSTs that are away never take all; the other half goes to whoever comes first. What is kept until it
// is on an OST's disk has memory of its own beside, divided in the same way (unstable.go).
//
// Invariant: the bytes of all buffers, in use and free, never exceed the two limits, or what was in use when they were lowered.
type Cache struct {
	limit     atomic.Int64 // changed under mu
	keptLimit atomic.Int64 // changed under mu
	// ahead is the bytes taken that hold clean data (runs.go), and runBuffers has free buffers for it.
	ahead      atomic.Int64
	runBuffers [pooledRunSizes]sync.Pool

	mu       sync.Mutex
	used     int64         // guarded by mu: bytes taken
	common   int64         // guarded by mu: bytes taken beyond the takers' own parts
	free     int64         // guarded by mu: bytes in the free lists
	kept     int64         // guarded by mu: bytes of what is kept
	keptCo   int64         // guarded by mu: those beyond the keepers' own parts
	shares   []*share      // guarded by mu
	expected int           // guarded by mu: see Expect
	small    []*page       // guarded by mu: free pages with small buffers
	large    []*page       // guarded by mu: free pages with large buffers
	wake     handover.Cond // guarded by mu: broadcast when room, grant or an answer came
	// spare is the free large pages of before the last trim, until the collector takes them; no account has them. guarded by mu
	spare weak.Pointer[[]*page]
}

// NewCache returns a cache of at most limitBytes, and as much again for what is kept; 0 is DefaultCacheBytes, less than
// MinCacheBytes is MinCacheBytes.
func NewCache(limitBytes int64) *Cache {
	if limitBytes == 0 {
		limitBytes = DefaultCacheBytes
	}
	c := &Cache{}
	c.limit.Store(max(limitBytes, MinCacheBytes))
	c.keptLimit.Store(c.limit.Load())
	return c
}

// Limit in bytes.
func (c *Cache) Limit() int64 { return c.limit.Load() }

// LeastLimit is the least that SetLimit takes: below it, one OST's full writes would wait for each other.
const LeastLimit = 32 << 20

// SetLimit changes the limit, to LeastLimit at least. What is in use beyond it is written back, and nothing new gets in until then.
func (c *Cache) SetLimit(bytes int64) {
	c.mu.Lock()
	c.limit.Store(max(bytes, LeastLimit))
	c.recountLocked()
	c.shrinkLocked(c.limit.Load() + c.kept)
	over := c.used > c.limit.Load()
	c.mu.Unlock()
	if over {
		c.press()
	}
	c.announce()
}

// ReadAhead is how many bytes hold clean data: what was read ahead, or is kept for handles that go past the kernel's pages.
func (c *Cache) ReadAhead() int64 { return c.ahead.Load() }

// Used is how many bytes hold dirty or unanswered data now.
func (c *Cache) Used() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used
}

func (c *Cache) join() *share {
	s := &share{kick: make(chan struct{}, 1), press: make(chan struct{}, 1)}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shares = append(c.shares, s)
	c.recountLocked()
	return s
}

// Precondition: s holds nothing.
func (c *Cache) leave(s *share) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, t := range c.shares {
		if t == s {
			c.shares = append(c.shares[:i], c.shares[i+1:]...)
			break
		}
	}
	c.recountLocked()
}

func (c *Cache) recountLocked() {
	c.common, c.keptCo = 0, 0
	for _, s := range c.shares {
		c.common += max(0, s.used-c.ownLocked())
		c.keptCo += max(0, s.kept-c.ownKeptLocked())
	}
}

// Expect sets aside the own parts of more OSCs, which may be made later; a negative count returns them. Without that, OSTs that are away could
// hold all memory by the time such an OSC is made.
func (c *Cache) Expect(more int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expected += more
	c.recountLocked()
}

// partsLocked is how many own parts there are.
func (c *Cache) partsLocked() int64 { return int64(len(c.shares) + c.expected) }

func (c *Cache) ownLocked() int64 { return c.limit.Load() / (2 * max(1, c.partsLocked())) }

// take takes n bytes for s if they are there. The buffers then come from page and never fail.
func (c *Cache) take(s *share, n int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.takeLocked(s, n)
}

// takeLockless is take for a lockless write, which may wait at the OST for a recall. Such writes leave half of the common memory,
// which is enough for any one write, to the writes that a recall waits for. endLockless follows the reply.
func (c *Cache) takeLockless(s *share, n int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := c.ownLocked()
	if s.lockless+n > own {
		common := s.lockless + n - own
		for _, other := range c.shares {
			if other != s {
				common += max(0, other.lockless-own)
			}
		}
		if common > c.limit.Load()/4 {
			return false
		}
	}
	if !c.takeLocked(s, n) {
		return false
	}
	s.lockless += n
	return true
}

// endLockless says that n bytes of takeLockless wait for nobody any more.
func (c *Cache) endLockless(s *share, n int64) {
	if n == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s.lockless -= n
}

func (c *Cache) takeLocked(s *share, n int64) bool {
	own := c.ownLocked()
	more := max(0, s.used+n-own) - max(0, s.used-own)
	if limit := c.limit.Load(); c.used+n > limit || more > 0 && c.common+more > limit-own*c.partsLocked() {
		return false
	}
	c.used += n
	s.used += n
	c.common += more
	return true
}

// page returns a page with a buffer of size bytes, smallBytes or largeBytes, with undefined content.
// Precondition: size bytes were taken.
func (c *Cache) page(size int64) *page {
	c.mu.Lock()
	list := c.listLocked(size)
	if len(*list) == 0 && size == largeBytes {
		c.reclaimLocked()
	}
	if n := len(*list); n > 0 {
		p := (*list)[n-1]
		(*list)[n-1] = nil
		*list = (*list)[:n-1]
		c.free -= size
		c.mu.Unlock()
		return p
	}
	c.shrinkLocked(c.limit.Load() + c.keptLimit.Load())
	c.mu.Unlock()
	return &page{buf: make([]byte, size)}
}

func (c *Cache) listLocked(size int64) *[]*page {
	if size == smallBytes {
		return &c.small
	}
	return &c.large
}

// shrinkLocked forgets free buffers until all buffers are within most bytes.
func (c *Cache) shrinkLocked(most int64) {
	for c.used+c.kept+c.free > most && c.free > 0 {
		list := &c.large
		if len(*list) == 0 {
			list = &c.small
		}
		n := len(*list) - 1
		c.free -= int64(len((*list)[n].buf))
		(*list)[n] = nil
		*list = (*list)[:n]
	}
}

// give takes pages back.
func (c *Cache) give(s *share, pages []*page) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaveLocked(s, bytesOf(pages))
	c.freeLocked(pages)
}

// leaveLocked takes n bytes out of the account of what is dirty or unanswered.
func (c *Cache) leaveLocked(s *share, n int64) {
	own := c.ownLocked()
	c.common -= max(0, s.used-own) - max(0, s.used-n-own)
	c.used -= n
	s.used -= n
}

// freeLocked enters pages into the free lists.
func (c *Cache) freeLocked(pages []*page) {
	for i, p := range pages {
		pages[i] = nil
		size := int64(len(p.buf))
		c.free += size
		list := c.listLocked(size)
		*list = append(*list, p)
	}
}

// bytesOf is the memory of pages' buffers.
func bytesOf(pages []*page) (n int64) {
	for _, p := range pages {
		n += int64(len(p.buf))
	}
	return n
}

// reclaimLocked takes back what trim has given away, if it is still there: new memory would have to be faulted in and cleared.
// Precondition: no large page is free.
func (c *Cache) reclaimLocked() {
	if spare := c.spare.Value(); spare != nil {
		c.large, c.spare = *spare, weak.Pointer[[]*page]{}
		c.free += bytesOf(c.large)
		c.shrinkLocked(c.limit.Load() + c.keptLimit.Load() + largeBytes) // The one that is wanted counts as used already.
	}
}

// trim gives the free buffers of an idle cache to the garbage collector.
func (c *Cache) trim() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.used == 0 && c.kept == 0 {
		if large := c.large; len(large) > 0 {
			c.spare = weak.Make(&large)
		}
		c.small, c.large, c.free = nil, nil, 0
	}
}

// waiter returns a channel that is closed at the next announce. Ask for it before looking at what is waited for.
func (c *Cache) waiter() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.wake.Next()
}

// announce wakes all waiters: memory, grant or an answer has come.
func (c *Cache) announce() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wake.Broadcast()
}

// press asks every OSC to write back.
func (c *Cache) press() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.shares {
		handover.Wake(s.press)
	}
}
