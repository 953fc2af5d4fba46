package mdd

import (
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/history"
)

func TestWitnessesHaveBeenInSyncSinceTheCut(t *testing.T) {
	const genAtCut = 5
	on := func(ost layout.OSTIndex, state layout.CopyState, since uint32) layout.Copy {
		return layout.Copy{Stripe: layout.Stripe{OST: ost}, State: state, Since: since}
	}
	layoutOf := func(copies []layout.Copy) *layout.Layout {
		c := layout.Component{Stripes: []layout.Stripe{copies[0].Stripe}, Mirrors: layout.NewMirrors(2), Copies: copies}
		return &layout.Layout{Gen: genAtCut, Components: []layout.Component{c}}
	}
	absent := on(0, layout.InSync, 0)
	s := &history.Snapshot{Missed: map[layout.OSTIndex]uint64{absent.OST: 7}}
	for name, row := range map[string]struct {
		then, now []layout.Copy
		want      []layout.OSTIndex
	}{
		"stale since the cut": {
			[]layout.Copy{absent, on(1, layout.InSync, 0)}, []layout.Copy{absent, on(1, layout.Stale, 0)}, []layout.OSTIndex{1},
		},
		"stale at the cut": {
			[]layout.Copy{absent, on(1, layout.Stale, genAtCut)}, []layout.Copy{absent, on(1, layout.Syncing, genAtCut)}, nil,
		},
		"moved, and then stale": {
			[]layout.Copy{absent, on(1, layout.InSync, 0)}, []layout.Copy{absent, on(2, layout.Stale, genAtCut+1)}, []layout.OSTIndex{2},
		},
		"new, and never in sync": {
			[]layout.Copy{absent, on(1, layout.InSync, 0)}, []layout.Copy{absent, on(2, layout.Syncing, 0)}, nil,
		},
		"no copy was absent": {
			[]layout.Copy{on(1, layout.InSync, 0), on(2, layout.InSync, 0)}, []layout.Copy{on(1, layout.InSync, 0), on(2, layout.Stale, 0)}, nil,
		},
	} {
		var got []layout.OSTIndex
		for _, w := range witnessesOf(s, layoutOf(row.then), layoutOf(row.now)) {
			got = append(got, w.OST)
		}
		if !slices.Equal(got, row.want) {
			t.Errorf("%s: the witnesses are on the OSTs %v, want %v", name, got, row.want)
		}
	}
}
