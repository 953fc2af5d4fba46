package undo

import (
	"context"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/ofd"
)

// stepBytes is how much of a zeroed range is saved at a time. A cut can fall between two steps.
const stepBytes = 16 * segmentBytes

// zeroing is the progress of a truncate or a punch through the history of its object.
type zeroing struct {
	s   *Store
	e   *env.Env
	ob  *ofd.Object
	ext extent.Extent
	// began is the highest epoch when the change began, if hasBegun. Later snapshots have the change.
	began    fid.Epoch
	hasBegun bool
	// overdraws is ofd.Change.Overdraws.
	overdraws bool
	// onStep, if it is set, follows each step.
	onStep func()
}

// BeforeZeroing implements ofd.Preserver.
func (s *Store) BeforeZeroing(ctx context.Context, e *env.Env, ob *ofd.Object, change ofd.Zeroing) error {
	z := zeroing{s: s, e: e, ob: ob, ext: change.Extent, overdraws: change.Overdraws}
	if change.Reserved {
		z.began, z.hasBegun = s.reservations.take(ob.ID(), change.Extent)
	}
	if err := z.saveAll(ctx); err != nil {
		return err
	}
	err := z.showInLaterSnapshots(change)
	if err == nil && s.HasSnapshots() {
		err = s.awaitImages(e, ob.ID())
	}
	if err != nil {
		s.barrier.leave()
	}
	return err
}

// saveAll publishes the images that the snapshots from before the change need. Unless it fails, it returns within the barrier.
func (z *zeroing) saveAll(ctx context.Context) error {
	rest := z.ext
	for {
		z.s.barrier.enter(z.e)
		st := z.s.state.Load()
		if !z.hasBegun || !st.madeAllCutsAfter(z.began) { // A cut that the OST has missed may be older than the change.
			rest = z.ext
			z.began = st.highest
			z.hasBegun = true
		}
		if len(st.epochs.Within(0, z.began)) == 0 {
			return nil
		}
		step, err := z.nextStep(&rest)
		if err == nil {
			err = z.saveStep(step)
		}
		if err == nil && rest.Empty() {
			return nil
		}
		z.s.barrier.leave()
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if z.onStep != nil {
			z.onStep()
		}
	}
}

func (z *zeroing) saveStep(step extent.Extent) error {
	what := saving{runs: []extent.Extent{step}, zeroes: true, upTo: z.began, overdraws: z.overdraws}
	if err := z.s.dropUnchanged(z.e, z.ob, what); err != nil {
		return err
	}
	return z.s.save(z.e, z.ob, what)
}

// madeAllCutsAfter reports whether the OST has itself made each cut above an epoch.
func (st *state) madeAllCutsAfter(epoch fid.Epoch) bool {
	return !slices.ContainsFunc(st.cuts, func(c Cut) bool { return c.Epoch > epoch && c.Part != Confirmed })
}

// nextStep takes the first range that may have data off rest. It is empty if there is none.
func (z *zeroing) nextStep(rest *extent.Extent) (step extent.Extent, err error) {
	rest.End = min(rest.End, z.ob.Size())
	if rest.Empty() {
		return step, nil
	}
	next, err := z.s.ofd.Reader.NextData(z.e, z.ob, rest.Start)
	if err != nil {
		return step, err
	}
	rest.Start = min(max(rest.Start, next), rest.End)
	step = extent.Extent{Start: rest.Start, End: min(rest.End, rest.Start/segmentBytes*segmentBytes+stepBytes)}
	rest.Start = step.End
	return step, nil
}

// showInLaterSnapshots gives the snapshots that were cut since the change began what the object will have after it. Nobody has read
// those versions, and they need none of the old bytes. Precondition: the caller is within the barrier.
func (z *zeroing) showInLaterSnapshots(change ofd.Zeroing) error {
	later := z.s.state.Load().epochs.Within(z.began, fid.MaxEpoch)
	if len(later) == 0 {
		return nil
	}
	newest := later[len(later)-1]
	for rest := z.ext; !change.Truncates && !rest.Empty(); {
		step, err := z.nextStep(&rest)
		if err != nil {
			return err
		}
		if err := z.s.alter(z.e, z.ob, func(p *past) error { return p.putZeros(step, newest) }); err != nil {
			return err
		}
	}
	return z.s.alter(z.e, z.ob, func(p *past) error {
		p.needHeader(newest)
		for _, h := range slices.Clone(p.headers) {
			if h.epoch > z.began {
				p.setHeader(h.epoch, h.after(change))
			}
		}
		p.mustBeOnDisk = true // A recovery would save the old size, whose bytes may be gone.
		return nil
	})
}

// after is the header of a version that has a change as well.
func (h header) after(change ofd.Zeroing) header {
	h.size = change.SizeAfter(h.size)
	h.blocks = min(h.blocks, ofd.WholeBlocks(extent.Extent{End: h.size}).End/512)
	h.mtime = change.Mtime
	return h
}

// putZeros gives an epoch images in which ext is zeros. It reads only the blocks that ext covers in part.
func (p *past) putZeros(ext extent.Extent, epoch fid.Epoch) error {
	for index := ext.Start / segmentBytes; !ext.Empty() && index*segmentBytes < ext.End; index++ {
		list, err := p.s.layers(p.e, p.id, index, epoch)
		if err != nil {
			return err
		}
		seg := list.at(index, epoch)
		touched := blocksOf(index, ext)
		var edges Blocks
		for i := range segmentBlocks {
			if touched.Has(i) && (seg.offset(i) < ext.Start || seg.offset(i)+blockBytes > ext.End) {
				edges.Add(i)
			}
		}
		c, err := p.read(index, &edges, list, epoch)
		if err != nil {
			return err
		}
		part := ext.Intersect(segmentExtent(index))
		clear(c.bytes[part.Start%segmentBytes:][:part.Len()])
		for i := range segmentBlocks {
			if touched.Has(i) && !edges.Has(i) {
				c.kinds[i] = imageHole
			}
		}
		if err := p.put(seg, &touched, c); err != nil {
			return err
		}
	}
	return nil
}
