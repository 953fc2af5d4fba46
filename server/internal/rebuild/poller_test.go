package rebuild

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// newPoller makes a poller that calls decide once in each poll.
func (b *testbed) newPoller(q *steppedQueue, decide func(*link) error) *poller {
	return &poller{
		ctx: b.t.Context(), files: b.files, objects: b.objects, osts: b.osts, queue: q.jobQueue,
		decideOffer: func(_ context.Context, l *link, _ []*wirepb.Object) error { return decide(l) },
		epochs:      noEpochs, log: b.log.Logger,
	}
}

// damage changes a file's second copy on its device, and has the OST find that by a read.
func (b *testbed) damage(f fid.FID) {
	c := b.copies(f)[1]
	b.must(b.osts.link(c.OST).commit())
	h, err := b.ostDevices[c.OST].Objects().Open(c.Object)
	b.must(err)
	defer h.Close()
	b.must(h.WriteAt([]byte("rot"), 0))
	_, err = b.newMirrorHandler(b.t.Context()).verify(b.t.Context(), f, new(wirepb.MirrorRequest))
	b.must(err)
}

func TestPollerRepeatsOnlyAPollThatHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		var polls [3]atomic.Int64
		po := b.newPoller(newSteppedQueue(t), func(l *link) error {
			if n := polls[l.Index()].Add(1); n == 1 && l.Index() == 1 {
				return errors.New("no decision")
			}
			return nil
		})
		for range 3 {
			po.pollOSTs(b.osts.refresh())
			po.running.Wait()
		}
		for ost, want := range []int64{1, 2, 1} {
			if got := polls[ost].Load(); got != want {
				t.Errorf("OST %d was polled %d times, want %d", ost, got, want)
			}
		}
	})
}

func TestPollerQueuesOneRepairForDamageThatStaysListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		q := newSteppedQueue(t)
		var polls atomic.Int64
		po := b.newPoller(q, func(*link) error {
			polls.Add(1)
			return nil
		})
		pollLater := func() {
			time.Sleep(2 * dismissEvery)
			po.pollOSTs(b.osts.refresh())
			po.running.Wait()
		}
		b.damage(b.create(mirrored(2)))
		pollLater()
		q.wantBegun(t, stepRepair, 1)
		q.results <- nil

		polls.Store(0)
		pollLater()
		if n := polls.Load(); n != 1 {
			t.Errorf("%d OSTs were polled again, want the one with the damage", n)
		}
		q.wantBegun(t, stepRepair, 1)
	})
}
