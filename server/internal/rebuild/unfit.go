package rebuild

import (
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/layout"
)

// unfitCopies are the copies in a backup's layout whose mtimes say nothing about the file's data.
type unfitCopies struct {
	// foreign objects have gone to another file since, as by lfs mirror split.
	foreign []layout.Stripe
	// unfinished has the objects whose resync the loss of the MDT has interrupted, with the mtime that they got from
	// its source.
	unfinished map[layout.Stripe]time.Time
}

func (u unfitCopies) has(object layout.Stripe) bool {
	_, unfinished := u.unfinished[object]
	return unfinished || slices.Contains(u.foreign, object)
}

// exclude makes a stripe's unfinished copies stale, and drops its foreign ones. mtimes has the other copies that could
// be asked, and gen is the layout's. If all copies are foreign, the file has swapped its layout, and strake check
// reports that.
func (u unfitCopies) exclude(s stripe, mtimes map[layout.Stripe]time.Time, gen uint32) error {
	fit := s.filter(func(c layout.Copy) bool { return !u.has(c.Stripe) })
	if len(fit) == 0 || len(fit) == len(s.copies) {
		return nil
	}
	source, ok := u.source(s, fit, mtimes)
	if !ok {
		return fmt.Errorf("the copy that was current when the MDT was lost is out of reach, and %w", errDamaged)
	}
	for i := range s.copies {
		switch c := &s.copies[i]; {
		case u.has(c.Stripe) && inSync(*c):
			c.State = layout.Stale
		case c.Stripe == source && !inSync(*c):
			c.State = layout.InSync
			c.Since = gen
		}
	}
	if u.has(s.primary()) {
		s.component.Stripes[s.index] = source
	}
	s.component.Copies = slices.DeleteFunc(s.component.Copies, func(c layout.Copy) bool {
		return c.Index == s.index && slices.Contains(u.foreign, c.Stripe)
	})
	return nil
}

// source returns a fit copy to go on with. A split and a resync both need a copy in sync, so if the backup has no such
// copy, the newest stale one has been resynced since.
func (u unfitCopies) source(s stripe, fit []layout.Copy, mtimes map[layout.Stripe]time.Time) (_ layout.Stripe, ok bool) {
	if i := slices.IndexFunc(fit, inSync); i >= 0 {
		return fit[i].Stripe, true
	}
	newest := slices.MaxFunc(fit, func(a, b layout.Copy) int { return mtimes[a.Stripe].Compare(mtimes[b.Stripe]) }).Stripe
	unknown := func(c layout.Copy) bool { return mtimes[c.Stripe].IsZero() }
	hadNewerSource := func(c layout.Copy) bool { return u.unfinished[c.Stripe].After(mtimes[newest]) }
	return newest, !slices.ContainsFunc(fit, unknown) && !slices.ContainsFunc(s.copies, hadNewerSource)
}
