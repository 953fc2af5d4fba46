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
