package mdd

import (
	"testing"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/history"
)

func TestOriginalIsTheOnlyCopyThatTookPart(t *testing.T) {
	const inSync, none = layout.InSync, -1
	s := &history.Snapshot{Missed: map[layout.OSTIndex]uint64{0: 7}}
	for name, row := range map[string]struct {
		// states are those of the copies on OST 0, OST 1 and so on.
		states []layout.CopyState
		want   int
	}{
		"the other copy was absent":     {[]layout.CopyState{inSync, inSync}, 1},
		"a third copy was stale":        {[]layout.CopyState{inSync, layout.Stale, inSync}, 2},
		"a third copy had failed":       {[]layout.CopyState{inSync, inSync, layout.Failed}, 1},
		"two copies took part":          {[]layout.CopyState{inSync, inSync, inSync}, none},
		"a third copy was being filled": {[]layout.CopyState{inSync, inSync, layout.Syncing}, none},
		"the present copy was stale":    {[]layout.CopyState{inSync, layout.Stale}, none},
		"the present copy was syncing":  {[]layout.CopyState{inSync, layout.Syncing}, none},
	} {
		var copies []layout.Copy
		for ost, state := range row.states {
			copies = append(copies, layout.Copy{Stripe: layout.Stripe{OST: layout.OSTIndex(ost)}, State: state})
		}
		got := none
		if object, found := originalAmong(copies, s); found {
			got = int(object.OST)
		}
		if got != row.want {
			t.Errorf("%s: the original is on OST %d, want %d", name, got, row.want)
		}
	}
}
