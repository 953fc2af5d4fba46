package remover

import (
	"sync"
	"time"
)

// event is a create or a listing.
type event struct {
	dir uint64
	// name is the hash of the name that was created.
	name   uint64
	thread uint32
	at     time.Time
}

// recent holds the latest events by directory. A new one displaces the oldest of its bucket.
type recent [127]bucket

type bucket struct {
	mu sync.Mutex
	// events is nil until the first one, so that an idle mount is small. The newest is first, and zeros follow the oldest. guarded by mu
	events *[bucketEvents]event
}

const bucketEvents = 32

func (r *recent) of(dir uint64) *bucket { return &r[dir%uint64(len(r))] }

// add replaces an earlier event of the same thread and name.
func (r *recent) add(e event) {
	b := r.of(e.dir)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.events == nil {
		b.events = new([bucketEvents]event)
	}
	end := 0
	for ; end < len(b.events)-1; end++ {
		if old := &b.events[end]; old.name == e.name && old.dir == e.dir && old.thread == e.thread {
			break
		}
	}
	copy(b.events[1:], b.events[:end])
	b.events[0] = e
}

// find returns the newest event in a directory that matches, or the zero event. horizon is the time up to which
// events may have been displaced.
func (r *recent) find(dir uint64, matches func(event) bool) (found event, horizon time.Time) {
	b := r.of(dir)
	var events [bucketEvents]event
	b.mu.Lock()
	if b.events != nil {
		events = *b.events
	}
	b.mu.Unlock()
	horizon = events[len(events)-1].at
	for _, e := range events {
		if e.dir == dir && matches(e) {
			return e, horizon
		}
	}
	return event{}, horizon
}
