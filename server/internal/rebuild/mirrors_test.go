package rebuild

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
)

func TestMirrorerResyncsAndMovesACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		f := b.create(mirrored(2))
		second := b.copies(f)[1]
		b.write(f, second, 8000, make([]byte, 8000))
		b.change(f, func(c *layout.Component) { c.Copies[1].State = layout.Stale })
		b.must(b.newMirrorer().copy(t.Context(), b.work(f, stepCopy, situation{})))
		b.wantIntact(f, 2)

		b.move(f, second)
		b.wantIntact(f, 2)
		if b.copies(f)[1].OST == second.OST {
			t.Error("the copy has not moved")
		}
	})
}

func TestMirrorerKeepsACopyThatDiffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		f := b.create(mirrored(2))
		rest := b.file(f).Layout
		rest.Components[0].Copies = rest.Components[0].Copies[:1]
		_, err := b.newMirrorer().checkRemoval(t.Context(), b.file(f), &rest)
		b.must(err)
		b.write(f, b.copies(f)[1], 0, []byte("only here"))
		if _, err := b.newMirrorer().checkRemoval(t.Context(), b.file(f), &rest); !errors.Is(err, status.Busy) {
			t.Errorf("its removal gives %v", err)
		}
	})
}

// TestTidyDropsOnlyWhatItHasExamined lets a departing copy fail between the plan of the step and its change of the layout.
func TestTidyDropsOnlyWhatItHasExamined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		f := b.create(mirrored(3))
		departing := b.copies(f)[0]
		x := situation{departures: departures{departing.Stripe: nil}}
		b.change(f, func(c *layout.Component) { c.Copies[1].State = layout.Failed })
		planned := b.work(f, stepTidy, x)
		b.change(f, func(c *layout.Component) {
			c.Copies[0].State = layout.Failed
			c.Stripes[0] = c.Copies[2].Stripe
		})

		err := b.newMirrorer().tidy(t.Context(), planned)
		if !errors.Is(err, errChanged) || len(b.copies(f)) != 3 {
			t.Fatalf("the outdated step returns %v, and leaves %+v", err, b.copies(f))
		}

		b.must(b.newMirrorer().tidy(t.Context(), b.work(f, stepTidy, x)))
		if _, c := b.file(f).Layout.FindCopy(departing.Stripe); c != nil {
			t.Errorf("the next step leaves %+v", c)
		}
	})
}
