package rebuild

import (
	"errors"
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/layout"
)

// dated is an outdated copy from a snapshot with a baseline.
func dated(baseline uint64, mtime int64) agedCopy {
	return agedCopy{outdated: true, baseline: baseline, mtime: attr.Time{Sec: mtime}}
}

func TestCopiesOfUnknownOrderStayUntilOneIsPreferred(t *testing.T) {
	longer := dated(7, 2)
	longer.size = 1
	for name, copies := range map[string][]agedCopy{
		"one mtime, and a snapshot without a date": {dated(0, 2), dated(7, 2)},
		"only the sizes differ":                    {dated(7, 2), longer},
	} {
		copies[1].OST = 1
		if losers, err := losingCopies(copies); !errors.Is(err, errOrderUnknown) {
			t.Errorf("%s: %v lose, with error %v", name, losers, err)
		}
		copies[1].preferred = true
		if losers, err := losingCopies(copies); err != nil || !slices.Equal(losers, copies[:1]) {
			t.Errorf("%s: beside a preferred copy %v lose, with error %v", name, losers, err)
		}
	}
}

func TestOnlyTheNewestOutdatedCopyStays(t *testing.T) {
	outdated := func(sec int64) agedCopy { return dated(7, sec) }
	current := agedCopy{mtime: attr.Time{Sec: 1}}
	empty := agedCopy{outdated: true, missing: true, mtime: attr.Time{Sec: 9}}
	for name, c := range map[string]struct {
		copies []agedCopy
		older  []layout.OSTIndex
	}{
		"the newer one wins":                  {[]agedCopy{outdated(2), outdated(3), outdated(1)}, []layout.OSTIndex{0, 2}},
		"of one age, the preferred one stays": {[]agedCopy{outdated(2), {outdated: true, preferred: true, baseline: 7, mtime: attr.Time{Sec: 2}}}, []layout.OSTIndex{0}},
		"a clock was ahead":                   {[]agedCopy{dated(7, 9), dated(8, 9)}, []layout.OSTIndex{0}},
		"snapshots without a date":            {[]agedCopy{dated(0, 2), dated(0, 3)}, []layout.OSTIndex{0}},
		"a snapshot of a stale copy":          {[]agedCopy{dated(8, 2), dated(7, 3)}, []layout.OSTIndex{0}},
		"of two of one age, one stays":        {[]agedCopy{outdated(2), outdated(2)}, []layout.OSTIndex{1}},
		"a current copy needs no clock":       {[]agedCopy{outdated(5), current, outdated(6)}, []layout.OSTIndex{0, 2}},
		"current copies all stay":             {[]agedCopy{current, outdated(5), current}, []layout.OSTIndex{1}},
		"a copy without data never wins":      {[]agedCopy{empty, outdated(1), {missing: true}}, []layout.OSTIndex{0}},
		"without data no copy is dropped":     {[]agedCopy{empty, empty}, nil},
		"a copy on a lost OST loses":          {[]agedCopy{{lost: true}, outdated(1)}, []layout.OSTIndex{0}},
	} {
		for i := range c.copies {
			c.copies[i].OST = layout.OSTIndex(i)
		}
		var older []layout.OSTIndex
		losers, err := losingCopies(c.copies)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for _, loser := range losers {
			older = append(older, loser.OST)
		}
		if !slices.Equal(older, c.older) {
			t.Errorf("%s: the copies on OSTs %v lose, want %v", name, older, c.older)
		}
	}
}
