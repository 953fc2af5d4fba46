package osp

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
)

// degradedEvery is the least time between two events about files that start degraded.
const degradedEvery = 10 * time.Minute

// tryMirrored is try for a component with mirrors. It chooses the primaries as for one copy, and then each stripe's other copies. A stripe goes
// without those for which no failure domain is left.
func (s *Set) tryMirrored(a *Allocation, c *layout.Component) error {
	from, copiesFrom := len(a.stripes), len(a.copies)
	first := max(slices.IndexFunc(c.Mirrors, func(m layout.Mirror) bool { return s.serves(cmp.Or(m.Pool, c.Pool)) }), 0)
	primaries := *c
	primaries.Pool = cmp.Or(c.Mirrors[first].Pool, c.Pool)
	if first > 0 || asked(c, s.lost) { // Mirrors are there so that nobody waits for one OST.
		primaries.StripeCount = cmp.Or(uint32(len(c.Wanted)), c.StripeCount)
		primaries.Wanted = nil
		primaries.StripeOffset = layout.OffsetAny
	}
	s.noteNeeded(a, c, first)
	if err := s.tryStripes(a, &primaries); err != nil {
		return err
	}
	if c.Mirrors[first].Pool != "" {
		a.pool = c.Pool
	}
	for i, st := range a.stripes[from:] {
		a.copies = append(a.copies, layout.Copy{Stripe: st, Index: layout.StripeIndex(i), Mirror: c.Mirrors[first].ID})
	}
	for k := first + 1; k < len(c.Mirrors); k++ {
		s.noteNeeded(a, c, k)
		a.sites.survey(s.poolFor(cmp.Or(c.Mirrors[k].Pool, c.Pool), true))
		if err := s.placeMirror(a, c.Mirrors[k].ID, copiesFrom); err != nil {
			a.giveBack(from)
			a.copies = a.copies[:copiesFrom]
			return err
		}
	}
	if len(a.copies)-copiesFrom < a.width*len(c.Mirrors) {
		s.noteDegraded()
	}
	return nil
}

// placeMirror gives each stripe of the component whose copies begin at a.copies[from] one more, on a.sites.
func (s *Set) placeMirror(a *Allocation, id uint16, from int) error {
	v, placed := &a.sites, a.copies[from:]
	for i := range v.list {
		x := &v.list[i]
		x.needed = slices.Contains(a.needed, x.domain)
		for _, c := range placed {
			if c.OST == x.Index {
				x.objects++
			}
		}
	}
	for _, primary := range placed[:a.width] {
		v.bar(s.find(primary.OST).domain(), 1)
	}
	for _, primary := range placed[:a.width] {
		o := s.find(primary.OST)
		v.bar(o.domain(), -1)
		if !o.mirrors.Load() { // Nobody could compare another copy with this one.
			continue
		}
		a.chosen = a.chosen[:0]
		for _, c := range placed {
			if c.Index == primary.Index {
				a.chosen = append(a.chosen, c.OST)
			}
		}
		switch err := s.takeCopy(a, &CopyWish{Apart: a.chosen}); {
		case err == nil:
			a.copies = append(a.copies, layout.Copy{Stripe: a.stripes[len(a.stripes)-1], Index: primary.Index, Mirror: id})
		case !errors.Is(err, ErrNoDomain):
			return err
		}
	}
	return nil
}

func (v *sites) bar(domain string, stripes int) {
	for i := range v.list {
		if v.list[i].domain == domain {
			v.list[i].barred += stripes
		}
	}
}

func (o *OSP) usable() bool {
	return o.up.Load() && !o.full.Load() && !o.switchedOff() && o.reachable()
}

// serves reports whether a pool can take objects, or may be about to.
func (s *Set) serves(pool string) bool {
	return slices.ContainsFunc(s.poolFor(pool, true).ring.Load().osts, func(o *OSP) bool { return o.usable() || o.awaited() })
}

func (s *Set) lost(index layout.OSTIndex) bool {
	o := s.find(index)
	return o != nil && !(o.up.Load() && o.reachable()) && !o.awaited()
}

// noteNeeded sets a.needed to the failure domains that are the only one of a mirror after number k.
func (s *Set) noteNeeded(a *Allocation, c *layout.Component, k int) {
	a.needed = a.needed[:0]
	for _, m := range c.Mirrors[k+1:] {
		if m.Pool == c.Mirrors[k].Pool {
			continue
		}
		osts := s.poolFor(cmp.Or(m.Pool, c.Pool), true).ring.Load().osts
		if len(osts) > 0 && !slices.ContainsFunc(osts, func(o *OSP) bool { return o.domain() != osts[0].domain() }) {
			a.needed = append(a.needed, osts[0].domain())
		}
	}
}

// spareForCopies takes those OSTs out of a.cands on which a primary would cost its stripe a copy, unless no other one is usable.
func (a *Allocation) spareForCopies(osts []*OSP) {
	suits := func(o *OSP) bool { return (o.mirrors.Load() || o.awaited()) && !slices.Contains(a.needed, o.domain()) }
	if !slices.ContainsFunc(osts, func(o *OSP) bool { return suits(o) && o.usable() }) {
		return
	}
	for i, o := range osts {
		if !suits(o) {
			a.cands[i].Deactivated = true
			a.cands[i].Leaving = true
		}
	}
}

func (s *Set) noteDegraded() {
	last, now := s.degradedAt.Load(), time.Now().UnixNano()
	if time.Duration(now-last) < degradedEvery || !s.degradedAt.CompareAndSwap(last, now) {
		return
	}
	const (
		title = "gives new files fewer copies than they ask for"
		cause = "too few failure domains have an OST that is up and has room: start or add an OSS, or check --failure-domain"
	)
	s.o.Log.Warn(s.o.Name+" "+title, "cause", cause)
	s.o.Stats.Note(stats.Event{Kind: stats.EventLimit, Trouble: 1, Subject: s.o.Name, Title: title, Cause: cause})
}
