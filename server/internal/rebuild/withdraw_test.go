package rebuild

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/store"
)

// rollBack withdraws the objects of an OST, as if it had a baseline, and returns how many files it refuses. othersAreCurrent is false if the
// other OSTs are down.
func (b *testbed) rollBack(ost layout.OSTIndex, baseline store.Transno, othersAreCurrent bool) (refused int64) {
	_, refused, err := b.files.Withdraw(b.t.Context(), osp.Rollback{
		OST: ost, Baseline: baseline,
		Current: func(context.Context, layout.Stripe) bool { return othersAreCurrent },
		Refuse:  func(context.Context, []*wirepb.OutdatedObject) error { return nil },
	})
	b.must(err)
	return refused
}

// rollingBack rolls back the OST of an object that is being filled, just before the layout's next change. The file has not changed since the baseline.
type rollingBack struct {
	*heal.Files
	testbed *testbed
	undone  []layout.Stripe
}

func (r *rollingBack) Change(ctx context.Context, f fid.FID, edit func(*heal.File) error, reserved ...*osp.Allocation) (*heal.File, error) {
	for _, c := range r.testbed.copies(f) {
		if c.State == layout.Syncing {
			r.testbed.rollBack(c.OST, math.MaxUint64, false)
			r.undone = append(r.undone, c.Stripe)
		}
	}
	return r.Files.Change(ctx, f, edit, reserved...)
}

// fillingStep is a step that fills an object, with a file that needs it.
type fillingStep struct {
	run  func(context.Context, work) error
	work work
}

func (b *testbed) createSettled(template layout.Layout) fid.FID {
	f := b.create(template)
	b.settle(f)
	return f
}

func (b *testbed) settle(f fid.FID) {
	if !b.file(f).Layout.Unsettled {
		return
	}
	if settled, err := b.files.Settle(b.t.Context(), b.file(f)); !settled {
		b.t.Fatalf("the file is not settled: %v", err)
	}
}

func (b *testbed) createCoded() fid.FID {
	f := b.createSettled(twoPlusOne())
	b.must(b.newCoder().encode(b.t.Context(), b.work(f, stepEncode, situation{coding: coding{requested: true}})))
	b.settle(f)
	return f
}

func TestObjectThatARollbackHasUndoneDoesNotGetInSync(t *testing.T) {
	for title, prepare := range map[string]func(*testbed) fillingStep{
		"resynchronisation": func(b *testbed) fillingStep {
			f := b.createSettled(mirrored(2))
			b.change(f, func(c *layout.Component) { c.Copies[1].State = layout.Stale })
			return fillingStep{b.newMirrorer().copy, b.work(f, stepCopy, situation{})}
		},
		"move of the only copy": func(b *testbed) fillingStep {
			f := b.createSettled(mirrored(2))
			b.change(f, func(c *layout.Component) {
				c.Copies = c.Copies[:1]
				c.Mirrors = layout.NewMirrors(1)
			})
			b.must(b.newMirrorer().tidy(b.t.Context(), b.work(f, stepTidy, situation{})))
			return fillingStep{b.newMirrorer().copy, b.work(f, stepCopy, situation{departures: departures{b.copies(f)[0].Stripe: nil}})}
		},
		"encoding": func(b *testbed) fillingStep {
			return fillingStep{b.newCoder().encode, b.work(b.createSettled(twoPlusOne()), stepEncode, situation{coding: coding{requested: true}})}
		},
		"reconstruction": func(b *testbed) fillingStep {
			f := b.createCoded()
			b.change(f, func(c *layout.Component) { c.Seal.Shards[0].Lost = true })
			return fillingStep{b.newCoder().reconstruct, b.work(f, stepReconstruct, situation{})}
		},
		"thaw": func(b *testbed) fillingStep {
			f := b.createCoded()
			wanted := coding{thaw: []uint32{b.file(f).Layout.Components[0].ID}}
			return fillingStep{b.newCoder().thaw, b.work(f, stepThaw, situation{coding: wanted})}
		},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newTestbed(t)
				b.wantUndone(prepare(b))
			})
		})
	}
}

// wantUndone runs a step with a rollback before its last change.
func (b *testbed) wantUndone(s fillingStep) {
	files := &rollingBack{Files: b.files, testbed: b}
	s.work.files = files
	if err := s.run(b.t.Context(), s.work); !errors.Is(err, errChanged) || len(files.undone) == 0 {
		b.t.Errorf("the step returns %v after a rollback of %v", err, files.undone)
	}
	for _, c := range b.copies(s.work.x.file.FID) {
		if inSync(c) && slices.Contains(files.undone, c.Stripe) {
			b.t.Errorf("%+v is in sync", c)
		}
	}
}

// The OST has a copy that is being filled, and the only copy of another stripe that is up.
func TestRollbackRefusesNothingOfAnUnchangedFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		template := layout.Plain(3, 1<<20)
		template.InheritMirrors(layout.NewMirrors(2))
		f := b.createSettled(template)
		b.change(f, func(c *layout.Component) { c.Copies[1].State = layout.Syncing })
		b.settle(f)
		if refused := b.rollBack(b.copies(f)[1].OST, math.MaxUint64, false); refused != 0 {
			t.Errorf("the OST refuses the file, whose objects are %+v", b.copies(f))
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
