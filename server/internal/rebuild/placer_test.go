package rebuild

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/osp"
)

func TestPlacerSpreadsAComponentEvenly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		pl := &placer{objects: b.objects, osts: b.osts}
		f := b.create(mirrored(2))
		l := &b.file(f).Layout
		anywhere := transfer{component: l.Components[0].ID, places: []layout.OSTIndex{0, 1, 2}}
		ready, reserved, err := pl.reserve(t.Context(), l, slices.Repeat([]transfer{anywhere}, 10))
		b.must(err)
		if len(ready) != 10 || len(reserved) != 10 {
			t.Fatalf("%d transfers are ready with %d objects, want 10", len(ready), len(reserved))
		}
		byOST := make([]int, 3)
		for _, c := range b.copies(f) {
			byOST[c.OST]++
		}
		for i, next := range ready {
			byOST[next.target.OST]++
			if slices.Max(byOST)-slices.Min(byOST) > 1 {
				t.Errorf("with transfer %d the OSTs have %v objects", i, byOST)
			}
			reserved[i].Cancel()
		}
	})
}

func TestPlacerAvoidsOSTsThatIncomingCopiesFill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		pl := &placer{objects: b.objects, osts: b.osts}
		places := []layout.OSTIndex{0, 1}
		half := b.osts.link(0).Account().Avail / 2 // Two such copies would leave no headroom.
		for range places {
			a, err := pl.reserveWithRoom(t.Context(), places, half)
			b.must(err)
			defer a.Cancel()
		}
		if _, err := pl.reserveWithRoom(t.Context(), places, half); !errors.Is(err, osp.ErrNoDomain) {
			t.Errorf("a third copy gives %v", err)
		}
		for _, ost := range places {
			if got := pl.incoming.at(ost); got != half {
				t.Errorf("OST %d expects %d bytes, want %d", ost, got, half)
			}
		}
	})
}
