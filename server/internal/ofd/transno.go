package ofd

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/status"
)

// Transnos numbers the changes, and knows up to which number they are on disk.
type Transnos struct {
	target   string
	lifetime context.Context

	// started says that Recovery.Finish has run. Before that, and in offline tools, no transno is given.
	started bool
	start   uint64 // the transnos of this start are above it

	newest    atomic.Uint64 // that was given
	flushing  atomic.Uint64 // the newest that a commit has set out to flush
	committed atomic.Uint64 // the newest that is on disk with all before it

	commitSoon chan struct{} // starts the committer's timer; capacity 1
	commitNow  chan struct{} // capacity 1

	mu     sync.Mutex
	moved  chan struct{} // closed when committed or failed changes; nil while nobody waits; guarded by mu
	failed error         // why no commit will succeed any more; guarded by mu
}

func newTransnos(lifetime context.Context, target string) *Transnos {
	return &Transnos{
		target:     target,
		lifetime:   lifetime,
		commitSoon: make(chan struct{}, 1),
		commitNow:  make(chan struct{}, 1),
	}
}

// begin makes the transnos of this start lie above start.
func (t *Transnos) begin(start uint64) {
	t.started = true
	t.start = start
	t.newest.Store(start)
}

// Start is the number that all transnos of this start lie above.
func (t *Transnos) Start() uint64 { return t.start }

// Newest is the transno of the newest change.
func (t *Transnos) Newest() uint64 { return t.newest.Load() }

// Committed is last_committed: the newest transno that is on disk with all before it.
func (t *Transnos) Committed() uint64 { return t.committed.Load() }

// Next gives the next transno, and schedules the commit that will cover it.
func (t *Transnos) Next() uint64 {
	n := t.newest.Add(1)
	t.scheduleCommit()
	return n
}

// SkipTo continues with transnos above n.
// Precondition: n is above Newest, and no change runs.
func (t *Transnos) SkipTo(n uint64) { t.newest.Store(n) }

// scheduleCommit has a commit begin within Options.CommitEvery.
func (t *Transnos) scheduleCommit() {
	if len(t.commitSoon) > 0 {
		return
	}
	select {
	case t.commitSoon <- struct{}{}:
	default:
	}
}

// hastenCommit has a commit begin at once.
func (t *Transnos) hastenCommit() {
	select {
	case t.commitNow <- struct{}{}:
	default:
	}
}

// Flush waits until all changes before the call are on disk.
func (t *Transnos) Flush(ctx context.Context) error { return t.Wait(ctx, t.Newest()) }

// Wait has transno n committed, and waits for that. The error is of kind Stopping if the OFD fails or stops first.
func (t *Transnos) Wait(ctx context.Context, n uint64) error {
	for {
		// The channel is taken before committed is read, so that no commit ends unnoticed between the two.
		t.mu.Lock()
		if t.moved == nil {
			t.moved = make(chan struct{})
		}
		moved := t.moved
		failed := t.failed
		t.mu.Unlock()
		if t.Committed() >= n {
			return nil
		}
		if failed != nil {
			return status.Errorf(status.Stopping, "%s has stopped: %v", t.target, failed)
		}
		t.hastenCommit()
		select {
		case <-moved:
		case <-ctx.Done():
			return fmt.Errorf("ost: %s: waiting for a commit: %w", t.target, ctx.Err())
		case <-t.lifetime.Done():
			return status.Errorf(status.Stopping, "%s is stopping", t.target)
		}
	}
}

// advance notes that the transnos up to n are on disk. Only the committer calls it.
func (t *Transnos) advance(n uint64) {
	if n > t.Committed() {
		t.committed.Store(n)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wakeLocked()
}

// fail ends all waits, now and in future.
func (t *Transnos) fail(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failed = err
	t.wakeLocked()
}

// Err is nil until a flush or commit fails, and then the reason.
func (t *Transnos) Err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.failed
}

func (t *Transnos) wakeLocked() {
	if t.moved != nil {
		close(t.moved)
		t.moved = nil
	}
}
