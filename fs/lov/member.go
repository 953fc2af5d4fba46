package lov

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
)

// member is one of a file's objects on an OST, and its osc.CopyHolder. It passes from view to view for as long as the layout has it written, so
// a change of the other copies of its stripe costs it no dirty data.
type member struct {
	osc.Object
	f *File
	// c is the component as it was at first: it may grow in later views, at the cost of a reserve.
	c  *layout.Component
	s  layout.StripeIndex
	at layout.Stripe
	// found says that the set has the OST, and Object is initialised.
	found atomic.Bool

	// mirror is its stripe in the newest view; nil if that is not mirrored.
	mirror atomic.Pointer[mirror]
	// isShard says that it has been an object of a coded component, so that its file can do without it.
	isShard atomic.Bool
	// lost says that accepted data has not reached it, and the MDT has yet to decide on that.
	lost atomic.Bool
	// changes counts the calls that are changing it. gen is the layout generation of the oldest of these, and of its dirty or lost data.
	changes atomic.Int32
	gen     atomic.Uint32

	failing *failure  // guarded by failover.mu: the request to the MDT that is under way
	refused time.Time // guarded by failover.mu: when the MDT last refused one
}

// belongTo makes the member a copy of a mirror, or with nil a stripe's only object.
func (m *member) belongTo(stripe *mirror) {
	m.mirror.Store(stripe)
	m.SetCopy(stripe != nil)
}

func (m *member) isCopy() bool { return m.mirror.Load() != nil }

// WriteFailed implements osc.Holder.
func (m *member) WriteFailed(err error) {
	if !m.isCopy() {
		m.f.WriteFailed(err)
	} else {
		m.fail(err)
	}
}

// Unsure implements osc.Holder. Of a copy, mirror.reconcile decides.
func (m *member) Unsure() {
	if !m.isCopy() {
		m.f.Unsure()
	}
}

// Written grows the size to what an interrupted write reached after all. It implements osc.Holder.
func (m *member) Written(_ int, end uint64) {
	if !m.Excused() {
		m.f.grow(m.c.FileSize(m.s, end))
	}
}

// Unreachable implements osc.CopyHolder.
func (m *member) Unreachable() {
	if m.hasStandIn() {
		m.fail(nil)
	}
}

// Outdated implements osc.CopyHolder.
func (m *member) Outdated() bool { return m.f.follow.expiring.Load() > 0 }

// AwaitFailover implements osc.CopyHolder.
func (m *member) AwaitFailover(ctx context.Context) error { return m.f.AwaitFailover(ctx) }

// hasStandIn reports whether another copy of the stripe could take writes. While all are away, none is given up: nobody knows which will return.
func (m *member) hasStandIn() bool {
	stripe := m.mirror.Load()
	return stripe != nil && slices.ContainsFunc(stripe.members, func(o *member) bool { return o != m && !o.Excused() && o.hasAnswered() })
}

// hasAnswered is answers, but false for an OST that is untried. It has that one connected, so that a later call knows.
func (m *member) hasAnswered() bool {
	if m.found.Load() && m.OSC().Untried() {
		m.OSC().Wake()
		return false
	}
	return m.answers()
}

func (m *member) health() osc.Health {
	if !m.found.Load() {
		return osc.Down
	}
	return m.OSC().Health()
}

// answers reports whether the member's OST answers.
func (m *member) answers() bool { return m.health() < osc.Away }

// setSpace is striped.setSpace of one member.
func (m *member) setSpace(size, blocks uint64, sure bool) {
	if m.found.Load() {
		m.SetSpace(size, blocks, sure)
	}
}

// start is striped.start of one member.
func (m *member) start(e extent.Extent) {
	if m.found.Load() {
		m.Start(e)
	}
}

// owesNothing is owedSince of a member that has acknowledged everything.
const owesNothing = math.MaxUint32

// owedSince is the layout generation of the oldest change that the OST has not acknowledged.
func (m *member) owedSince() uint32 {
	if m.changes.Load() == 0 && m.Dirty() == 0 && !m.lost.Load() { // A change passes through these in this order.
		return owesNothing
	}
	return m.gen.Load()
}

// coveredBy reports whether another copy in l has all that the member's OST has not acknowledged.
func (m *member) coveredBy(l *layout.Layout) bool {
	c, gen := l.ByID(m.c.ID), m.owedSince()
	return gen == owesNothing || (c != nil && c.Covers(m.s, m.at, gen))
}

// errUncovered is the delayed error for data that only a copy could have had which is not the file's any more.
var errUncovered = status.Errorf(status.IO, "lov: data was lost: its OST could not be reached, and was replaced meanwhile")

// drop ends a member that the layout l does not have written.
func (m *member) drop(l *layout.Layout) {
	if m.Excused() || !m.found.Load() {
		return
	}
	if l.ByID(m.c.ID) != nil && !m.coveredBy(l) {
		m.f.WriteFailed(errUncovered)
	}
	m.Abandon()
}
