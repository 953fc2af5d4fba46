package rebuild

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// busyLoad is the growth of HealReply.load per second from which applications count as using an OST: 200 small requests, or 13 MB.
	busyLoad = 200
	// loadWindow is the shortest time over which that is measured, and loadMemory how long it is remembered.
	loadWindow = 100 * time.Millisecond
	loadMemory = time.Second
	// While applications use the OSTs and no rate is set, one thread works, and rests restFactor times as long (BenchmarkRebuild).
	restFactor = 2
	// restMax bounds the rest that one range earns.
	restMax = time.Second
)

// loadMeter follows the load of one OST.
type loadMeter struct {
	at   time.Time
	load uint64
}

// observe takes in a reading, and reports whether it ends a window in which the OST was busy.
func (m *loadMeter) observe(now time.Time, load uint64) (busy bool) {
	if window := now.Sub(m.at); window >= loadWindow {
		busy = window < 2*restMax && load > m.load && float64(load-m.load) >= busyLoad*window.Seconds()
		m.at, m.load = now, load
	}
	return busy
}

// pacer bounds the ranges that are worked on at once, and so the memory, and their rate.
type pacer struct {
	threads, rateMB atomic.Int64
	// turn is held by the first in line, and poke wakes it.
	turn, poke chan struct{}

	mu        sync.Mutex
	running   int64     // guarded by mu
	next      time.Time // no range starts earlier; guarded by mu
	busyUntil time.Time // guarded by mu
}

func newPacer(threads int64) *pacer {
	p := &pacer{turn: make(chan struct{}, 1), poke: make(chan struct{}, 1)}
	p.threads.Store(threads)
	return p
}

func (p *pacer) noteLoad(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busyUntil = now.Add(loadMemory)
}

// acquire waits for a thread, which release gives back.
func (p *pacer) acquire(ctx context.Context) error {
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		var rested <-chan time.Time
		p.mu.Lock()
		if rest := time.Until(p.next); rest > 0 {
			rested = time.After(rest)
		} else if p.running == 0 || p.running < p.threads.Load() && (p.rateMB.Load() > 0 || time.Now().After(p.busyUntil)) {
			p.running++
			p.mu.Unlock()
			return nil
		}
		p.mu.Unlock()
		select {
		case <-rested:
		case <-p.poke:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// release ends work that began at a time and has copied so many bytes.
func (p *pacer) release(began time.Time, bytes uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running--
	if now, rate := time.Now(), p.rateMB.Load(); rate > 0 {
		p.next = later(p.next, began).Add(time.Duration(bytes) * time.Second / time.Duration(rate<<20))
	} else if began.Before(p.busyUntil) {
		p.next = later(p.next, now.Add(min(restFactor*now.Sub(began), restMax)))
	}
	signal(p.poke)
}

// reset lets new bounds take effect at once.
func (p *pacer) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next = time.Time{}
	signal(p.poke)
}

// signal leaves one token in c.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
