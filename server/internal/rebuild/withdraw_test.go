package rebuild

import (
	"context"
	"math"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/store"
)

// rollBack withdraws the objects of an OST, as if it had a baseline. othersAreCurrent is false if the other OSTs are down.
func (b *testbed) rollBack(ost layout.OSTIndex, baseline store.Transno, othersAreCurrent bool) {
	_, _, err := b.files.Withdraw(b.t.Context(), osp.Rollback{
		OST: ost, Baseline: baseline,
		Current: func(context.Context, layout.Stripe) bool { return othersAreCurrent },
		Refuse:  func(context.Context, []*wirepb.OutdatedObject) error { return nil },
	})
	b.must(err)
}

// The file has not changed since the OST's baseline, and only the change of its layout is left to do.
func TestPassDoesNotCountAfterARollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		f := b.create(mirrored(2))
		if settled, err := b.files.Settle(t.Context(), b.file(f)); !settled {
			t.Fatalf("the file is not settled: %v", err)
		}
		p := b.beginCopy(f)
		b.must(p.run(t.Context()))
		_, err := b.copier.confirm([]*pass{p})
		b.must(err)
		b.rollBack(p.members[1].OST, math.MaxUint64, true)
		if p.valid(&b.file(f).Layout) {
			t.Error("the copy on the rolled-back OST would count as in sync")
		}
	})
}

// Since of a copy in sync tells clients which of their writes it may lack. Since of any other copy makes it a witness.
func TestRollbackClearsSinceOnlyOfCopiesOutOfSync(t *testing.T) {
	for title, tt := range map[string]struct {
		state            layout.CopyState
		othersAreCurrent bool
		want             uint32
	}{
		"refused":       {layout.InSync, false, 1},
		"made stale":    {layout.InSync, true, 0},
		"stale already": {layout.Stale, false, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newTestbed(t)
			f := b.create(mirrored(2))
			b.change(f, func(c *layout.Component) {
				c.Copies[1].State = tt.state
				c.Copies[1].Since = 1
			})
			b.rollBack(b.copies(f)[1].OST, 0, tt.othersAreCurrent)
			if got := b.copies(f)[1].Since; got != tt.want {
				t.Errorf("%s: Since is %d, want %d", title, got, tt.want)
			}
		})
	}
}
