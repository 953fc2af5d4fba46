package rebuild

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/internal/mdd"
)

// thawLease is how long an order to thaw outlasts the last request for it. A step that has begun goes on.
const thawLease = 5 * time.Second

// thawOrder is what the writers of a file wait for. It is guarded by Healer.mu.
type thawOrder struct {
	components   []uint32
	began, until time.Time
	name         string
	// failures counts the attempts that were given up. err is the last one's.
	failures             uint8
	err                  error
	bytesDone, bytesLeft uint64
}

// wanted returns the components that a writer still waits for. t may be nil.
func (t *thawOrder) wanted(now time.Time) []uint32 {
	if t == nil || now.After(t.until) {
		return nil
	}
	return t.components
}

// forgetOpen forgets the components that are not sealed any more, which may be coded again before the order ends. t may be nil.
func (t *thawOrder) forgetOpen(l *layout.Layout) {
	if t != nil {
		t.components = slices.DeleteFunc(slices.Clone(t.components), func(id uint32) bool {
			c := l.ByID(id)
			return c == nil || c.Seal == nil
		})
	}
}

// fail ends the wait of all present writers.
func (t *thawOrder) fail(err error) {
	t.components, t.err = nil, err
	t.failures++
}

// noteFailure ends the wait of the writers if another attempt would meet the same error. failures counts those in a row. t may be nil.
func (t *thawOrder) noteFailure(err error, failures int) {
	switch {
	case t == nil:
	case errors.Is(err, status.NoSpace), errors.Is(err, status.Quota):
		t.fail(err)
	case errors.Is(err, errDamaged) && failures >= giveUpAfter:
		t.fail(status.Errorf(status.IO, "%v", err))
	}
}

// serveThaw serves THAW and CUT. The cursor is the count of failures that the sender's wait began with.
func (k *coder) serveThaw(ctx context.Context, f fid.FID, request *wirepb.MirrorRequest) (*wirepb.MirrorReply, error) {
	h := k.h
	file, err := h.o.Files.File(f)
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
			obstacle = cmp.Or(obstacle, h.view.Load().whyUnreadable(c))
		}
	}
	if len(components) == 0 || errors.Is(obstacle, status.IO) {
		return &wirepb.MirrorReply{}, obstacle
	}
	reply, err := k.orderThaw(f, components, request.Cursor, obstacle == nil)
	return reply, cmp.Or(err, obstacle)
}

// whyUnreadable returns an error if a coded component has too few shards in reach: of kind NoOST while it is worth waiting, and else IO.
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

// orderThaw makes or renews an order. If the thaw can run, slower steps give way to it.
func (k *coder) orderThaw(f fid.FID, components []uint32, cursor []byte, canRun bool) (reply *wirepb.MirrorReply, err error) {
	h := k.h
	name := ""
	if len(cursor) == 0 {
		name = h.o.NameOf(f)
	}
	h.consider(f, func(j *job) {
		now := time.Now()
		if j.thaw == nil {
			j.thaw = &thawOrder{name: f.String()}
		}
		t := j.thaw
		k.thawing[j] = struct{}{}
		if len(cursor) > 0 && cursor[0] != t.failures && t.err != nil {
			err = t.err
			return
		}
		if len(t.wanted(now)) == 0 {
			t.components, t.began, j.retry[stepThaw] = nil, now, backoff{}
			t.bytesDone, t.bytesLeft = 0, 0
		}
		t.components = slices.Compact(slices.Sorted(slices.Values(slices.Concat(t.components, components))))
		t.until, t.name, j.thawed = now.Add(thawLease), cmp.Or(name, t.name), true
		if j.cancel != nil && canRun && j.yieldsToThaw() {
			j.cancel()
		}
		reply = &wirepb.MirrorReply{Cursor: []byte{t.failures}, BytesDone: t.bytesDone, BytesLeft: t.bytesLeft}
	})
	return reply, err
}

// yieldsToThaw reports whether the step that is running is interrupted for the file's writers. A thaw that keeps failing, as for lack
// of room, must not keep the file degraded.
func (j *job) yieldsToThaw() bool {
	switch j.step {
	case stepEncode:
		return true
	case stepReconstruct:
		return j.thaw.err == nil
	case stepCompare, stepCopy:
		return j.thaw.err == nil && j.retry[stepThaw].count == 0
	}
	return false
}

// writerWaitsFor reports whether a writer waits for the thaw of a file, and so for all work on it.
func (h *Healer) writerWaitsFor(f fid.FID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	j := h.jobs[f]
	return j != nil && len(j.thaw.wanted(time.Now())) > 0
}

// cut takes their objects from the components behind a size, so that a truncate copies nothing only to discard it. Those without a seal lose
// theirs too, or the file would have a hole meanwhile.
func (k *coder) cut(ctx context.Context, file *heal.File, size uint64) error {
	h, f := k.h, file.FID
	if h.o.Files.IsRetained(f) {
		if !heal.CutsAllObjects(&file.Layout, size) { // The change would find that too, but only after a recall, and the writer keeps asking.
			return mdd.ErrRetained
		}
		return h.o.Files.Retire(ctx, f, size)
	}
	_, err := h.o.Files.Change(ctx, f, func(file *heal.File) error {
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

// thaw gives one coded component its mirrors back. They are filled while parity still protects the data, and count from the change that
// drops it. After a failure the step tidy takes them away again.
func (w work) thaw(ctx context.Context) error {
	c := w.x.toThaw()
	var ts targets
	err := w.chooseMirrors(ctx, c, &ts)
	defer w.incoming.release(ts.transfers)
	var bytes uint64
	for _, t := range ts.transfers {
		bytes += t.bytes
	}
	if err == nil {
		_, parity := c.CodedBlocks()
		err = w.o.Files.CheckQuota(ctx, w.x.file, bytes-min(bytes, parity*512))
	}
	if err != nil {
		ts.cancel()
		return err
	}
	w.expect(bytes)
	file, err := w.change(ctx, func(_ situation, l *layout.Layout) error { return ts.enter(&w.x.file.Layout, l) }, ts.reserved...)
	if err != nil {
		return err
	}
	c = file.Layout.ByID(c.ID)
	passes, err := ts.fill(ctx, w, file, w.express)
	if err != nil {
		return err
	}
	opened, err := w.prepareUnseal(ctx, file, c)
	if err != nil {
		return err
	}
	if _, err := w.confirm(append(passes, opened)); err != nil {
		return err
	}
	_, err = w.change(ctx, func(_ situation, l *layout.Layout) error {
		now := l.ByID(c.ID)
		if !sameObjects(c, now) {
			return errChanged
		}
		unseal(now, opened)
		l.ColdSince = uint32(w.o.Files.Now())
		return nil
	})
	if err == nil {
		w.counters.thawed.Inc()
	}
	return err
}

// chooseMirrors reserves the copies that the stripes lack. A stripe goes without those for which no failure domain is up, as a new file does,
// but not without those that lack room.
func (w work) chooseMirrors(ctx context.Context, c *layout.Component, ts *targets) error {
	for index := range layout.StripeIndex(len(c.Stripes)) {
		old, present := c.ShardAt(index)
		var taken []string
		if present && w.x.osts[old.OST].ready {
			taken = append(taken, w.x.osts[old.OST].Domain)
		}
		free := w.x.countDomains(c, func(o ostState) bool { return isActive(o) && !slices.Contains(taken, o.Domain) })
		if spare := len(w.x.readable(c, c.SetOf(index))) - int(c.SetOf(index).Data); len(taken)+free <= spare {
			return status.Errorf(status.NoSpace, "too few failure domains are active for mirrors that are as safe as its parity")
		}
		for _, m := range c.Mirrors {
			if len(taken) > 0 && m.ID == old.Mirror || free == 0 {
				continue
			}
			free--
			t := transfer{component: c.ID, target: layout.Copy{Index: index, Mirror: m.ID}, places: w.x.shardPlaces(c, taken), bytes: c.BlocksAt(index) * 512}
			err := ts.add(ctx, w, t, func(o transfer) bool { return o.target.Index == index })
			if errors.Is(err, errNoPlace) || errors.Is(err, status.NoSpace) {
				return status.Errorf(status.NoSpace, "there is no room to turn its coded data back into mirrors: %v", err)
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// prepareUnseal readies all objects of a component that can be reached for the end of its seal. Snapshots are about to read their versions again. A
// fence above the seal's tells an MDT that is restored from an earlier backup that its parity is void.
func (w work) prepareUnseal(ctx context.Context, file *heal.File, c *layout.Component) (*pass, error) {
	objects := slices.DeleteFunc(slices.Collect(c.Objects), func(o layout.Copy) bool {
		shard, present := c.ShardAt(o.Index)
		return inSync(o) && (shard == o && !present || !w.x.osts[o.OST].ready)
	})
	p := w.newPass(passSet, file, objects)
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

// expectThaw notes the bytes that a job's thaw has to copy.
func (k *coder) expectThaw(j *job, bytes uint64) {
	h := k.h
	h.mu.Lock()
	defer h.mu.Unlock()
	j.thaw.bytesLeft = bytes
}
