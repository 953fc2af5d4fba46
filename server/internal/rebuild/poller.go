package rebuild

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
)

// poller fetches what the OSTs have to report, and passes it on: damage and refused writes to the job queue, and
// outdated objects to decideOffer.
type poller struct {
	ctx         context.Context
	files       *heal.Files
	objects     *osp.Set
	osts        *ostTable
	queue       *jobQueue
	decideOffer func(context.Context, *link, []*wirepb.Object) error
	epochs      func() []fid.Epoch
	log         *slog.Logger

	running sync.WaitGroup // the polls that pollOSTs has started
}

func (po *poller) pollOSTs(v *view) {
	for ost := range v.osts {
		if l := po.osts.link(ost); l.needsPoll() && l.polling.CompareAndSwap(false, true) {
			po.running.Go(func() {
				defer l.polling.Store(false)
				if err := po.poll(l); err != nil { // The news stay, so the next tick asks again.
					po.log.Debug("asking an OST for its damaged files", "err", err)
				}
			})
		}
	}
}

// poll fetches the OST's state and its list of damaged files, and decides on the outdated objects that it offers.
func (po *poller) poll(l *link) error {
	news := l.News() // Before the requests: what the OST finds during them must cause another poll.
	isNew := l.hasNews()
	state, err := po.fetchState(l)
	if err != nil || state.Recovering {
		return err
	}
	if err := po.decideOffer(po.ctx, l, state.Offer); err != nil {
		return err
	}
	if err := po.dismissUnneeded(l); err != nil { // The repairs below must not depend on that.
		po.log.Warn("looking for damage of objects that no file has", "ost", l.Name(), "err", err)
	}
	var damageSeen time.Time
	for request, more := (&wirepb.DamagedRequest{}), true; more; {
		var page wirepb.DamagedReply
		if err := l.do(&rpc.Request{Op: wire.OpDamaged, Body: request, Reply: &page}); err != nil {
			return err
		}
		for key := range slices.Chunk(page.Fids, fid.KeySize) {
			if f, err := fid.FromKey(key); err == nil {
				po.dismissUnread(l, f)
				if isNew {
					po.queue.noteDamage(f)
				}
			}
			damageSeen = time.Now()
			request.After = key
		}
		more = page.More && len(page.Fids) > 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.news = news
	l.damageSeen = damageSeen
	return nil
}

// fetchState sends STATE, and passes the refusals to their files' jobs.
func (po *poller) fetchState(l *link) (*wirepb.HealReply, error) {
	state, _, err := l.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_STATE})
	for _, r := range state.GetRefusals() {
		po.queue.noteFence(fid.FID{Seq: fid.Seq(r.Seq), OID: r.Oid}, r.Fence)
	}
	return state, err
}

// survey asks the OSTs that are up for their state, so that the view that it returns knows those that have just
// connected.
func (po *poller) survey() (*view, map[layout.OSTIndex]uint64) {
	used := map[layout.OSTIndex]uint64{}
	for ost := range po.osts.refresh().osts {
		if state, err := po.fetchState(po.osts.link(ost)); err == nil {
			used[ost] = state.ObjectBytes
		}
	}
	return po.osts.view.Load(), used
}
