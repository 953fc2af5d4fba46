package osc

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file fills and reads the table of runs.go. A run's lock is pinned while the run is fetched.

// aheadSenders is the least bound on the READs of an OSC that read ahead. Half of max_rpcs_in_flight stays for who reads now.
const aheadSenders = 4

// Ahead is what became of a wish to read ahead.
type Ahead uint8

// The answers.
const (
	AheadStarted Ahead = iota
	AheadThere         // it is there already, or coming
	AheadNoLock        // no lock is held on it
	AheadNoMemory
	AheadBusy // enough is on its way
	AheadNear // the OST answers so fast that to copy twice costs more than to wait
	// AheadUnsupported says that the OST is too old for the request.
	AheadUnsupported
)

// AheadAsk is a wish to read ahead.
type AheadAsk struct {
	Extent extent.Extent
	// Limit bounds the bytes of the Cache that are clean.
	Limit int64
	// Keep leaves the bytes in memory after they were read.
	Keep bool
}

// ReadAhead is StartRead for strided bytes that are read once.
//
// Deprecated: use StartRecords.
func (o *Object) ReadAhead(e extent.Extent, limit int64) Ahead {
	if o.osc.locks != nil && o.osc.repliesFast() {
		return AheadNear
	}
	return o.StartRead(AheadAsk{Extent: e, Limit: limit})
}

// StartRead begins to read bytes of the object, as far as it goes, into memory, if a lock on them is held already. It does not wait.
func (o *Object) StartRead(a AheadAsk) Ahead {
	c := o.osc
	if c.locks == nil {
		return AheadNoLock
	}
	if c.readsNear() && c.repliesFast() {
		return AheadNear
	}
	var pin Pin
	if !o.TryLock(ldlm.PR, a.Extent, &pin) {
		return AheadNoLock
	}
	if a.Keep {
		a.Extent = wholePages(a.Extent).Intersect(pin.extent)
	}
	return o.startAhead(&run{e: a.Extent, keep: a.Keep}, &pin, a.Limit)
}

// wholePages widens the extent of a run that is to be kept. A shorter run would take more memory than it is charged.
func wholePages(e extent.Extent) extent.Extent {
	return extent.Extent{Start: e.Start &^ (smallBytes - 1), End: (e.End + smallBytes - 1) &^ (smallBytes - 1)}
}

// readsNear reports whether this client reads the OST's files directly.
func (c *OSC) readsNear() bool { return c.near.link.Load() != nil && !c.near.off.Load() }

// repliesFast reports whether small READs take less than Options.AheadWait.
func (c *OSC) repliesFast() bool { return c.aheads.wait.Load() < int64(c.o.AheadWait) }

// lockAheadEvery bounds how often LockAhead and ClaimAhead each ask for one object.
const lockAheadEvery = time.Second

// LockAhead asks in the background for a read lock on the whole object, for later calls of StartRead. It recalls no other client's lock.
func (o *Object) LockAhead() { o.lockInBackground(whole, ldlm.Glimpse, &o.lockedAhead) }

// ClaimAhead is LockAhead for bytes that are almost sure to be read. It recalls the write locks that other clients have on e.
func (o *Object) ClaimAhead(e extent.Extent) { o.lockInBackground(e, 0, &o.claimedAhead) }

func (o *Object) lockInBackground(e extent.Extent, flags ldlm.Flags, askedAt *atomic.Int64) {
	c, now := o.osc, time.Now().UnixNano()
	last := askedAt.Load()
	if c.locks == nil || o.Lockless() || now-last < int64(lockAheadEvery) || !askedAt.CompareAndSwap(last, now) {
		return
	}
	v := o.newCover()
	r := lockcache.Request{Res: ldlm.ObjectRes(o.id), Mode: ldlm.PR, Extent: e, Flags: flags, Data: v, By: o.job.asker()}
	started := c.spawn(func() {
		// No Pin is made of the grant: the object may belong to another file by then, and a Pin would name this one as its home.
		g, err := c.locks.Acquire(&c.life, &r)
		c.granted(v, &g)
		if err == nil && g.Handle != 0 {
			c.locks.Unpin(g.Handle)
		}
	})
	if !started {
		c.covers.remove(v)
	}
}

// Prefetch is StartRead for a file that is not open yet. It waits for a lock, and then reads if wanted still reports true. It reads nothing from
// an OST whose files this client reads directly.
func (o *Object) Prefetch(ctx context.Context, e extent.Extent, limit int64, wanted func() bool) Ahead {
	if o.osc.readsNear() {
		return AheadNear
	}
	o.prefetches = true
	var pin Pin
	if o.Lock(ctx, Ask{Mode: ldlm.PR, Extent: e}, &pin) != nil {
		return AheadNoLock
	}
	if !wanted() {
		pin.Unlock()
		return AheadThere
	}
	return o.startAhead(&run{e: e}, &pin, limit)
}

// beginRun enters a run under a pinned lock, as far as the object goes. With AheadStarted the caller has to fetch it.
func (o *Object) beginRun(r *run, pin *Pin, limit int64, senders int) Ahead {
	size, _, known := pin.Size()
	if !known {
		return AheadNoLock
	}
	r.id = o.id
	if r.e.Start >= size { // A hole.
		return AheadThere
	}
	if r.parts == nil {
		r.e.End = min(r.e.End, size)
	}
	result := o.osc.aheads.begin(r, limit, senders)
	if result == AheadStarted {
		r.data = o.osc.cache.runBuffer(r.memory())
	}
	return result
}

// startAhead begins to fetch a run in the background, and takes over the pin.
func (o *Object) startAhead(r *run, held *Pin, limit int64) Ahead {
	c, pin := o.osc, *held
	if result := o.beginRun(r, &pin, limit, max(aheadSenders, int(c.maxInFlight.Load())/2)); result != AheadStarted {
		pin.Unlock()
		return result
	}
	if !c.spawn(func() {
		err := o.fetchAhead(&c.life, r, pin.Handle())
		c.aheads.fetched(r, err == nil)
		pin.Unlock()
	}) {
		c.aheads.fetched(r, false)
		pin.Unlock()
		return AheadBusy
	}
	return AheadStarted
}

func (o *Object) fetchAhead(ctx context.Context, r *run, lock ldlm.Handle) error {
	if r.parts != nil {
		return o.fetchParts(ctx, r, lock)
	}
	return o.fetch(ctx, r.data, r.e.Start, lock, false)
}

// ReadAndKeep is Read under a pin that also leaves the whole pages of the bytes in memory, within limit.
func (o *Object) ReadAndKeep(ctx context.Context, b []byte, off uint64, pin *Pin, limit int64) error {
	pages := wholePages(extent.Extent{Start: off, End: off + uint64(len(b))})
	if pin.Handle() == 0 || pin.leaving || o.osc.readsNear() || o.Dirty() > 0 {
		return o.Read(ctx, b, off, pin.Handle())
	}
	r := &run{e: pages.Intersect(pin.extent), keep: true, demanded: true}
	if o.beginRun(r, pin, limit, math.MaxInt) == AheadStarted {
		err := o.fetch(ctx, r.data, r.e.Start, pin.Handle(), true)
		o.osc.aheads.fetched(r, err == nil)
		if err != nil {
			return err
		}
	}
	return o.Read(ctx, b, off, pin.Handle())
}

// spawn runs f in a goroutine that Close waits for; false after Close.
func (c *OSC) spawn(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.wg.Go(f)
	return true
}

// DefaultAheadWait is the time of a small read above which read-ahead is worth its second copy even if it saves no request, as with an OST
// whose files the client reads directly.
const DefaultAheadWait = 400 * time.Microsecond

// aheadSample is the largest READ whose time counts: that of larger ones is the transfer's.
const aheadSample = 256 << 10

// waited counts the time of a READ that somebody waited for.
func (s *aheads) waited(n uint64, d time.Duration) {
	if n <= aheadSample {
		old := s.wait.Load()
		s.wait.Store(old + (int64(d)-old)/8)
	}
}

// takeAhead copies the clean bytes from off on into b, up to the first that is missing, and returns their count. It waits for those that are on
// their way, until ctx ends. After an error the caller's own request meets the same.
func (o *Object) takeAhead(ctx context.Context, b []byte, off uint64) (count int) {
	s := &o.osc.aheads
	for count < len(b) {
		at := off + uint64(count)
		r := s.use(o.id, at)
		if r == nil {
			break
		}
		n := 0
		if handover.Await(ctx, r.ready) == nil && s.isValid(r) {
			n = copy(b[count:], r.data[at-r.e.Start:])
		}
		s.endUse(r, n)
		if n == 0 {
			break
		}
		count += n
	}
	return count
}

// DropAhead forgets what was read ahead of the object and not read: its file is closed.
func (o *Object) DropAhead() { o.osc.aheads.dropUnread(o.id) }

// AheadHits is how many bytes were read from what had been read ahead or kept.
func (c *OSC) AheadHits() uint64 { return c.aheads.hits.Load() }
