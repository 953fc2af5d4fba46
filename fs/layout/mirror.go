package layout

import (
	"slices"

	"github.com/strakefs/strake/fs/status"
)

const (
	// MaxMirrors is the most copies that a component can ask for.
	MaxMirrors = 3
	// MaxCopies bounds the objects of one stripe: one for each mirror, and one that is about to replace another.
	MaxCopies = MaxMirrors + 1
)

// Mirror asks for one copy of each of a component's stripes.
type Mirror struct {
	// ID counts from 1, and names the same mirror in all components of a file.
	ID uint16
	// Flags are among FlagsOfUsers.
	Flags Flags
	// Pool is where its copies go; empty for the component's pool.
	Pool string
}

// CopyState says whether a copy is read and written.
type CopyState uint8

// The states of a copy. It passes through them in this order, and a Syncing one can fail again.
const (
	// InSync copies are read and written.
	InSync CopyState = iota
	// Failed copies may have missed a write. They are still locked and written, because other clients may read them under an older layout.
	Failed
	// Stale copies are neither read nor written.
	Stale
	// Syncing copies are written, but not read, while the mover brings them up to date.
	Syncing
)

// String is the state as tools print it.
func (s CopyState) String() string { return [...]string{"sync", "failed", "stale", "syncing"}[s] }

// Copy is one object of a stripe of a mirrored component. All copies of a stripe have the same offsets.
type Copy struct {
	Stripe
	Index StripeIndex
	// Mirror is the ID of its mirror. Two copies of a stripe share one while the first is being replaced.
	Mirror uint16
	State  CopyState
	// Since is the layout generation from which an InSync copy has taken every write from the writer itself; 0 if it always has.
	Since uint32
}

// NewMirrors returns n mirrors without pools or flags.
func NewMirrors(n int) []Mirror {
	list := make([]Mirror, n)
	for i := range list {
		list[i].ID = uint16(i + 1)
	}
	return list
}

// Mirrored reports whether any component has mirrors, so that only clients with wire.FeatureMirror can decode the layout.
func (l *Layout) Mirrored() bool {
	for i := range l.Components {
		if len(l.Components[i].Mirrors) > 0 {
			return true
		}
	}
	return false
}

// HasCopies reports whether any component with mirrors has its objects.
func (l *Layout) HasCopies() bool {
	for i := range l.Components {
		if len(l.Components[i].Copies) > 0 {
			return true
		}
	}
	return false
}

// Objects iterates over all of the component's objects, in whatever state. Those of a component without mirrors count as mirror 1.
// Those of its seal come last. They include parity, which holds no bytes of the file: see IsParity.
func (c *Component) Objects(yield func(Copy) bool) {
	for _, o := range c.Copies {
		if !yield(o) {
			return
		}
	}
	for i := 0; len(c.Copies) == 0 && i < len(c.Stripes); i++ {
		if !yield(Copy{Stripe: c.Stripes[i], Index: StripeIndex(i), Mirror: 1}) {
			return
		}
	}
	for i := 0; c.Seal != nil && i < len(c.Seal.Objects); i++ {
		if !yield(c.Seal.Objects[i]) {
			return
		}
	}
}

// Objects iterates over the Objects of all components.
func (l *Layout) Objects(yield func(Copy) bool) {
	for i := range l.Components {
		for o := range l.Components[i].Objects {
			if !yield(o) {
				return
			}
		}
	}
}

// CopiesOf returns the part of c.Copies that belongs to a stripe.
func (c *Component) CopiesOf(s StripeIndex) []Copy { return copiesAt(c.Copies, s) }

func copiesAt(sorted []Copy, s StripeIndex) []Copy {
	from, _ := slices.BinarySearchFunc(sorted, s, func(o Copy, s StripeIndex) int { return int(o.Index) - int(s) })
	to := from
	for to < len(sorted) && sorted[to].Index == s {
		to++
	}
	return sorted[from:to:to]
}

// FindCopy returns an object's entry among the Copies of a component or the Objects of its seal, or nil twice.
func (l *Layout) FindCopy(object Stripe) (*Component, *Copy) {
	for i := range l.Components {
		c := &l.Components[i]
		if k := slices.IndexFunc(c.Copies, func(o Copy) bool { return o.Stripe == object }); k >= 0 {
			return c, &c.Copies[k]
		}
		for k := 0; c.Seal != nil && k < len(c.Seal.Objects); k++ {
			if o := &c.Seal.Objects[k]; o.Stripe == object {
				return c, o
			}
		}
	}
	return nil, nil
}

// Covers reports whether stripe s has a copy besides object that has been in sync since generation gen. Only such a copy is sure to have what
// a client wrote under gen and could not deliver to object: a younger one may have been filled from object.
func (c *Component) Covers(s StripeIndex, object Stripe, gen uint32) bool {
	return slices.ContainsFunc(c.CopiesOf(s), func(o Copy) bool { return o.Stripe != object && o.State == InSync && o.Since <= gen })
}

// Fail marks a copy as Failed, in a new generation, for a client whose oldest undelivered write to it is of generation gen. It reports whether
// the layout has changed. An InSync copy stays if no other one Covers it, or if the file is settled and so has no writes to miss.
func (l *Layout) Fail(object Stripe, gen uint32) bool {
	c, o := l.FindCopy(object)
	if o != nil && c.Seal != nil && !slices.Contains(c.Copies, *o) { // No client writes the objects of a seal.
		return false
	}
	if o == nil || o.State == Failed || o.State == Stale {
		return false
	}
	mustStayInSync := o.State == InSync && (!l.Unsettled || !c.Covers(o.Index, object, gen))
	if mustStayInSync {
		return false
	}
	o.State = Failed
	c.Arrange()
	l.Change()
	return true
}

// Arrange restores the invariants after a change of c.Copies: it sorts them, and replaces each primary that is gone or not in sync.
func (c *Component) Arrange() {
	slices.SortFunc(c.Copies, compareCopies)
	if c.Seal != nil {
		slices.SortFunc(c.Seal.Objects, compareCopies)
	}
	for s := range c.Stripes {
		copies := c.CopiesOf(StripeIndex(s))
		if k := slices.IndexFunc(copies, func(o Copy) bool { return o.State == InSync }); k >= 0 && !inSync(copies, c.Stripes[s]) {
			c.Stripes[s] = copies[k].Stripe
		}
	}
	if len(c.Stripes) > 0 {
		c.StripeOffset = int32(c.Stripes[0].OST)
	}
}

// compareCopies is the order in which copies are locked. It does not depend on the layout's generation.
func compareCopies(a, b Copy) int {
	if a.Index != b.Index {
		return int(a.Index) - int(b.Index)
	}
	return int(a.OST) - int(b.OST)
}

func inSync(copies []Copy, object Stripe) bool {
	return slices.ContainsFunc(copies, func(o Copy) bool { return o.Stripe == object && o.State == InSync })
}

// Expand makes the objects of a component without mirrors its first mirror, so that copies can be added.
func (c *Component) Expand() {
	if len(c.Mirrors) == 0 && c.Pattern != OnMDT {
		c.Copies = slices.Collect(c.Objects)
		c.Mirrors = NewMirrors(1)
	}
}

// Simplify undoes Expand for each component of a file that has one mirror and no second copy of any stripe.
func (l *Layout) Simplify() {
	for i := range l.Components {
		if c := &l.Components[i]; len(c.Mirrors) == 1 && len(c.Copies) == len(c.Stripes) {
			if pool := c.Mirrors[0].Pool; pool == PoolNone {
				c.Pool = ""
			} else if pool != "" {
				c.Pool = pool
			}
			c.Mirrors = c.Mirrors[:0]
			c.Copies = c.Copies[:0]
		}
	}
	l.Unsettled = l.Unsettled && l.HasCopies()
}

// Degraded reports whether a stripe has fewer copies in sync than its component has mirrors, or a coded component has lost an object.
func (l *Layout) Degraded() bool {
	for i := range l.Components {
		c := &l.Components[i]
		if c.Coded() {
			if c.lacksShard() {
				return true
			}
			continue
		}
		for s := range c.Stripes {
			missing := len(c.Mirrors)
			for _, o := range c.CopiesOf(StripeIndex(s)) {
				if o.State == InSync {
					missing--
				}
			}
			if missing > 0 {
				return true
			}
		}
	}
	return false
}

// MirrorByID returns one of the component's mirrors, nil if it has none with that ID.
func (c *Component) MirrorByID(id uint16) *Mirror {
	if i := slices.IndexFunc(c.Mirrors, func(m Mirror) bool { return m.ID == id }); i >= 0 {
		return &c.Mirrors[i]
	}
	return nil
}

// checkMirrors refuses mirrors and copies that break an invariant or a bound.
func (c *Component) checkMirrors() error {
	switch {
	case len(c.Mirrors)+len(c.Copies) == 0:
		return nil
	case c.Pattern == OnMDT:
		return status.Errorf(status.Invalid, "layout: a component on the MDT has no mirrors: the MDT's replicas protect it")
	case len(c.Mirrors) > MaxMirrors:
		return status.Errorf(status.Invalid, "layout: %d mirrors, at most %d", len(c.Mirrors), MaxMirrors)
	}
	for i, m := range c.Mirrors {
		outOfOrder := i > 0 && m.ID <= c.Mirrors[i-1].ID
		if m.ID == 0 || outOfOrder || m.Flags&^FlagsOfUsers != 0 || len(m.Pool) > MaxPoolName {
			return status.Errorf(status.Invalid, "layout: mirror %d has the id %d, flags %#x and pool %q", i, m.ID, uint32(m.Flags), m.Pool)
		}
	}
	for i, o := range c.Copies {
		outOfOrder := i > 0 && compareCopies(c.Copies[i-1], o) >= 0
		if int(o.Index) >= len(c.Stripes) || o.State > Syncing || c.MirrorByID(o.Mirror) == nil || outOfOrder {
			return status.Errorf(status.Invalid, "layout: the copy of stripe %d on OST %d is out of order, or has no stripe, state or mirror", o.Index, o.OST)
		}
	}
	for s, primary := range c.Stripes {
		if copies := c.CopiesOf(StripeIndex(s)); len(copies) > MaxCopies || !inSync(copies, primary) {
			return status.Errorf(status.Invalid, "layout: stripe %d has %d copies; it needs a primary that is in sync, and at most %d",
				s, len(copies), MaxCopies)
		}
	}
	return nil
}
