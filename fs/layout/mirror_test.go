package layout_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
)

// objectOf is the copy of a stripe in a mirror of mirrored.
func objectOf(stripe, mirror int) layout.Stripe {
	return layout.Stripe{OST: layout.OSTIndex(mirror), Object: fid.ObjectID{ID: uint64(stripe + 1)}}
}

// mirrored is an unsettled file of two stripes.
func mirrored(mirrors int) layout.Layout {
	l := layout.Plain(2, 1<<20)
	c := &l.Components[0]
	l.Gen, l.Unsettled, c.Mirrors = 5, true, layout.NewMirrors(mirrors)
	for s := range 2 {
		c.Stripes = append(c.Stripes, objectOf(s, 1))
		for m := 1; m <= mirrors; m++ {
			c.Copies = append(c.Copies, layout.Copy{Stripe: objectOf(s, m), Index: layout.StripeIndex(s), Mirror: uint16(m)})
		}
	}
	return l
}

func mirroredSamples() []layout.Layout {
	template, odd := layout.Default(), mirrored(3)
	template.InheritMirrors([]layout.Mirror{{ID: 1, Pool: "flash", Flags: layout.FlagPreferRead}, {ID: 7}})
	odd.Unsettled, odd.Components[0].Copies[1].State, odd.Components[0].Copies[2].Since = false, layout.Syncing, 4
	return []layout.Layout{mirrored(1), mirrored(2), template, odd}
}

func TestMirroredEncoding(t *testing.T) {
	var back layout.Layout // It is reused, as servers and clients do.
	for i, l := range mirroredSamples() {
		b := l.Append(nil)
		if err := back.Decode(b); err != nil || !bytes.Equal(back.Append(nil), b) || !slices.Equal(slices.Collect(back.Objects), slices.Collect(l.Objects)) {
			t.Errorf("sample %d: %+v, %v", i, back, err)
		}
		if !layout.IsMirrored(b) || layout.IsUnsettled(b) != l.Unsettled || layout.OnMDTOf(b) != l.OnMDT() {
			t.Errorf("sample %d: its first bytes say something else: %x", i, b)
		}
		if err := back.Decode(layout.PrimariesOf(b)); err != nil || back.Mirrored() || back.Unsettled || !slices.Equal(back.Components[0].Stripes, l.Components[0].Stripes) {
			t.Errorf("primaries of sample %d: %+v, %v", i, back, err)
		}
		for n := 1; n < len(b); n++ {
			if back.Decode(b[:n]) == nil {
				t.Errorf("sample %d decodes from %d of %d bytes", i, n, len(b))
			}
		}
	}
}

func TestBadMirrorsAreRefused(t *testing.T) {
	for name, spoil := range map[string]func(*layout.Component){
		"four mirrors":          func(c *layout.Component) { c.Mirrors = layout.NewMirrors(4) },
		"an id twice":           func(c *layout.Component) { c.Mirrors = append(c.Mirrors, c.Mirrors[1]) },
		"stale primary":         func(c *layout.Component) { c.Copies[0].State = layout.Stale },
		"two copies on one OST": func(c *layout.Component) { c.Copies[1].OST = 1 },
		"copy of no mirror":     func(c *layout.Component) { c.Copies[1].Mirror = 9 },
		"copy of no stripe":     func(c *layout.Component) { c.Copies[3].Index = 2 },
		"stripe without copies": func(c *layout.Component) { c.Copies = c.Copies[:2] },
	} {
		l := mirrored(2)
		if spoil(&l.Components[0]); new(layout.Layout).Decode(l.Append(nil)) == nil {
			t.Errorf("%s: it decodes", name)
		}
	}
}

func TestFail(t *testing.T) {
	for name, tc := range map[string]struct {
		other          layout.CopyState
		since          uint32
		settled, fails bool
	}{
		"covered":                          {fails: true},
		"last in sync":                     {other: layout.Syncing},
		"the other has failed":             {other: layout.Failed},
		"the other is younger":             {since: 5},
		"the other is as old as the write": {since: 4, fails: true},
		"settled":                          {settled: true},
	} {
		l := mirrored(2)
		c := &l.Components[0]
		l.Unsettled, c.Copies[1].State, c.Copies[1].Since = !tc.settled, tc.other, tc.since
		if got := l.Fail(objectOf(0, 1), 4); got != tc.fails || got != (l.Gen == 6) || got != (c.Stripes[0] == objectOf(0, 2)) || got && !l.Degraded() {
			t.Errorf("%s: %v, %+v", name, got, l)
		}
	}
}

func keeping(l layout.Layout, ids ...uint16) *layout.Layout {
	wish := l.Template()
	wish.Components[0].Mirrors = nil
	for _, id := range ids {
		wish.Components[0].Mirrors = append(wish.Components[0].Mirrors, layout.Mirror{ID: id})
	}
	return &wish
}

func TestSplitMirror(t *testing.T) {
	l := mirrored(2)
	for repeated := range 2 {
		part, err := l.SplitMirror(keeping(l, 2))
		if err != nil || l.Mirrored() || l.Unsettled || l.Components[0].Stripes[1] != objectOf(1, 2) || part.IsZero() != (repeated == 1) {
			t.Fatalf("%+v and %+v, %v", l, part, err)
		}
		if repeated == 0 && (part.Mirrored() || part.Check() != nil || part.Components[0].Stripes[1] != objectOf(1, 1)) {
			t.Errorf("split off: %+v", part)
		}
	}
	for name, keep := range map[string][]uint16{"two at once": {1}, "a stale one": {1, 2}, "all that are in sync": {3, 4}} {
		l := mirrored(3)
		l.Components[0].Copies[2].State = layout.Stale
		if _, err := l.SplitMirror(keeping(l, keep...)); err == nil {
			t.Errorf("%s: split off", name)
		}
	}
}

func TestInheritedPoolsYieldToNamedOnes(t *testing.T) {
	l := layout.Default()
	l.Components[2].StripeOffset, l.Components[3].Pool = 3, "own"
	l.InheritMirrors([]layout.Mirror{{ID: 1, Pool: "a"}, {ID: 2, Pool: "b"}})
	for i, want := range []string{"", "a,b,", ",b,", ",,"} {
		got := ""
		for _, m := range l.Components[i].Mirrors {
			got += m.Pool + ","
		}
		if got != want {
			t.Errorf("component %d has the pools %q, want %q", i, got, want)
		}
	}
}
