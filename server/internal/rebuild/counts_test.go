package rebuild

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/layout"
)

func (b *testbed) newFileCounter() *fileCounter {
	return &fileCounter{ctx: b.t.Context(), files: b.files, osts: b.osts, sweepDue: newSignal(), log: b.log.Logger}
}

func TestFileCounterCallsForASweepOnceCopiesShareADomain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		copies := b.copies(b.create(mirrored(2)))
		fc := b.newFileCounter()
		fc.recount()
		first := fc.latest.Load()
		fc.recount()
		if fc.latest.Load() != first || takeSignal(fc.sweepDue) {
			t.Error("there are new counts or a sweep without a change")
		}
		b.moveToHostOf(copies[1].OST, copies[0].OST)
		fc.recount()
		want := []layout.OSTIndex{copies[1].OST}
		if got := fc.latest.Load().misplaced(b.osts.refresh()); !slices.Equal(got, want) {
			t.Errorf("misplaced copies are on the OSTs %v, want %v", got, want)
		}
		if !takeSignal(fc.sweepDue) {
			t.Error("no sweep is due")
		}
	})
}

func TestFileCounterPredictsWhatAnOutageMakesUnusable(t *testing.T) {
	for _, c := range []struct {
		name   string
		second layout.CopyState
		down   int // so many copies, from the first on
		want   uint64
	}{
		{"a copy in sync is left", layout.InSync, 1, 0},
		{"a stale copy is left", layout.Stale, 1, 1},
		{"no copy is left", layout.InSync, 2, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newTestbed(t)
				f := b.create(mirrored(2))
				b.change(f, func(component *layout.Component) { component.Copies[1].State = c.second })
				outage := &view{osts: maps.Clone(b.osts.refresh().osts)}
				for _, o := range b.copies(f)[:c.down] {
					outage.osts[o.OST] = ostState{away: true}
				}
				if got, err := b.newFileCounter().countUnusable(t.Context(), outage); got != c.want || err != nil {
					t.Errorf("%d files are unusable, want %d; error %v", got, c.want, err)
				}
			})
		})
	}
}
