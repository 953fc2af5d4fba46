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

// dismissUnneeded takes those objects with damaged history off the OST's list that no file has, and that none can take back.
func (l *link) dismissUnneeded() error {
	for request := (&wirepb.HealRequest{Verb: wirepb.HealRequest_DISMISS}); ; {
		reply, _, err := l.heal(request)
		if errors.Is(err, status.Invalid) || errors.Is(err, status.NotSupport) { // The OST is of 0.3.0 or before.
			return nil
		}
		if err != nil {
			return err
		}
		if request.Dismissed, err = l.h.unneededAmong(l.Index(), reply.DamagedHistory); len(request.Dismissed) == 0 {
			return err
		}
	}
}

func (h *Healer) unneededAmong(ost layout.OSTIndex, objects []*wirepb.Object) ([]*wirepb.Object, error) {
	stripeOf := func(o *wirepb.Object) layout.Stripe {
		return layout.Stripe{OST: ost, Object: fid.ObjectID{Group: o.Group, ID: o.Id}}
	}
	kept := h.o.OSTs.KeptRanges()
	objects = slices.DeleteFunc(objects, func(o *wirepb.Object) bool {
		isKept := slices.ContainsFunc(kept, func(r osp.Kept) bool { return contains(r, stripeOf(o)) })
		return isKept || h.mayHave(fid.FID{Seq: fid.Seq(o.OwnerSeq), OID: o.OwnerOid}, stripeOf(o))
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
	ctx, stopWatching := context.WithCancel(h.ctx)
	defer stopWatching()
	err := h.o.Files.WatchOSTs(ctx, []layout.OSTIndex{ost}, func(_ fid.FID, _, now *layout.Layout) {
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
func (h *Healer) mayHave(f fid.FID, object layout.Stripe) bool {
	file, err := h.o.Files.File(f)
	if err != nil {
		return !errors.Is(err, heal.ErrGone)
	}
	return slices.ContainsFunc(slices.Collect(file.Layout.Objects), func(c layout.Copy) bool { return c.Stripe == object })
}

// dismissUnread has the OST take a file off its list, if nobody reads the damage: it is in a shard that the layout has given up, or only in
// versions that nobody can read. Other files with copies are repaired first: see recheckAfterRepair.
func (l *link) dismissUnread(f fid.FID) {
	file, err := l.h.o.Files.File(f)
	if err != nil {
		return
	}
	for c := range file.Layout.Objects {
		if c.OST == l.Index() && isLostShard(&file.Layout, c) { // Its replacement may have to wait for an OST.
			l.dismiss(f, c, nil)
		}
	}
	if file.Layout.HasCopies() || len(l.h.o.Epochs()) == 0 {
		return
	}
	for c := range file.Layout.Objects {
		if c.OST != l.Index() {
			continue
		}
		if epochs, err := l.h.o.Files.EpochsRead(f, c.Stripe); err == nil {
			l.dismiss(f, c, epochs)
		}
	}
}

// recheckAfterRepair is member.recheck for a mirror's copy. Damage that no copy could repair does not count if nobody reads it.
func (w work) recheckAfterRepair(m *member) error {
	damage := m.recheck()
	if !errors.Is(damage, errDamaged) || len(w.o.Epochs()) == 0 {
		return damage
	}
	f := w.x.file.FID
	epochs, err := w.o.Files.EpochsRead(f, m.Stripe)
	if err != nil {
		return damage
	}
	m.link.dismiss(f, m.Copy, epochs)
	return m.recheck()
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
