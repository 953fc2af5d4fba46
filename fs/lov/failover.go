package lov

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file gives up a copy that cannot be written, in two steps. First the MDT marks it as failed, which waits for no client: so the calls that
// are stuck on the copy keep their locks until they know, and finish on the other copies. Then the MDT recalls the layout from everybody, which
// waits for those calls. Only after that does a new call leave the copy unlocked, and is its dirty data dropped.

// Copies is the MDT as a mirrored file needs it. Its methods wait until the MDT replies or the mount ends.
type Copies interface {
	// FailCopy asks for layout.Layout.Fail, and returns the layout as it is on the MDT's disk. The zero object asks for a comparison of the copies.
	FailCopy(f fid.FID, object layout.Stripe, gen uint32) (*layout.Layout, error)
	// RecallLayout returns when no client reads the file's failed copies any more.
	RecallLayout(f fid.FID) error
}

// SetCopies lets the set's files be mirrored. Precondition: no file is open.
func (s *Set) SetCopies(c Copies) { s.copies = c }

// failover counts a file's requests about its copies.
type failover struct {
	// deciding counts first steps that a flush waits for, and recalling the second steps. Both fall under mu.
	deciding, recalling atomic.Int32
	// reportedRead is when the MDT was last told of a failed read, in seconds since the epoch.
	reportedRead atomic.Int64

	mu   sync.Mutex
	wake handover.Cond // guarded by mu
}

// await waits until one of the counters is 0.
func (o *failover) await(ctx context.Context, n *atomic.Int32) error {
	if n.Load() == 0 {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for n.Load() > 0 {
		if err := o.wake.Wait(ctx, &o.mu); err != nil {
			return err
		}
	}
	return nil
}

// awaitDecisions waits until every write that has failed on a copy is either excused or the file's delayed error.
func (f *File) awaitDecisions(ctx context.Context) error {
	return f.failover.await(ctx, &f.failover.deciding)
}

// done takes one off a counter.
func (o *failover) done(n *atomic.Int32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n.Add(-1)
	o.wake.Broadcast()
}

// failure is one request to mark a member as failed.
type failure struct {
	lost    error // guarded by failover.mu: why accepted data has not reached the member, if so
	decided chan struct{}
}

// refusalLasts is the pause before the MDT is asked again to give up a copy that it has called indispensable.
const refusalLasts = time.Second

// fail asks the MDT in the background to mark the member as failed. lost, if not nil, becomes the file's delayed error unless another copy has
// the data. It returns the request, or nil if the answer is known.
func (m *member) fail(lost error) *failure {
	o := &m.f.failover
	o.mu.Lock()
	defer o.mu.Unlock()
	if m.failing == nil {
		if m.Excused() || (lost == nil && time.Since(m.refused) < refusalLasts) {
			return nil
		}
		m.failing = &failure{decided: make(chan struct{})}
		o.deciding.Add(1)
		m.f.set.running.Go(m.giveUp)
	}
	if lost != nil {
		m.failing.lost = lost
		m.lost.Store(true)
	}
	return m.failing
}

// failNow is fail for a call that waits for the decision, with its locks pinned. It reports whether the call can do without the member.
func (m *member) failNow(ctx context.Context) bool {
	if r := m.fail(nil); r != nil {
		_ = handover.Await(ctx, r.decided) // The caller has its own error.
	}
	return m.Excused()
}

// giveUp takes both steps.
func (m *member) giveUp() {
	f, o := m.f, &m.f.failover
	l, err := f.set.copies.FailCopy(f.fid, m.at, m.owedSince())
	excused := err == nil && !needs(l, m.at)
	if excused {
		if !l.IsZero() && !m.coveredBy(l) {
			f.WriteFailed(errUncovered)
		}
		o.recalling.Add(1)
		defer o.done(&o.recalling)
		m.Excuse()
	}
	o.mu.Lock()
	r := m.failing
	m.failing = nil
	m.refused = time.Now()
	m.lost.Store(false)
	o.mu.Unlock()
	if !excused && r.lost != nil {
		f.WriteFailed(r.lost)
		f.askComparison()
	}
	close(r.decided)
	o.done(&o.deciding)
	if !excused {
		return
	}
	_ = f.set.copies.RecallLayout(f.fid) // If it fails, the next layout still has the copy as failed, and the next write asks again.
	f.Doubt()
	if m.found.Load() {
		m.Abandon()
	}
}

// needs reports whether a write under layout l has to reach an object.
func needs(l *layout.Layout, object layout.Stripe) bool {
	if _, o := l.FindCopy(object); o != nil {
		return l.Unsettled && (o.State == layout.InSync || o.State == layout.Syncing)
	}
	return slices.ContainsFunc(l.Components, func(c layout.Component) bool { return slices.Contains(c.Stripes, object) })
}

// askComparison tells the MDT in the background that the copies may differ. Flushes wait for that, so the MDT knows before it settles the file.
func (f *File) askComparison() {
	o := &f.failover
	o.deciding.Add(1)
	f.set.running.Go(func() {
		defer o.done(&o.deciding)
		_, _ = f.set.copies.FailCopy(f.fid, layout.Stripe{}, 0) // An MDT that loses a writer compares anyway.
	})
}

// readFailed has the MDT look for a damaged copy, once a second at most.
func (f *File) readFailed() {
	if now := time.Now().Unix(); f.failover.reportedRead.Swap(now) != now {
		f.askComparison()
	}
}

// awaitRecall waits until no client reads a copy that this one has given up. held is what the kernel keeps locked meanwhile.
// Precondition: the caller relies on no view.
func (f *File) awaitRecall(ctx context.Context, held extent.Extent) error {
	o := &f.failover
	if !held.Empty() && o.recalling.Load() > 0 {
		f.set.kernel.Hold(f.fid, held)
		defer f.set.kernel.Free(f.fid, held)
	} else if !held.Empty() {
		return nil
	}
	return o.await(ctx, &o.recalling)
}

// AwaitFailover waits for both steps of the copies that are being given up, or until ctx ends.
func (f *File) AwaitFailover(ctx context.Context) error {
	if err := f.awaitDecisions(ctx); err != nil {
		return err
	}
	return f.awaitRecall(ctx, extent.Extent{})
}

// fenceWait bounds the wait for a layout that an OST's fence admits. After a restore the MDT's generation is behind the fence, and the MDT raises it
// when it has heard of the refusal from the OST.
const fenceWait = 30 * time.Second

// finish ends an attempt of a call that is done with v, and reports whether the call has to start over because v is outdated.
func (v *view) finish(ctx context.Context, err error, held extent.Extent) (again bool) {
	f := v.f
	if f.awaitRecall(ctx, held) != nil || err == nil {
		return false
	}
	if status.Of(err) != status.Stale || v.left() {
		return v.left() || errors.Is(err, errLeft)
	}
	if !held.Empty() {
		f.set.kernel.Hold(f.fid, held)
		defer f.set.kernel.Free(f.fid, held)
	}
	for began := time.Now(); time.Since(began) < fenceWait; { // An OST's layout fence has refused the generation.
		f.Doubt()
		now, err := f.hold(ctx, extent.Extent{}, extent.Extent{})
		if err != nil {
			return false
		}
		f.done(now)
		if now.layout.Gen != v.layout.Gen {
			return true
		}
		if f.follow.from == nil || handover.Await(ctx, time.After(fenceWait/100)) != nil {
			return false
		}
	}
	return false
}
