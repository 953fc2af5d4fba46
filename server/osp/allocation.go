package osp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/store"
)

// Pool is what a metadata target wants of its OSTs. Set implements it.
type Pool interface {
	// Allocate chooses OSTs for a new file by its template and reserves one object on each: for the first component,
	// unless its bytes stay on the MDT; an empty template is layout.Plain of one stripe. It takes fewer stripes where fewer OSTs are usable. It waits when objects are
	// not ready or OSTs are absent, until ctx ends or the wait limit has passed. Call it before any lock. own is for errors. Errors: kind
	// NoSpace or NoOST with the reason, Invalid for OSTs that do not exist, ctx's.
	// Every Allocation ends with Release. tmpl must not change before.
	Allocate(ctx context.Context, tmpl *layout.Layout, own fid.FID) (*Allocation, error)
	// Instantiate is Allocate for components of a file that is there: those of l at places, which have no objects yet.
	Instantiate(ctx context.Context, l *layout.Layout, places layout.Places, own fid.FID) (*Allocation, error)
	// HasRoom reports whether the OSTs of a component can take more bytes of it, as far as is known. It waits for nothing.
	HasRoom(c *layout.Component, more uint64) bool
	// CheckPools refuses a template that names a pool which does not exist or has no OSTs; kind Invalid. Allocate takes any OST then.
	CheckPools(tmpl *layout.Layout) error
	// Destroy puts into tx what makes the objects of l go once tx is on disk. l may be empty.
	Destroy(tx *store.Tx, e *env.Env, l *layout.Layout)
	// Version asks the OSTs for the data version of a file with layout l, the sum of its objects' versions; all at once, until ctx ends.
	Version(ctx context.Context, l *layout.Layout) (uint64, error)
	// Chown puts into tx what gives the objects of l another owner, and to another file, once tx is on disk; all three ids are meant.
	Chown(tx *store.Tx, e *env.Env, l *layout.Layout, o Owner)
}

// Allocation is the objects reserved for components of one file. It belongs to one goroutine and comes from a pool.
type Allocation struct {
	set     *Set
	tmpl    *layout.Layout
	parts   []part
	stripes []layout.Stripe // of all parts, one after the other
	filled  bool
	// chosen and cands are those of the last attempt.
	chosen []layout.OSTIndex
	cands  []Candidate
	pool   string // what the component at hand records
	// patient says that absent OSTs are waited for; narrow, that the component at hand has waited long enough for its full stripe count.
	patient, narrow bool

	// copies describes the objects of mirrored parts. The component at hand has width stripes, and keeps off the failure domains in needed.
	copies []layout.Copy
	width  int
	needed []string
	sites  sites
}

// part is what one component gets: the stripes from the part before up to end, and the name of the pool that they are from.
type part struct {
	place, end int
	pool       string
	// The first width of them are the primaries. Its copies end at copiesEnd.
	width, copiesEnd int
}

// Stripes are the objects reserved, in stripe order, of one component after the other; empty for a file whose bytes stay on the MDT. The other
// copies of a mirrored component follow its primaries.
func (a *Allocation) Stripes() []layout.Stripe { return a.stripes }

// Fill makes l the file's layout: the template with the objects in place, sharing no memory with it and reusing l's
// slices. It adds the last used ids to tx, with memory of e. After it Release keeps the objects used.
func (a *Allocation) Fill(l *layout.Layout, tx *store.Tx, e *env.Env) {
	l.Gen, l.Unsettled = a.tmpl.Gen, a.tmpl.Unsettled || len(a.copies) > 0
	l.ColdSince = a.tmpl.ColdSince
	comps := l.Components[:cap(l.Components)]
	for len(comps) < max(len(a.tmpl.Components), 1) {
		comps = append(comps, layout.Component{})
	}
	l.Components = comps[:max(len(a.tmpl.Components), 1)]
	if a.tmpl.IsZero() {
		copyComponent(&l.Components[0], &a.set.plain.Components[0])
	}
	for i := range a.tmpl.Components {
		copyComponent(&l.Components[i], &a.tmpl.Components[i])
	}
	from, copiesFrom := 0, 0
	for _, p := range a.parts {
		c := &l.Components[p.place]
		c.Stripes = append(c.Stripes[:0], a.stripes[from:][:p.width]...)
		if c.Copies = append(c.Copies[:0], a.copies[copiesFrom:p.copiesEnd]...); len(c.Copies) > 0 {
			c.Arrange()
		}
		c.StripeCount, c.StripeOffset = uint32(len(c.Stripes)), int32(c.Stripes[0].OST)
		c.Flags |= layout.FlagInit
		c.Pool = p.pool
		c.Wanted = c.Wanted[:0]
		from, copiesFrom = p.end, p.copiesEnd
	}
	for _, s := range a.stripes {
		addUsed(tx, e, a.set.o.Tables.LastUsed, s)
	}
	a.filled = true
}

func copyComponent(dst, src *layout.Component) {
	wanted, stripes := append(dst.Wanted[:0], src.Wanted...), append(dst.Stripes[:0], src.Stripes...)
	mirrors, copies := append(dst.Mirrors[:0], src.Mirrors...), append(dst.Copies[:0], src.Copies...)
	*dst = *src
	dst.Wanted, dst.Stripes, dst.Mirrors, dst.Copies = wanted, stripes, mirrors, copies
	if dst.StripeSize == 0 {
		dst.StripeSize = layout.StripeSizeDefault
	}
}

// Release ends the allocation. Objects that Fill has not put into a layout go back. The Allocation must not be used
// after it; nil is allowed.
func (a *Allocation) Release() {
	if a == nil {
		return
	}
	if !a.filled && len(a.stripes) > 0 {
		a.giveBack(0)
		a.set.notify()
	}
	for _, s := range a.stripes {
		a.set.find(s.OST).reserved.Add(-1) // None is removed while it has such objects.
	}
	a.tmpl, a.parts, a.stripes, a.copies, a.filled = nil, a.parts[:0], a.stripes[:0], a.copies[:0], false
	a.set.allocations.Put(a)
}

// Cancel is Release for a transaction that Fill added to and that was not published: the objects go back in any case.
func (a *Allocation) Cancel() {
	if a != nil {
		a.filled = false
		a.Release()
	}
}

// giveBack gives back all stripes from number from on. It wakes no allocation: one whose attempt has failed would wake itself,
// and spin until the OST has made objects.
func (a *Allocation) giveBack(from int) {
	for _, s := range a.stripes[from:] {
		if o := a.set.find(s.OST); o != nil {
			o.putBack(s.Object.ID)
			o.reserved.Add(-1)
		}
	}
	a.stripes = a.stripes[:from]
}

func (s *Set) newAllocation() *Allocation {
	if a, ok := s.allocations.Get().(*Allocation); ok {
		return a
	}
	return &Allocation{set: s}
}

// Allocate implements Pool.
func (s *Set) Allocate(ctx context.Context, tmpl *layout.Layout, own fid.FID) (*Allocation, error) {
	return s.Instantiate(ctx, tmpl, 1, own)
}

// Instantiate implements Pool.
func (s *Set) Instantiate(ctx context.Context, l *layout.Layout, places layout.Places, own fid.FID) (*Allocation, error) {
	return s.instantiate(ctx, l, places, own, true)
}

// instantiate reserves objects for components. patient says whether it waits for OSTs that are absent.
func (s *Set) instantiate(ctx context.Context, l *layout.Layout, places layout.Places, own fid.FID, patient bool) (*Allocation, error) {
	a := s.newAllocation()
	a.tmpl, a.patient = l, patient
	comps := l.Components
	if l.IsZero() {
		comps = s.plain.Components
	}
	for i := range comps {
		if !places.Has(i) || comps[i].Pattern == layout.OnMDT {
			continue
		}
		if err := s.fill(ctx, a, &comps[i]); err != nil {
			a.Release()
			return nil, fmt.Errorf("osp: objects for %v: %w", own, err)
		}
		a.parts = append(a.parts, part{i, len(a.stripes), a.pool, a.width, len(a.copies)})
	}
	return a, nil
}

// hurryEvery is the time between two tries to reach an OST that a create waits for: by itself a connection that was lost
// for some seconds is tried as seldom as every few seconds.
const hurryEvery = 250 * time.Millisecond

// reconnecter is a Remote that can be told not to wait before it tries to connect again, as an rpc.Import.
type reconnecter interface {
	stater
	Reconnect()
}

// hurry has the OSTs tried again that do not answer, of those that c asks for by index and those that were just lost; all, if a's last attempt
// found none to use.
func (s *Set) hurry(a *Allocation, c *layout.Component) {
	some := slices.ContainsFunc(a.cands, func(o Candidate) bool { return o.usable() })
	for _, o := range s.list() {
		if o.up.Load() || o.switchedOff() || some && !o.returning() && !asked(c, func(i layout.OSTIndex) bool { return i == o.index }) {
			continue
		}
		if r, ok := o.remote.(reconnecter); ok && r.State() == rpc.StateDisconn {
			r.Reconnect()
		}
	}
}

// roomTime is how long an unlink may take to make room on a full OST: the MDT's commit, which is hastened, the destroy,
// and the OST's next word on its space.
const roomTime = 4 * time.Second

// returnTime is how long an OST that was lost counts as about to come back: a restart, or the way to its other address.
const returnTime = 20 * time.Second

func (o *OSP) returning() bool {
	return time.Since(time.Unix(0, o.left.Load())) < returnTime && !o.sick.Load() && !o.givenUp.Load()
}

// returning reports whether an OST that was lost a moment ago was missing at a's last attempt.
func (s *Set) returning(a *Allocation) bool {
	for i := range a.cands {
		if a.cands[i].Up || a.cands[i].Deactivated {
			continue
		}
		if o := s.find(a.cands[i].Index); o != nil && (o.returning() || o.up.Load()) { // The second: it is not marked down yet.
			return true
		}
	}
	return false
}

// freeing reports whether an OST that was full at a's last attempt is about to get room: something on it was unlinked a moment
// ago.
func (s *Set) freeing(a *Allocation) bool {
	for i := range a.cands {
		if !a.cands[i].Full {
			continue
		}
		if o := s.find(a.cands[i].Index); o != nil && time.Since(time.Unix(0, o.destroyed.Load())) < roomTime {
			return true
		}
	}
	return false
}

// asked reports whether fn holds for an OST that c asks for by index, and asks no further then.
func asked(c *layout.Component, fn func(layout.OSTIndex) bool) bool {
	return slices.ContainsFunc(c.Wanted, fn) || c.StripeOffset >= 0 && fn(layout.OSTIndex(c.StripeOffset))
}

// try makes one attempt without waiting. It does not allocate in steady state.
func (s *Set) try(a *Allocation, c *layout.Component) error {
	if len(c.Mirrors) > 0 {
		return s.tryMirrored(a, c)
	}
	return s.tryStripes(a, c)
}

// tryStripes takes one object for each stripe.
func (s *Set) tryStripes(a *Allocation, c *layout.Component) error {
	if err := s.choose(a, c); err != nil {
		if errors.Is(err, errNotReady) {
			s.require(a, c)
		}
		return err
	}
	from := len(a.stripes)
	a.width = len(a.chosen)
	for _, index := range a.chosen {
		id, ok := uint64(0), false
		if o := s.find(index); o != nil {
			id, ok = o.take()
		}
		if !ok {
			a.giveBack(from)
			s.require(a, c)
			return errNotReady
		}
		a.stripes = append(a.stripes, layout.Stripe{OST: index, Object: fid.ObjectID{Group: s.o.Group, ID: id}})
	}
	return nil
}

// require has the OSTs make as many objects as an overstriped component may want of one: that can be more than they make ahead.
func (s *Set) require(a *Allocation, c *layout.Component) {
	if c.Pattern&layout.Overstriped == 0 {
		return
	}
	usable := 0
	for i := range a.cands {
		if a.cands[i].usable() {
			usable++
		}
	}
	each := uint64(c.PerOST())
	switch {
	case len(c.Wanted) > 0:
		each = uint64(len(c.Wanted))
	case each == 0:
		each = uint64(c.StripeCount)/uint64(max(usable, 1)) + 1
	}
	for i := range a.cands {
		if o := s.find(a.cands[i].Index); o != nil && a.cands[i].usable() {
			o.require(each)
		}
	}
}

// HasRoom implements Pool.
func (s *Set) HasRoom(c *layout.Component, more uint64) bool {
	for st := range c.Objects {
		o := s.find(st.OST)
		if o == nil || !o.up.Load() || o.full.Load() || o.switchedOff() {
			return false
		}
		if f := o.space.Load(); f != nil && !f.Account().Fits(more/uint64(len(c.Stripes))) {
			return false
		}
	}
	return true
}

// Destroy implements Pool.
func (s *Set) Destroy(tx *store.Tx, e *env.Env, l *layout.Layout) {
	now := time.Now().UnixNano()
	s.owed.Add(1)
	each(l, func(st layout.Stripe) {
		addDestroy(tx, e, s.o.Tables.Destroy, st)
		if o := s.find(st.OST); o != nil {
			o.destroyed.Store(now)
		}
	})
}

// Chown implements Pool.
func (s *Set) Chown(tx *store.Tx, e *env.Env, l *layout.Layout, o Owner) {
	s.owed.Add(1)
	for c := range l.Objects {
		o.Stripe = uint32(c.Index)
		addSetattr(tx, e, s.o.Tables.Setattr, c.Stripe, o)
	}
}

func each(l *layout.Layout, fn func(layout.Stripe)) {
	for c := range l.Objects {
		fn(c.Stripe)
	}
}
