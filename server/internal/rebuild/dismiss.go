package rebuild

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
)

// dismissUnneeded takes those objects with damaged history off the OST's list that no file has, and that none can take
// back.
func (po *poller) dismissUnneeded(l *link) error {
	for request := (&wirepb.HealRequest{Verb: wirepb.HealRequest_DISMISS}); ; {
		reply, _, err := l.heal(request)
		if errors.Is(err, status.Invalid) || errors.Is(err, status.NotSupport) { // The OST is of 0.3.0 or before.
			return nil
		}
		if err != nil {
			return err
		}
		if request.Dismissed, err = po.unneededAmong(l.Index(), reply.DamagedHistory); len(request.Dismissed) == 0 {
			return err
		}
	}
}

func (po *poller) unneededAmong(ost layout.OSTIndex, objects []*wirepb.Object) ([]*wirepb.Object, error) {
	stripeOf := func(o *wirepb.Object) layout.Stripe {
		return layout.Stripe{OST: ost, Object: fid.ObjectID{Group: o.Group, ID: o.Id}}
	}
	kept := po.objects.KeptRanges()
	objects = slices.DeleteFunc(objects, func(o *wirepb.Object) bool {
		isKept := slices.ContainsFunc(kept, func(r osp.Kept) bool { return contains(r, stripeOf(o)) })
		return isKept || po.mayHave(fid.FID{Seq: fid.Seq(o.OwnerSeq), OID: o.OwnerOid}, stripeOf(o))
	})
	if len(objects) == 0 {
		return nil, nil
	}
	// Another file than the one that an object names may have it, as after a migration.
	var mu sync.Mutex
	unneeded := map[layout.Stripe]*wirepb.Object{}
	for _, o := range objects {
		unneeded[stripeOf(o)] = o
	}
	ctx, stopWatching := context.WithCancel(po.ctx)
	defer stopWatching()
	err := po.files.WatchOSTs(ctx, []layout.OSTIndex{ost}, func(_ fid.FID, _, now *layout.Layout) {
		if now == nil {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		for c := range now.Objects {
			delete(unneeded, c.Stripe)
		}
	})
	if err != nil {
		return nil, err
	}
	mu.Lock()
	defer mu.Unlock()
	return slices.Collect(maps.Values(unneeded)), nil
}

// mayHave reports whether a file has an object, or cannot be read.
func (po *poller) mayHave(f fid.FID, object layout.Stripe) bool {
	file, err := po.files.File(f)
	if err != nil {
		return !errors.Is(err, heal.ErrGone)
	}
	return slices.ContainsFunc(slices.Collect(file.Layout.Objects), func(c layout.Copy) bool { return c.Stripe == object })
}

// dismissUnread has the OST take a file off its list, if nobody reads the damage: it is in a shard that the layout has
// given up, or only in versions that nobody can read. Other files with copies are repaired first: see
// recheckAfterRepair.
func (po *poller) dismissUnread(l *link, f fid.FID) {
	file, err := po.files.File(f)
	if err != nil {
		return
	}
	for c := range file.Layout.Objects {
		if c.OST == l.Index() && isLostShard(&file.Layout, c) { // Its replacement may have to wait for an OST.
			l.dismiss(f, c, nil)
		}
	}
	if file.Layout.HasCopies() || len(po.epochs()) == 0 {
		return
	}
	for c := range file.Layout.Objects {
		if c.OST != l.Index() {
			continue
		}
		if epochs, err := po.files.EpochsRead(f, c.Stripe); err == nil {
			l.dismiss(f, c, epochs)
		}
	}
}

// isLostShard reports whether an object of a layout is a data shard that is decoded instead of read.
func isLostShard(l *layout.Layout, object layout.Copy) bool {
	c, _ := l.FindCopy(object.Stripe)
	if c == nil || !c.Coded() || c.IsParity(object.Index) {
		return false
	}
	shard, isRead := c.ShardAt(object.Index)
	return !isRead && shard.Stripe == object.Stripe
}

// dismiss sends DISMISS for an object of a file, which is read in these epochs. After an error the damage stays listed.
func (l *link) dismiss(f fid.FID, c layout.Copy, epochs []fid.Epoch) {
	holders := new(wirepb.HistoryRequest)
	for _, epoch := range epochs {
		holders.Epochs = append(holders.Epochs, uint32(epoch))
	}
	object := &wirepb.Object{Group: c.Object.Group, Id: c.Object.ID, OwnerSeq: uint64(f.Seq), OwnerOid: f.OID}
	_, _, _ = l.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_DISMISS, Object: object, History: holders})
}
