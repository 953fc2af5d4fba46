package rebuild

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
)

func TestBalancerDrainsAnOST(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		f := b.create(mirrored(2))
		drained := b.copies(f)[0].OST
		q := newJobQueue(t.Context(), queueOptions{
			files: b.files, view: b.osts.view.Load, policy: &codingPolicy{now: b.files.Now, epochs: noEpochs},
			run: stepRunner{mirrors: b.newMirrorer(), running: &b.osts.runningSteps}.run,
			log: b.log.Logger, failed: stats.NewRegistry().Counter("failed", "Failed steps."),
		})
		t.Cleanup(q.stop)
		po := &poller{osts: b.osts, queue: q}
		bl := &balancer{files: b.files, osts: b.osts, queue: q, survey: po.survey, moves: map[string]*progress{}}
		moved, err := bl.drain(t.Context(), drained, "drained")
		b.must(err)
		b.wantIntact(f, 2)
		stays := slices.ContainsFunc(b.copies(f), func(c layout.Copy) bool { return c.OST == drained })
		if moved.Files != 1 || stays {
			t.Errorf("%+v; its copies are %+v", moved, b.copies(f))
		}
	})
}
