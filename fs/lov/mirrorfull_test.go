package lov_test

import (
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
)

func TestWriteNeedsRoomOnOneCopy(t *testing.T) {
	for _, c := range []struct {
		name    string
		refusal [2]error
		want    status.Kind
	}{
		{name: "the primary is full", refusal: [2]error{status.NoSpace, nil}},
		{name: "the other is full", refusal: [2]error{nil, status.NoSpace}},
		{name: "both are full", refusal: [2]error{status.NoSpace, status.NoSpace}, want: status.NoSpace},
		{name: "over quota", refusal: [2]error{status.Quota, nil}, want: status.Quota},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newMirrored(t)
			m.site.osts[0].quotaEpoch.Store(1) // Under a limit the copies are written in turn.
			_, f := m.client()
			for ost, refusal := range c.refusal {
				x := m.site.osts[ost]
				x.mu.Lock()
				x.refusal = refusal
				x.mu.Unlock()
			}
			_, err := f.WriteAt(bg, []byte("text"), 0, attr.Time{}, true)
			if status.Of(err) != c.want {
				t.Fatalf("write: %v, want %v", err, c.want)
			}
			for ost, refusal := range c.refusal {
				inSync := m.state(ost) == layout.InSync
				if inSync != (err != nil || refusal == nil) || (inSync && (m.stored(ost) == "text") != (err == nil)) {
					t.Errorf("copy %d is %v, and has %q", ost, m.state(ost), m.stored(ost))
				}
			}
		})
	}
}
