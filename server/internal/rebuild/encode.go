package rebuild

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/space"
	"github.com/strakefs/strake/server/internal/heal"
	"golang.org/x/sync/errgroup"
)

// heldBackError says that a component stays mirrored, because parity would not protect what a snapshot has of it.
type heldBackError struct{ component uint32 }

func (heldBackError) Error() string {
	return "a snapshot has older bytes of it, so it stays mirrored until that snapshot is gone"
}

// encoding is one run of the step encode, which codes one component:
//
//  1. A change seals the component and adds its parity objects. Clients have written back by then, and request a
//     thaw before they write again.
//  2. The copies that stay get the seal's fence, which keeps out whoever has an older layout.
//  3. The parity's OSTs compute it, and all OSTs commit.
//  4. A change marks the component as coded, and drops the other copies.
//
// Until the last step the mirrors are whole, so a writer or a crash only costs the work done.
type encoding struct {
	work
	coder *coder
	id    uint32
	// kept has one copy of each stripe.
	kept   []layout.Copy
	parity targets
}

// encode is the step that codes one component.
func (k *coder) encode(ctx context.Context, w work) error {
	err := k.encodeComponent(ctx, w)
	if _, isHeld := errors.AsType[heldBackError](err); isHeld {
		k.heldBack.add(w.x.file.FID, k.nameOf(w.x.file.FID))
	}
	return err
}

func (k *coder) encodeComponent(ctx context.Context, w work) error {
	c := w.x.toEncode()
	e := &encoding{work: w, coder: k, id: c.ID, parity: targets{placer: k.placer, view: w.x.view}}
	err := e.choose(ctx, c)
	defer k.placer.incoming.release(e.parity.transfers)
	if err == nil {
		err = e.checkSnapshots(w.x.file) // Before anything is changed: a file may be held back for weeks.
	}
	if err != nil {
		e.parity.cancel()
		return err
	}
	file, err := w.change(ctx, e.seal, e.parity.reserved...)
	if err != nil {
		return err
	}
	sealed := file.Layout.Clone()
	coded, err := e.compute(ctx, file)
	if err != nil {
		return err
	}
	_, err = w.change(ctx, func(x situation, l *layout.Layout) error {
		c := l.ByID(e.id)
		if x.needsVerification() || !sameObjects(sealed.ByID(e.id), c) || c.Seal.Gen != coded.Gen {
			return errChanged
		}
		c.Seal = coded
		c.Copies = e.kept
		for i := range coded.Objects {
			coded.Objects[i].State = layout.InSync
		}
		coded.Coded = true
		return nil
	})
	if err == nil {
		k.counters.encoded.Inc()
	}
	return err
}

// choose picks the copies that stay, and reserves the parity objects.
func (e *encoding) choose(ctx context.Context, c *layout.Component) error {
	for set := range c.Sets {
		kept, taken, _ := e.x.keptCopies(c, set)
		e.kept = append(e.kept, kept...)
		for shard := int(set.Data); shard < set.Domains(); shard++ {
			t := transfer{
				component: c.ID, target: layout.Copy{Index: set.Index(shard)}, places: e.x.shardPlaces(c, taken),
				bytes: stripe{component: c, index: set.Index(0)}.bytes(e.x.file), makesRoom: true,
			}
			if err := e.parity.add(ctx, t, func(o transfer) bool { return c.SetOf(o.target.Index) == set }); err != nil {
				return err
			}
		}
	}
	return nil
}

func (e *encoding) seal(x situation, l *layout.Layout) error {
	place := slices.IndexFunc(l.Components, func(c layout.Component) bool { return c.ID == e.id })
	if place < 0 || !x.isDue(place) {
		return errChanged
	}
	// An old client that has connected since the plan was made may be among the writers.
	if x.file.Writers && e.coder.files.OldWriters() {
		return errChanged
	}
	l.Components[place].Seal = &layout.Seal{Gen: l.Gen}
	return e.parity.enter(&e.x.file.Layout, l)
}

// compute fences the copies that stay and fills the parity. It returns the seal with the stripes' lengths.
func (e *encoding) compute(ctx context.Context, file *heal.File) (*layout.Seal, error) {
	c := file.Layout.ByID(e.id)
	fenced := e.coder.copier.newPass(passSet, file, e.kept)
	fenced.fence = c.Seal.Gen
	for _, m := range fenced.members {
		err := fenced.holdWhole(ctx, m, fenced.fence, func(h hold) error {
			c.Seal.Shards = append(c.Seal.Shards[:m.Index], layout.Shard{Length: h.state.Size, Blocks: h.state.Blocks})
			c.Seal.MtimeNs = max(c.Seal.MtimeNs, time.Unix(h.state.MtimeSec, int64(h.state.MtimeNsec)).UnixNano())
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	if err := e.checkSizes(file, c); err != nil {
		return nil, err
	}
	if err := e.checkSnapshots(file); err != nil {
		return nil, err
	}
	passes := []*pass{fenced}
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(stripesAtOnce)
	for set := range c.Sets {
		parity := slices.DeleteFunc(slices.Clone(c.Seal.Objects), func(o layout.Copy) bool { return c.SetOf(o.Index) != set })
		p := e.coder.copier.newSetPass(file, c, e.kept[set.Index(0):][:set.Data], parity)
		if !e.x.coding.requested && !e.x.lacksRoom(c, space.Short) {
			p.pace = e.coder.copier.pace
		}
		passes = append(passes, p.pass)
		all.Go(func() error { return p.fillParity(ctx, c) })
	}
	if err := all.Wait(); err != nil {
		return nil, err
	}
	_, err := e.coder.copier.confirm(passes)
	return c.Seal, err
}

// checkSizes refuses to give up a copy of another size than the one that stays. It may be the last trace of a write.
func (e *encoding) checkSizes(file *heal.File, c *layout.Component) error {
	for _, kept := range e.kept {
		s := stripe{component: c, index: kept.Index, copies: c.CopiesOf(kept.Index)}
		copies, err := e.coder.copier.statAll(file, e.x.sources(s))
		if err != nil {
			return err
		}
		if slices.ContainsFunc(copies, func(o statedCopy) bool { return o.size != c.LengthAt(kept.Index) }) {
			return errors.New("its mirrors differ in size: run lfs mirror verify")
		}
	}
	return nil
}

// checkSnapshots returns a heldBackError unless each snapshot that has the component has its present bytes. Later
// snapshots do, once it is sealed.
func (e *encoding) checkSnapshots(file *heal.File) error {
	epochs, known, err := e.coder.files.Readers(file.FID, e.id)
	if err == nil && !known {
		err = heldBackError{e.id}
	}
	if err != nil || len(epochs) == 0 {
		return err
	}
	p := e.coder.copier.newHistoryPass(file, e.kept, epochs)
	for i := range p.members {
		reply, err := p.send(nil, i, 0, &wirepb.HistoryRequest{
			Verb: wirepb.HistoryRequest_DESCRIBE, Epochs: p.epochs,
		}, new(rpc.Request))
		if err != nil {
			return err
		}
		older := func(v *wirepb.ObjectVersion) bool { return !isPresent(v, reply) }
		if reply.Next != extent.EOF || len(reply.Versions) != len(epochs) || slices.ContainsFunc(reply.Versions, older) {
			return heldBackError{e.id}
		}
	}
	return nil
}
