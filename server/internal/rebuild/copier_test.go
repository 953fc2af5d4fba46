package rebuild

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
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
