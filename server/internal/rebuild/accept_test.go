package rebuild

import (
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/layout"
)

func TestOnlyTheNewestOutdatedCopyStays(t *testing.T) {
	outdated := func(sec int64) agedCopy { return agedCopy{outdated: true, mtime: attr.Time{Sec: sec}} }
	current := agedCopy{mtime: attr.Time{Sec: 1}}
	empty := agedCopy{outdated: true, missing: true, mtime: attr.Time{Sec: 9}}
	for name, c := range map[string]struct {
		copies []agedCopy
		older  []layout.OSTIndex
	}{
		"the newer one wins":              {[]agedCopy{outdated(2), outdated(3), outdated(1)}, []layout.OSTIndex{0, 2}},
		"of two of one age, one stays":    {[]agedCopy{outdated(2), outdated(2)}, []layout.OSTIndex{1}},
		"a current copy needs no clock":   {[]agedCopy{outdated(5), current, outdated(6)}, []layout.OSTIndex{0, 2}},
		"current copies all stay":         {[]agedCopy{current, outdated(5), current}, []layout.OSTIndex{1}},
		"a copy without data never wins":  {[]agedCopy{empty, outdated(1), {missing: true}}, []layout.OSTIndex{0}},
		"without data no copy is dropped": {[]agedCopy{empty, empty}, nil},
		"a copy on a lost OST loses":      {[]agedCopy{{lost: true}, outdated(1)}, []layout.OSTIndex{0}},
	} {
		for i := range c.copies {
			c.copies[i].OST = layout.OSTIndex(i)
		}
		var older []layout.OSTIndex
		for _, loser := range losingCopies(c.copies) {
			older = append(older, loser.OST)
		}
		if !slices.Equal(older, c.older) {
			t.Errorf("%s: the copies on OSTs %v lose, want %v", name, older, c.older)
		}
	}
}
