package rebuild

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/osp"
)

// beginCopy makes a file's second copy Syncing, and returns the pass that fills it.
func (b *testbed) beginCopy(f fid.FID) *pass {
	file := b.change(f, func(c *layout.Component) { c.Copies[1].State = layout.Syncing })
	return b.copier.newPass(passCopy, file, b.copies(f))
}

func TestCopierSendsOnlyBlocksThatDiffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		f := b.create(mirrored(2))
		copies := b.copies(f)
		b.write(f, copies[0], 2*rangeBytes, []byte("tail"))
		b.write(f, copies[1], blockBytes, []byte("wrong"))
		p := b.beginCopy(f)
		b.must(p.run(t.Context()))
		_, err := b.copier.confirm([]*pass{p})
		b.must(err)
		if !bytes.Equal(b.stored(copies[0]), b.stored(copies[1])) {
			t.Error("the copies differ")
		}
		if n := b.copier.counters.copied.Load(); n != blockBytes+4 {
			t.Errorf("%d bytes were copied, want one block and the tail", n)
		}
	})
}

// No time passes in this test, so no routine exchange of positions tells the MDT of the pass.
func TestRollbackOverAConfirmedPassIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newProvingTestbed(t, &osp.Proving{Enabled: func() bool { return true }})
		f := b.create(mirrored(2))
		copies := b.copies(f)
		target := b.osts.link(copies[1].OST)
		b.write(f, copies[1], 0, []byte("wrong"))
		b.must(target.commit())
		var before wirepb.ProveReply
		b.must(target.do(&rpc.Request{Op: wire.OpProve, Body: new(wirepb.ProveRequest), Reply: &before}))
		isOutdated := func() bool { return b.objects.IsSuperseded(target.Index(), []*wirepb.Position{before.Ost}) }
		if isOutdated() {
			t.Fatal("the OST's present state counts as outdated")
		}
		p := b.beginCopy(f)
		b.must(p.run(t.Context()))
		_, err := b.copier.confirm([]*pass{p})
		b.must(err)
		if !isOutdated() {
			t.Error("the OST's state before the pass counts as current")
		}
	})
}

func TestCopierWritesNothingAfterTheLayoutHasChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		f := b.create(mirrored(2))
		copies := b.copies(f)
		b.write(f, copies[0], 0, []byte("new"))
		p := b.beginCopy(f)
		b.change(f, func(c *layout.Component) { c.Copies[1].State = layout.Stale })
		if err := p.run(t.Context()); !errors.Is(err, errChanged) {
			t.Errorf("the pass ends with %v", err)
		}
		if !bytes.Equal(b.stored(copies[1]), stripeData(0)) {
			t.Error("the target was written")
		}
	})
}

func TestPassDoesNotCountBehindANewerFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		f := b.create(mirrored(2))
		older := b.beginCopy(f)
		b.must(older.run(t.Context()))
		newer := b.beginCopy(f)
		b.must(newer.run(t.Context()))
		good, err := b.copier.confirm([]*pass{older, newer})
		if !slices.Equal(good, []*pass{newer}) || !errors.Is(err, errChanged) {
			t.Errorf("%d passes count, with error %v", len(good), err)
		}
		if b.jobs.fence != newer.fence {
			t.Errorf("the job has fence %d, want %d", b.jobs.fence, newer.fence)
		}
	})
}
