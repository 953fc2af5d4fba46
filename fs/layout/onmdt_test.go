package layout_test

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
)

// small is the layout of lfs setstripe -E 64K -L mdt -E -1.
func small() layout.Layout {
	l := layout.Layout{Components: []layout.Component{
		{ID: 1, Extent: extent.Extent{End: 64 << 10}, Pattern: layout.OnMDT, StripeOffset: layout.OffsetAny},
		{ID: 2, Extent: extent.Extent{Start: 64 << 10, End: extent.EOF}, Pattern: layout.RAID0, StripeOffset: layout.OffsetAny},
	}}
	l.Inherit()
	return l
}

// TestOnMDT: a component on the MDT has all that it needs, so that only what lies behind it waits for objects.
func TestOnMDT(t *testing.T) {
	l := small()
	if err := l.Check(); err != nil {
		t.Fatal(err)
	}
	if l.OnMDT() != 64<<10 || l.Components[0].StripeSize != 64<<10 {
		t.Errorf("%d bytes on the MDT, stripe size %d", l.OnMDT(), l.Components[0].StripeSize)
	}
	if p := l.Missing(extent.Extent{End: 64 << 10}); p != 0 {
		t.Errorf("missing for the first component: %b", p)
	}
	if p := l.Missing(extent.Extent{End: 64<<10 + 1}); p != 1<<1 {
		t.Errorf("missing behind it: %b", p)
	}
	var back layout.Layout
	if err := back.Decode(l.Append(nil)); err != nil || back.OnMDT() != 64<<10 {
		t.Errorf("decoded: %+v (%v)", back, err)
	}
	plain := layout.Plain(1, 0)
	if plain.OnMDT() != 0 || (&layout.Layout{}).OnMDT() != 0 {
		t.Error("a plain layout has bytes on the MDT")
	}
}

func TestOnMDTRefused(t *testing.T) {
	for name, k := range map[string]struct {
		change func(l *layout.Layout)
		text   string
	}{
		"too large":  {func(l *layout.Layout) { l.Components[0].Extent.End, l.Components[1].Extent.Start = 2<<20, 2<<20 }, "at most 1048576"},
		"not first":  {func(l *layout.Layout) { l.Components[1].Extent.End, l.Components[1].Pattern = 128<<10, layout.OnMDT }, "only the first"},
		"no end":     {func(l *layout.Layout) { l.Components = l.Components[:1]; l.Components[0].Extent.End = extent.EOF }, "at most"},
		"stripes":    {func(l *layout.Layout) { l.Components[0].StripeCount = 1 }, "no stripes"},
		"pool":       {func(l *layout.Layout) { l.Components[0].Pool = "fast" }, "no pool"},
		"OSTs":       {func(l *layout.Layout) { l.Components[0].Wanted = []layout.OSTIndex{1} }, "no OSTs"},
		"extensible": {func(l *layout.Layout) { l.Components[0].Flags = layout.FlagExtension }, "no extension"},
	} {
		l := small()
		k.change(&l)
		if err := l.Check(); !errors.Is(err, status.Invalid) || !strings.Contains(err.Error(), k.text) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestCompactForm: its bytes, and that it loses nothing.
func TestCompactForm(t *testing.T) {
	l := small()
	l.Components[0].Flags = layout.FlagInit
	if b := l.Append(nil); string(b) != "\x02\x00\x02\x01\x00\x00\x00" {
		t.Errorf("encoded as %x", b)
	}
	l.Gen, l.Components[1].Extent.End = 300, 1<<40
	l.Components[1].Flags, l.Components[1].Stripes = layout.FlagInit, []layout.Stripe{{OST: 3}}
	l.Components = append(l.Components, layout.Component{ID: 9, Extent: extent.Extent{Start: 1 << 40, End: extent.EOF}, Pattern: layout.RAID0 | layout.Overstriped,
		StripeSize: 1 << 16, StripeCount: layout.CountAll - 1, StripeOffset: 2, Pool: "fast", Wanted: []layout.OSTIndex{2, 5}})
	b := l.Append(nil)
	var back layout.Layout
	if err := back.Decode(b); err != nil || !reflect.DeepEqual(back, l) || layout.OnMDTOf(b) != 64<<10 {
		t.Errorf("decoded as %+v (%v), %d bytes on the MDT", back, err, layout.OnMDTOf(b))
	}
	for i := 1; i < len(b); i++ {
		if back.Decode(b[:i]) == nil {
			t.Errorf("the first %d bytes are a layout", i)
		}
	}
}

// TestLimitOnMDT: a file can be as long as without the limit.
func TestLimitOnMDT(t *testing.T) {
	for most, components := range map[uint64]int{0: 1, 64 << 10: 2, 1 << 20: 1} {
		l := layout.Layout{Components: []layout.Component{{Extent: extent.Extent{End: 1 << 20}, Pattern: layout.OnMDT}}}
		l.LimitOnMDT(most)
		if err := l.Check(); err != nil || l.OnMDT() != most || len(l.Components) != components || l.Components[components-1].Extent.End != 1<<20 {
			t.Errorf("at most %d: %+v (%v)", most, l, err)
		}
	}
}

// TestDefault: it is short, and only what an MDT makes of it is usual.
func TestDefault(t *testing.T) {
	l := layout.Default()
	l.Components[0].Flags = layout.FlagInit
	if err, size := l.Check(), len(l.Append(nil)); err != nil || size != 15 {
		t.Errorf("%d bytes (%v)", size, err)
	}
	for name, k := range map[string]struct {
		change func(l *layout.Layout)
		usual  bool
	}{
		"as it is":    {func(*layout.Layout) {}, true},
		"off the MDT": {func(l *layout.Layout) { l.LimitOnMDT(0) }, true},
		"two OSTs": {func(l *layout.Layout) {
			l.Components[2].StripeCount, l.Components[2].Stripes = 2, make([]layout.Stripe, 2)
		}, true},
		"of 0.2.0": {func(l *layout.Layout) {
			l.Components[1].Extent.End = 256 << 20
			l.Components[2].Extent, l.Components[2].StripeCount = extent.Extent{Start: 256 << 20, End: 4 << 30}, 4
			l.Components[3].Extent.Start, l.Components[3].StripeCount = 4<<30, layout.CountAll
		}, true},
		"two asked for":   {func(l *layout.Layout) { l.Components[2].StripeCount = 2 }, false},
		"more on the MDT": {func(l *layout.Layout) { l.Components[0].Extent.End = 1 << 20 }, false},
		"a pool":          {func(l *layout.Layout) { l.Components[3].Pool = "fast" }, false},
		"one stripe":      {func(l *layout.Layout) { *l = layout.Plain(1, layout.StripeSizeDefault) }, false},
	} {
		l := layout.Default()
		if k.change(&l); l.IsUsual() != k.usual {
			t.Errorf("%s: usual is %v", name, !k.usual)
		}
	}
}
