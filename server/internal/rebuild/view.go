package rebuild

import (
	"cmp"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/rules/space"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
)

// ostState is what plans need to know of an OST. The zero value is one that the MDT does not know.
type ostState struct {
	osp.Location
	deactivated bool // by an administrator
	// up says that it replies. ready says that it serves the mover too. away says that it is down, and had the time to
	// connect.
	up, ready, away, overdue bool
	// longAway says that it has been away for longer than replacementPatience.
	longAway bool
	// expected says that it is connecting or in recovery.
	expected bool
	// open says that it is active and not full.
	open, full bool
	// tight says that it has no room for new copies beside its headroom.
	tight bool
	room  space.Level
	// started is when its process started, and calm the later of that and its last eviction of a writer; both on the
	// MDT's clock.
	started, calm time.Time
}

// view is never changed once it is made.
type view struct {
	osts  map[layout.OSTIndex]ostState
	pools map[string][]layout.OSTIndex
}

// equal reports whether two views agree in their pools, and in the part of each OST's state that key picks.
func (v *view) equal(w *view, key func(ostState) ostState) bool {
	return maps.EqualFunc(v.osts, w.osts, func(a, b ostState) bool { return key(a) == key(b) }) &&
		maps.EqualFunc(v.pools, w.pools, slices.Equal)
}

// stripe is one stripe of a file, mirrored or not, or one shard of a coded component (shardsOf).
type stripe struct {
	component *layout.Component
	index     layout.StripeIndex
	mirrors   []layout.Mirror
	copies    []layout.Copy
}

// stripesOf iterates over the stripes that have objects and are not coded. Each is valid until the next, and the caller
// may change the layout's copies in between.
func stripesOf(l *layout.Layout) iter.Seq[stripe] {
	return func(yield func(stripe) bool) {
		for i := range l.Components {
			c := &l.Components[i]
			if c.Coded() {
				continue
			}
			for k, primary := range c.Stripes {
				s := stripe{component: c, index: layout.StripeIndex(k), mirrors: c.Mirrors}
				s.copies = c.CopiesOf(s.index)
				if len(c.Mirrors) == 0 {
					s.mirrors = layout.NewMirrors(1)
					s.copies = []layout.Copy{{Stripe: primary, Index: s.index, Mirror: 1}}
				}
				if !yield(s) {
					return
				}
			}
		}
	}
}

// writableObjects iterates over the objects of the components that are not coded.
func writableObjects(l *layout.Layout) iter.Seq[layout.Copy] {
	return func(yield func(layout.Copy) bool) {
		for i := range l.Components {
			for o := range l.Components[i].Objects {
				if !l.Components[i].Coded() && !yield(o) {
					return
				}
			}
		}
	}
}

func (s stripe) primary() layout.Stripe {
	if s.component.IsParity(s.index) {
		return s.copies[0].Stripe
	}
	return s.component.Stripes[s.index]
}

func (s stripe) filter(keep func(layout.Copy) bool) (list []layout.Copy) {
	for _, c := range s.copies {
		if keep(c) {
			list = append(list, c)
		}
	}
	return list
}

func (s stripe) ofMirror(id uint16) []layout.Copy {
	return s.filter(func(c layout.Copy) bool { return c.Mirror == id })
}

// bytes estimates the data in one of the stripe's objects, from the file's last reported size.
func (s stripe) bytes(file *heal.File) uint64 {
	if s.component.Coded() {
		return s.component.BlocksAt(s.index) * 512
	}
	return min(s.component.ObjectExtent(s.index, extent.Extent{End: file.Size}).Len(), file.Blocks*512)
}

func inSync(c layout.Copy) bool { return c.State == layout.InSync }

// sources are the copies that the mover can read, the primary first.
func (v *view) sources(s stripe) []layout.Copy {
	list := s.filter(func(c layout.Copy) bool { return inSync(c) && v.osts[c.OST].ready })
	if i := slices.IndexFunc(list, func(c layout.Copy) bool { return c.Stripe == s.primary() }); i > 0 {
		list[0], list[i] = list[i], list[0]
	}
	return list
}

// sharesDomain reports whether an OST is in the failure domain of one of the copies that rival picks. Those on overdue
// OSTs do not count.
func (v *view) sharesDomain(s stripe, ost layout.OSTIndex, rival func(layout.Copy) bool) bool {
	return slices.ContainsFunc(s.copies, func(c layout.Copy) bool {
		return rival(c) && !v.osts[c.OST].overdue && v.osts[c.OST].Domain == v.osts[ost].Domain
	})
}

// crowded reports whether c should leave its failure domain to another mirror's copy.
func (v *view) crowded(s stripe, c layout.Copy) bool {
	return v.sharesDomain(s, c.OST, func(o layout.Copy) bool {
		return o.Mirror != c.Mirror && inSync(o) && (o.Mirror < c.Mirror || !inSync(c))
	})
}

// takes reports whether an OST can have a new copy for a mirror of the stripe.
func (v *view) takes(s stripe, m layout.Mirror, ost layout.OSTIndex) bool {
	return v.osts[ost].open && !v.osts[ost].tight && v.suits(s, m, ost)
}

// suits is takes for an OST that may be closed or full.
func (v *view) suits(s stripe, m layout.Mirror, ost layout.OSTIndex) bool {
	pool := v.pools[cmp.Or(m.Pool, s.component.Pool)]
	return v.osts[ost].ready && (len(pool) == 0 || slices.Contains(pool, ost)) &&
		!slices.ContainsFunc(s.copies, func(c layout.Copy) bool { return c.OST == ost }) &&
		!v.sharesDomain(s, ost, func(c layout.Copy) bool { return c.Mirror != m.ID })
}

// places lists the OSTs that takes accepts, in order.
func (v *view) places(s stripe, m layout.Mirror) (list []layout.OSTIndex) {
	if s.component.Coded() {
		return v.replacementPlaces(s)
	}
	for ost := range v.osts {
		if v.takes(s, m, ost) {
			list = append(list, ost)
		}
	}
	slices.Sort(list)
	return list
}

// expectsOST reports whether what is impossible now may be possible soon.
func (v *view) expectsOST() bool {
	for _, o := range v.osts {
		if o.expected {
			return true
		}
	}
	return false
}

func (s stripe) uses(ost layout.OSTIndex) bool {
	return slices.ContainsFunc(s.copies, func(c layout.Copy) bool { return c.OST == ost })
}

// obstacle says why a stripe that needs a new copy has no transfer.
func (v *view) obstacle(s stripe) error {
	if s.component.Coded() && v.isReadable(s.component) {
		return errNoPlace
	}
	if len(v.sources(s)) == 0 {
		return errors.New("each OST with a copy in sync is down, in recovery, or too old for mirrors")
	}
	return errNoPlace
}
