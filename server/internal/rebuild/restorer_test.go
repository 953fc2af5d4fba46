package rebuild

import (
	"testing"
	"testing/synctest"
)

func TestRestorerReattachesACopyThatMovedAfterTheBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		f := b.create(mirrored(2))
		backup := b.backup()
		b.move(f, b.copies(f)[1])
		moved := b.copies(f)[1]
		b.create(mirrored(2)) // The backup lacks this file, so its objects stay orphans.
		b.must(b.objects.CatchUp(t.Context()))
		b.stopMDT()
		b.startMDT(backup)

		rs := newRestorer(restorerOptions{files: b.files, objects: b.objects, osts: b.osts, copier: b.copier, epochs: noEpochs})
		b.must(rs.reattach(t.Context()))
		b.wantIntact(f, 2)
		if got := b.copies(f)[1]; got.Stripe != moved.Stripe {
			t.Errorf("its second copy is %+v, want %+v", got, moved)
		}
		if got := rs.orphans(); got.Reattached != 1 || len(got.Objects) != 2 {
			t.Errorf("%+v, want one object reattached, and orphans on two OSTs", got)
		}
	})
}
