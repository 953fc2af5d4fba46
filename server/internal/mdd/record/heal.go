package record

import (
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
)

// An entry of the heal queue has a FID as its key, and one of these bytes as its value.
const (
	// HealLayout: the file's layout satisfies NeedsHealing.
	HealLayout = 1
	// HealCompare: a comparison of the file's copies was requested. The entry stays until that is done.
	HealCompare = 2
	// HealRestored: the file is unsettled, and its layout is that of a backup. The entry stays until its newest copies are found.
	HealRestored = 3
)

// NeedsHealing reports whether a file with layout l belongs in the heal queue: it is unsettled or degraded, has a copy that is not in sync, or
// is being moved or coded.
func NeedsHealing(l *layout.Layout) bool {
	for i := range l.Components {
		c := &l.Components[i]
		if len(c.Copies) == 0 {
			continue
		}
		if c.Seal != nil && (!c.Coded() || slices.ContainsFunc(c.Seal.Objects, func(o layout.Copy) bool { return o.State != layout.InSync })) {
			return true
		}
		if c.Coded() && !l.Unsettled {
			continue
		}
		if l.Unsettled || len(c.Mirrors) == 1 || len(c.Copies) != len(c.Mirrors)*len(c.Stripes) ||
			slices.ContainsFunc(c.Copies, func(o layout.Copy) bool { return o.State != layout.InSync }) {
			return true
		}
	}
	return l.Degraded()
}

// DecodeHealEntry reads a record of the heal queue.
func DecodeHealEntry(k, v []byte) (f fid.FID, entry byte, err error) {
	if f, err = ParseInodeKey(k); err != nil {
		return f, 0, err
	}
	if len(v) != 1 || v[0] < HealLayout || v[0] > HealRestored {
		return f, 0, fmt.Errorf("%w: the heal queue's entry of %v", ErrFormat, f)
	}
	return f, v[0], nil
}
