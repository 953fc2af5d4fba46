package rebuild

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/internal/mdd"
)

// serveThaw serves THAW and CUT. The cursor is the count of failures that the sender's wait began with.
func (k *coder) serveThaw(ctx context.Context, f fid.FID, request *wirepb.MirrorRequest) (*wirepb.MirrorReply, error) {
	file, err := k.files.File(f)
	if err != nil {
		return nil, err
	}
	l := &file.Layout
	sealed := l.Sealed(extent.Extent{Start: request.Start, End: request.End})
	kept := l.Sealed(extent.Extent{End: request.Start})
	if sealed != 0 && request.Verb == wirepb.MirrorRequest_CUT && sealed&kept == 0 {
		if err := k.cut(ctx, file, request.Start); !errors.Is(err, mdd.ErrRetained) {
			return &wirepb.MirrorReply{}, err
		}
	}
	var components []uint32
	var obstacle error
	for i := range l.Components {
		if sealed.Has(i) {
			c := &l.Components[i]
			components = append(components, c.ID)
			obstacle = cmp.Or(obstacle, k.osts.view.Load().whyUnreadable(c))
		}
	}
	if len(components) == 0 || errors.Is(obstacle, status.IO) {
		return &wirepb.MirrorReply{}, obstacle
	}
	reply, err := k.queue.requestThaw(f, components, request.Cursor, obstacle == nil)
	return reply, cmp.Or(err, obstacle)
}

// whyUnreadable returns an error if a coded component has too few shards in reach: of kind NoOST while it is worth
// waiting, and else IO.
func (v *view) whyUnreadable(c *layout.Component) error {
	if !c.Coded() || v.isReadable(c) {
		return nil
	}
	mayReturn := func(o layout.Copy) bool {
		ost, known := v.osts[o.OST]
		return known && (ost.ready || !ost.deactivated)
	}
	for set := range c.Sets {
		if countShards(shardOf(c, set.Index(0)), mayReturn) < int(set.Data) {
			return status.Errorf(status.IO, "more objects of its coded data are lost or on deactivated OSTs than it has parity")
		}
	}
	return status.Errorf(status.NoOST, "more OSTs of its coded data are down than it has parity")
}

// cut takes their objects from the components behind a size, so that a truncate copies nothing only to discard it.
// Those without a seal lose theirs too, or the file would have a hole meanwhile.
func (k *coder) cut(ctx context.Context, file *heal.File, size uint64) error {
	f := file.FID
	if k.files.IsRetained(f) {
		// The change would find that too, but only after a recall, and the writer keeps asking.
		if !heal.CutsAllObjects(&file.Layout, size) {
			return mdd.ErrRetained
		}
		return k.files.Retire(ctx, f, size)
	}
	_, err := k.files.Change(ctx, f, func(file *heal.File) error {
		for i := range file.Layout.Components {
			if c := &file.Layout.Components[i]; c.Extent.Start >= size && len(c.Stripes) > 0 {
				c.Release()
				file.Cut = true
			}
		}
		return nil
	})
	return err
}

// thaw gives one coded component its mirrors back. They are filled while parity still protects the data, and count from
// the change that drops it. After a failure the step tidy takes them away again.
func (k *coder) thaw(ctx context.Context, w work) error {
	c := w.x.toThaw()
	ts := targets{placer: k.placer, view: w.x.view}
	err := k.chooseMirrors(ctx, w, c, &ts)
	defer k.placer.incoming.release(ts.transfers)
	var bytes uint64
	for _, t := range ts.transfers {
		bytes += t.bytes
	}
	if err == nil {
		_, parity := c.CodedBlocks()
		err = k.files.CheckQuota(ctx, w.x.file, bytes-min(bytes, parity*512))
	}
	if err != nil {
		ts.cancel()
		return err
	}
	w.expect(bytes)
	file, err := w.change(ctx, func(_ situation, l *layout.Layout) error {
		return ts.enter(&w.x.file.Layout, l)
	}, ts.reserved...)
	if err != nil {
		return err
	}
	c = file.Layout.ByID(c.ID)
	passes, err := k.fillTargets(ctx, w, file, ts.transfers, k.copier.express)
	if err != nil {
		return err
	}
	opened, err := k.prepareUnseal(ctx, w, file, c)
	if err != nil {
		return err
	}
	if _, err := k.copier.confirm(append(passes, opened)); err != nil {
		return err
	}
	_, err = w.change(ctx, func(_ situation, l *layout.Layout) error {
		now := l.ByID(c.ID)
		if !sameObjects(c, now) {
			return errChanged
		}
		unseal(now, opened)
		l.ColdSince = uint32(k.files.Now())
		return nil
	})
	if err == nil {
		k.counters.thawed.Inc()
	}
	return err
}

// chooseMirrors reserves the copies that the stripes lack. A stripe goes without those for which no failure domain is
// up, as a new file does, but not without those that lack room.
func (k *coder) chooseMirrors(ctx context.Context, w work, c *layout.Component, ts *targets) error {
	for index := range layout.StripeIndex(len(c.Stripes)) {
		old, present := c.ShardAt(index)
		var taken []string
		if present && w.x.osts[old.OST].ready {
			taken = append(taken, w.x.osts[old.OST].Domain)
		}
		free := w.x.countDomains(c, func(o ostState) bool { return isActive(o) && !slices.Contains(taken, o.Domain) })
		if spare := len(w.x.readable(c, c.SetOf(index))) - int(c.SetOf(index).Data); len(taken)+free <= spare {
			return status.Errorf(status.NoSpace,
				"too few failure domains are active for mirrors that are as safe as its parity")
		}
		for _, m := range c.Mirrors {
			hasCopy := len(taken) > 0 && m.ID == old.Mirror
			if hasCopy || free == 0 {
				continue
			}
			free--
			t := transfer{
				component: c.ID, target: layout.Copy{Index: index, Mirror: m.ID}, places: w.x.shardPlaces(c, taken),
				bytes: c.BlocksAt(index) * 512,
			}
			err := ts.add(ctx, t, func(o transfer) bool { return o.target.Index == index })
			if errors.Is(err, errNoPlace) || errors.Is(err, status.NoSpace) {
				return status.Errorf(status.NoSpace, "there is no room to turn its coded data back into mirrors: %v", err)
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// prepareUnseal readies all objects of a component that can be reached for the end of its seal. Snapshots are about to
// read their versions again. A fence above the seal's tells an MDT that is restored from an earlier backup that its
// parity is void.
func (k *coder) prepareUnseal(ctx context.Context, w work, file *heal.File, c *layout.Component) (*pass, error) {
	objects := slices.DeleteFunc(slices.Collect(c.Objects), func(o layout.Copy) bool {
		shard, present := c.ShardAt(o.Index)
		isLost := shard == o && !present
		return inSync(o) && (isLost || !w.x.osts[o.OST].ready)
	})
	p := k.copier.newPass(passSet, file, objects)
	p.fence = file.Layout.Gen
	for _, m := range p.members {
		if !c.IsParity(m.Index) {
			if err := p.setLength(ctx, c, m); err != nil { // Copies have equal mtimes.
				return nil, err
			}
			if err := p.forgetHistory(ctx, m); err != nil {
				return nil, err
			}
		}
		if err := p.holdWhole(ctx, m, p.fence, func(hold) error { return nil }); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// unseal makes the objects of stripes that the pass has opened the component's copies. All others leave the layout.
func unseal(c *layout.Component, opened *pass) {
	c.Copies = nil
	for _, m := range opened.members {
		if o := m.Copy; !c.IsParity(o.Index) {
			o.State = layout.InSync
			c.Copies = append(c.Copies, o)
		}
	}
	c.Unseal()
}
