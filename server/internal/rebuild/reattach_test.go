package rebuild

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
)

func TestReattachPlan(t *testing.T) {
	// A file has one stripe of 1 MiB, with mirror 1 on OST 0 and mirror 2 on OST 1.
	object := func(ost layout.OSTIndex) layout.Stripe { return layout.Stripe{OST: ost, Object: fid.ObjectID{ID: 1}} }
	written := func(sec int64) objectState { return objectState{mtime: attr.Time{Sec: sec}} }
	gone := objectState{missing: true}
	type states = map[layout.OSTIndex]objectState
	for name, c := range map[string]struct {
		// states lacks the OSTs that are down. OST 2 has the orphan, which was made for mirror 1.
		states    states
		placement func(*wirepb.Placement)
		fileTime  int64
		want      string
	}{
		"both copies are gone":     {states: states{0: gone, 1: gone, 2: written(5)}, want: "2:sync"},
		"one copy is gone":         {states: states{0: gone, 1: written(5), 2: written(5)}, want: "1:sync 2:sync"},
		"the orphan is older":      {states: states{0: gone, 1: written(6), 2: written(5)}, want: "1:sync 2:stale"},
		"the orphan is newer":      {states: states{0: written(5), 1: written(5), 2: written(6)}, want: "1:stale 2:sync"},
		"nothing is lacking":       {states: states{0: written(5), 1: written(5), 2: written(5)}},
		"its predecessor is down":  {states: states{1: written(5), 2: written(5)}, want: "1:sync 2:sync"},
		"the other mirror is down": {states: states{0: written(5), 2: written(5)}},
		"the file was written":     {states: states{2: written(5)}, fileTime: 9},
		"another stripe size": {states: states{0: gone, 1: gone, 2: written(5)}, want: "2:sync",
			placement: func(p *wirepb.Placement) { p.StripeSize *= 2 }},
		"a stripe is not found": {states: states{0: gone, 1: gone, 2: written(5)},
			placement: func(p *wirepb.Placement) { p.StripeCount, p.FileStripes = 2, 2 }},
		"a component is not found": {states: states{0: gone, 1: gone, 2: written(5)},
			placement: func(p *wirepb.Placement) { p.End, p.FileStripes = 1<<20, 2 }},
		"its first bytes were on the MDT": {states: states{0: gone, 1: gone, 2: written(5)},
			placement: func(p *wirepb.Placement) { p.Start, p.OnMdt = 1<<16, 1<<16 }},
	} {
		file := &heal.File{Layout: layout.Plain(1, 1<<20)}
		component := &file.Layout.Components[0]
		component.Stripes = []layout.Stripe{object(0)}
		component.Mirrors = layout.NewMirrors(2)
		component.Copies = []layout.Copy{{Stripe: object(0), Mirror: 1}, {Stripe: object(1), Mirror: 2}}
		placement := osp.PlacementOf(&file.Attr, &file.Layout, component, component.Copies[0])
		if c.placement != nil {
			c.placement(placement)
		}
		file.Mtime.Sec, file.Ctime.Sec = c.fileTime, c.fileTime
		r := reattachment{file: file, states: map[layout.Stripe]objectState{}, orphans: []orphan{{Stripe: object(2), objectState: c.states[2], placement: placement}}}
		for ost, state := range c.states {
			r.states[object(ost)] = state
		}
		l, taken := r.plan()
		var got []string
		if len(taken) > 0 && l.Components[0].StripeSize != placement.StripeSize {
			t.Errorf("%s: the stripe size is %d", name, l.Components[0].StripeSize)
		}
		for c := range l.Objects {
			if len(taken) > 0 {
				got = append(got, fmt.Sprintf("%d:%v", c.OST, c.State))
			}
		}
		if err := l.Check(); err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %q; %v", name, got, c.want, err)
		}
	}
}

func TestNamesNeverOverwriteTheNewerCopy(t *testing.T) {
	copies := []statedCopy{{Copy: layout.Copy{Mirror: 1}}, {layout.Copy{Mirror: 2}, objectState{mtime: attr.Time{Sec: 1}}}}
	if got, err := outdatedAmong(copies, 0, true, nil); err != nil || !slices.Equal(got, copies[:1]) {
		t.Errorf("without names: %v, %v", got, err)
	}
	if got, err := outdatedAmong(copies, 0, true, []uint32{2}); err == nil {
		t.Errorf("with the newer one named: %v", got)
	}
}
