package lov

import (
	"context"
	"sync"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
)

// mirror is the object of a stripe with copies, in one view. This file has its locks; mirrorread.go and mirrorwrite.go have the rest.
type mirror struct {
	v *view
	// members are the copies that are not stale, in the order of locking.
	members []*member
	// readable are those in sync, preferred those of a mirror with FlagPreferRead.
	readable, preferred copySet
	primary             int
}

// add appends the member of a copy of c.
func (m *mirror) add(o *member, c *layout.Component, is layout.Copy) {
	i := len(m.members)
	m.members = append(m.members, o)
	if is.Stripe == c.Stripes[is.Index] {
		m.primary = i
	}
	if is.State == layout.InSync {
		m.readable |= 1 << i
	}
	if c.MirrorByID(is.Mirror).Flags&layout.FlagPreferRead != 0 {
		m.preferred |= 1 << i
	}
}

// copySet is a set of a mirror's members by their index.
type copySet uint8

func (s copySet) has(i int) bool { return s>>i&1 != 0 }

// copyPins is the locks that a call holds on a mirror, by the index of the member.
type copyPins struct {
	pins   [layout.MaxCopies]osc.Pin
	locked copySet
	// lead is the member that is read.
	lead int
	// piecewise says that the read has failed on every copy, and takes each block from any that has it.
	piecewise bool
	pool      *sync.Pool
}

func (m *mirror) newPins(sp *span) *copyPins {
	pool := &m.v.f.set.copyPins
	p, _ := pool.Get().(*copyPins)
	if p == nil {
		p = new(copyPins)
	}
	p.pool = pool
	sp.pin.copies = p
	return p
}

// unlock releases the locks, and p with them.
func (p *copyPins) unlock() {
	for i := range p.pins {
		p.pins[i].Unlock()
	}
	pool := p.pool
	*p = copyPins{}
	pool.Put(p)
}

// locksAll reports whether a lock in this mode is one on every copy. Nobody writes a settled file, so there one copy is enough.
func (m *mirror) locksAll(mode ldlm.Mode, sizeOnly bool) bool {
	return (mode == ldlm.PW || sizeOnly) && m.v.layout.Unsettled
}

func (m *mirror) tryLock(mode ldlm.Mode, sp *span) bool {
	if sp.avoid != 0 {
		return false // lock decides how to go on after a failure.
	}
	p, ok := m.newPins(sp), false
	p.lead, ok = m.choose(sp.avoid, sp.e.Start)
	for i, o := range m.members {
		if ok && (i == p.lead || m.locksAll(mode, sp.sizeOnly)) {
			ok = o.found.Load() && !o.Excused() && o.TryLock(mode, sp.e, &p.pins[i])
			p.locked |= 1 << i
		}
	}
	if !ok {
		sp.pin.Unlock()
	}
	return ok
}

func (m *mirror) lock(ctx context.Context, a osc.Ask, sp *span) (err error) {
	p := m.newPins(sp)
	a.Extent = sp.e
	if sp.avoid != 0 && m.candidates(0)&^sp.avoid == 0 {
		err = m.lockPiecewise(ctx, a, p)
	} else if m.locksAll(a.Mode, sp.sizeOnly) {
		err = m.lockAll(ctx, a, p)
		p.lead, _ = m.choose(sp.avoid, sp.e.Start)
	} else {
		err = m.onAny(ctx, sp.avoid, sp.e.Start, func(ctx context.Context, i int) error {
			p.lead = i
			p.locked = 1 << i
			return m.members[i].Lock(ctx, a, &p.pins[i])
		})
	}
	if err != nil {
		sp.pin.Unlock()
	}
	return err
}

// errUnknownOST is the failure of a copy whose OST has not reached this client's configuration, or has left it.
var errUnknownOST = status.Errorf(status.IO, "lov: a copy is on an OST that the configuration does not have")

// lockAll locks every copy. When one is given up the call starts over, because other clients may read that copy until the layout is recalled.
// Mapped pages go on without it: the recall waits for them, and they have been under its lock since they were read.
func (m *mirror) lockAll(ctx context.Context, a osc.Ask, p *copyPins) error {
	purpose := osc.ToWrite
	if !a.Mapped {
		purpose |= osc.Yielding
	}
	for i, o := range m.members {
		err := errUnknownOST
		if o.health() == osc.Down && o.hasStandIn() {
			o.failNow(ctx) // So the pause is paid once for an OST, not once for each file.
		}
		if o.found.Load() && !o.Excused() {
			w := o.Await(ctx, purpose, nil)
			if err = o.Lock(w, a, &p.pins[i]); w.End() && err != nil && !a.Mapped {
				return errLeft
			}
		}
		switch {
		case err == nil:
			p.locked |= 1 << i
			a.Extent.End = a.Extent.Start + p.pins[i].Reach(a.Extent)
		case !o.Excused() && !(isFaultOfCopy(ctx, err) && o.hasStandIn() && o.failNow(ctx)):
			return err
		case !a.Mapped:
			return errLeft
		}
	}
	return nil
}

// isFaultOfCopy reports whether another copy might not have this error.
func isFaultOfCopy(ctx context.Context, err error) bool {
	kind := status.Of(err)
	ostFailed := kind == status.IO || kind == status.TimedOut || kind == status.NotConnected
	return ctx.Err() == nil && ostFailed
}

// Mirrored reports whether the layout that was last known has copies.
func (f *File) Mirrored() bool { return f.view.Load().volatile }

// SetMappable says whether the kernel's pages of the file may be stored into. Such pages get their objects before they are read (loose.go). Those of a
// mirrored file are read under write locks on all copies: the recall of one lock writes them back, and could not wait for another that the recalling
// client has pinned. It reports whether the caller has to drop the pages that were read before.
func (f *File) SetMappable(on bool) (drop bool) {
	begins := !f.mappable.Swap(on) && on
	return begins && (f.Mirrored() || f.HasLoosePages())
}

// Mappable reports what SetMappable has said last.
func (f *File) Mappable() bool { return f.mappable.Load() }

// readsUnderWriteLocks reports whether a read has to take write locks for that reason.
func (v *view) readsUnderWriteLocks(h *How) bool {
	return h.Paged && v.layout.Unsettled && v.f.mappable.Load()
}
