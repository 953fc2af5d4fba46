package lov

import (
	"context"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/osc"
)

// span is what a call uses of one object, and the lock on it.
type span struct {
	*slot
	e     extent.Extent // of the object
	pin   pin
	avoid copySet // the copies that are not to be read
	// sizeOnly says that a call which writes other objects only needs this one's size to stand still. It takes a read lock, on each copy.
	sizeOnly bool
}

// ask is what the span asks for in a call that asks for a.
func (sp *span) ask(a osc.Ask) osc.Ask {
	if sp.sizeOnly {
		a.Mode = ldlm.PR
	}
	return a
}

// pins is what a call uses of a file, in ascending order of the objects.
type pins struct {
	v       *view
	list    []span
	curtain osc.Curtain
}

// takePins returns an empty pins; give gives it back.
func (v *view) takePins() *pins {
	p, _ := v.f.set.pins.Get().(*pins)
	if p == nil {
		p = new(pins)
	}
	p.v = v
	return p
}

// give unlocks what is locked and takes p back.
func (p *pins) give() {
	p.unlock()
	set := p.v.f.set
	clear(p.list)
	p.v, p.list = nil, p.list[:0]
	set.pins.Put(p)
}

func (p *pins) unlock() {
	for i := range p.list {
		p.list[i].pin.Unlock()
	}
}

// cover adds what the file's e touches of each object. With an End of extent.EOF that is the rest of each.
func (p *pins) cover(e extent.Extent) {
	for rest := p.v.objects; len(rest) > 0; {
		c := rest[0].c
		width := max(len(c.Stripes), 1)
		if part := e.Intersect(c.Extent); !part.Empty() {
			p.coverComponent(rest[:width], part)
		}
		rest = rest[width:]
	}
}

// coverComponent adds the objects of one component that e touches.
func (p *pins) coverComponent(slots []slot, e extent.Extent) {
	if n := uint64(len(slots)); n > 1 {
		size := slots[0].c.StripeSize
		if first, last := e.Start/size, (e.End-1)/size; last-first < n-1 {
			a, b := first%n, last%n
			if a > b {
				p.addTouched(slots[:b+1], e)
				b = n - 1
			}
			slots = slots[a : b+1]
		}
	}
	p.addTouched(slots, e)
}

// addTouched adds what the file's e touches of each of slots.
func (p *pins) addTouched(slots []slot, e extent.Extent) {
	for i := range slots {
		if part := slots[i].extentOf(e); !part.Empty() {
			p.add(&slots[i], part)
		}
	}
}

func (p *pins) add(sl *slot, e extent.Extent) { p.list = append(p.list, span{slot: sl, e: e}) }

// tail adds of each object what a truncate to size cuts, or has to make longer.
func (p *pins) tail(size uint64) {
	for i := range p.v.objects {
		if sl := &p.v.objects[i]; sl.c.Extent.End >= size {
			p.add(sl, extent.Extent{Start: sl.sizeAt(size), End: extent.EOF})
		}
	}
}

// all adds each of slots from start to end.
func (p *pins) all(slots []slot) {
	for i := range slots {
		p.add(&slots[i], extent.Extent{End: extent.EOF})
	}
}

// avoid keeps the reads of p's spans away from the copies on which the call has failed.
func (p *pins) avoid(list avoided) {
	if len(list) == 0 {
		return
	}
	stripes, _ := p.split()
	for i := range stripes {
		stripes[i].avoid |= stripes[i].failed(list)
	}
}

// of finds the span of an object; nil if the call does not use it.
func (p *pins) of(tag int) *span {
	for i := range p.list {
		if p.list[i].tag == tag {
			return &p.list[i]
		}
	}
	return nil
}

// ofChunk finds the span of the object that holds a chunk.
func (p *pins) ofChunk(c *layout.Chunk) *span { return p.of(p.v.slot(c.Component, c.Stripe).tag) }

// fetchFrom is how many locks must be missing for them to be asked for in parallel first: for two it is not worth that
// another client may take the first back before both are here.
const fetchFrom = 3

// lock pins a lock of this mode on each span, in ascending order: two calls that wait for each other's locks would have to
// hold them in opposite orders. On an error nothing is pinned. held are the file's bytes whose pages the kernel holds for
// this call, empty for none. Many locks of stripes that are not here yet are fetched in parallel before, with none of them pinned.
func (p *pins) lock(ctx context.Context, a osc.Ask, held extent.Extent) error {
	a.LayoutGen = p.v.layout.Gen
	err := p.lockSpans(ctx, a, held)
	if err == nil && (a.Mode == ldlm.PW && p.v.replaced() || p.v.volatile && p.v.f.follow.expiring.Load() > 0) {
		p.unlock()
		return errLeft
	}
	return err
}

func (p *pins) lockSpans(ctx context.Context, a osc.Ask, held extent.Extent) error {
	if !p.v.f.locked.Load() {
		return nil
	}
	stripes, _ := p.split()
	if a.Mode == ldlm.PW && !a.Paged {
		for i := range stripes {
			if err := stripes[i].awaitKilled(ctx); err != nil {
				return err
			}
		}
	}
	n := 0
	for n < len(p.list) && p.list[n].object.tryLock(p.list[n].ask(a).Mode, &p.list[n]) {
		n++
	}
	if n == len(p.list) {
		return nil
	}
	if !held.Empty() {
		f := p.v.f
		f.set.kernel.Hold(f.fid, held)
		defer f.set.kernel.Free(f.fid, held)
		a.Held = true
	}
	if len(stripes)-n >= fetchFrom && countMissing(a, stripes[n:]) >= fetchFrom {
		p.unlock()
		fetch(ctx, a, stripes)
		n = 0
	}
	for ; n < len(p.list); n++ {
		if err := p.list[n].object.lock(ctx, p.list[n].ask(a), &p.list[n]); err != nil {
			p.unlock()
			return err
		}
	}
	return nil
}

// countMissing counts the spans whose locks are not held. It leaves none pinned.
func countMissing(a osc.Ask, spans []span) (missing int) {
	for i := range spans {
		sp := &spans[i]
		if !sp.object.tryLock(sp.ask(a).Mode, sp) {
			missing++
		}
		sp.pin.Unlock()
	}
	return missing
}

// fetch asks for the locks in parallel and keeps none pinned. What fails, fails again when it is asked for one by one.
func fetch(ctx context.Context, a osc.Ask, spans []span) {
	_ = fanOut(spans, func(sp *span) error {
		defer sp.pin.Unlock()
		return sp.object.lock(ctx, sp.ask(a), sp)
	})
}

// pinOne pins a lock for a call on one chunk.
func (f *File) pinOne(ctx context.Context, o *osc.Object, a osc.Ask, p *osc.Pin, held extent.Extent) error {
	if o.TryLock(a.Mode, a.Extent, p) {
		return nil
	}
	if !held.Empty() {
		f.set.kernel.Hold(f.fid, held)
		defer f.set.kernel.Free(f.fid, held)
		a.Held = true
	}
	return o.Lock(ctx, a, p)
}

// askRead and askWrite are what reads and writes ask for.
func askRead(h *How) osc.Ask {
	if h.Sole {
		// A lock that has grown loses all its pages with the first recall. While nobody else wants the file it serves a truncate too.
		return osc.Ask{Mode: ldlm.PW, Paged: true, ExactAfterFirst: true}
	}
	return osc.Ask{Mode: ldlm.PR, Paged: h.Paged}
}

var askWrite = osc.Ask{Mode: ldlm.PW}
