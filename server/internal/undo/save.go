package undo

import (
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/ofd"
)

// stepBytes is how much of a truncated range is saved at a time. A cut can fall between two steps.
const stepBytes = 16 * segmentBytes

// BeforeWrite implements ofd.Preserver.
func (s *Store) BeforeWrite(e *env.Env, ob *ofd.Object, runs []extent.Extent) error {
	s.barrier.enter(e)
	if len(s.state.Load().cuts) == 0 {
		return nil
	}
	err := s.save(e, ob, runs, false)
	if err == nil {
		err = s.awaitImages(e, ob.ID())
	}
	if err != nil {
		s.barrier.leave()
	}
	return err
}

// BeforeZeroing implements ofd.Preserver.
func (s *Store) BeforeZeroing(ctx context.Context, e *env.Env, ob *ofd.Object, ext extent.Extent) error {
	rest, begun := ext, fid.Epoch(0)
	for {
		s.barrier.enter(e)
		st := s.state.Load()
		if len(st.cuts) == 0 {
			return nil
		}
		if st.highest != begun { // What was saved so far does not serve the new snapshot.
			rest, begun = ext, st.highest
		}
		err := s.saveStep(e, ob, &rest)
		if err == nil && rest.Empty() {
			if err = s.awaitImages(e, ob.ID()); err == nil {
				return nil
			}
		}
		s.barrier.leave()
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// After implements ofd.Preserver.
func (s *Store) After() { s.barrier.leave() }

// saveStep saves the first data of a range that is about to become zeros, and takes it off rest.
func (s *Store) saveStep(e *env.Env, ob *ofd.Object, rest *extent.Extent) error {
	rest.End = min(rest.End, ob.Size())
	if rest.Empty() {
		return s.save(e, ob, nil, true)
	}
	next, err := s.ofd.Reader.NextData(e, ob, rest.Start)
	if err != nil {
		return err
	}
	rest.Start = min(max(rest.Start, next), rest.End)
	step := extent.Extent{Start: rest.Start, End: min(rest.End, rest.Start+stepBytes)}
	rest.Start = step.End
	return s.save(e, ob, []extent.Extent{step}, true)
}

// awaitImages waits until the object's images are on disk, also those that another change has saved. Only the end of
// the OST interrupts it.
func (s *Store) awaitImages(e *env.Env, id fid.ObjectID) error {
	sh := s.shardOf(id)
	sh.mu.RLock()
	saved := sh.saved
	sh.mu.RUnlock()
	if saved <= s.o.Device.Committed() {
		return nil
	}
	e.WillWait()
	return s.o.Device.WaitCommitted(s.lifetime, saved)
}

// save publishes the header and the images that the snapshots need before runs change. With zeroes, holes stay holes,
// and need no image.
func (s *Store) save(e *env.Env, ob *ofd.Object, runs []extent.Extent, zeroes bool) error {
	sh := s.shardOf(ob.ID())
	sh.mu.Lock()
	defer sh.mu.Unlock()
	p, err := s.open(e, ob)
	if err != nil || len(p.state.cuts) == 0 {
		return err
	}
	defer p.close()
	newest := p.state.epochs[len(p.state.epochs)-1]
	if headerAt(p.headers, newest) == nil {
		p.needHeader(newest)
	}
	reaches := p.reaches()
	for _, w := range wantedBlocks(runs, reaches) {
		if err := p.saveSegment(w, reaches, newest, zeroes); err != nil {
			return fmt.Errorf("saving object %v for its snapshots: %w", ob.ID(), err)
		}
	}
	n, err := p.publish()
	if len(p.changed) > 0 {
		sh.saved = max(sh.saved, n)
	}
	return err
}

// reach names the newest snapshot in which the object was long enough to have the bytes of ext. A block there needs saving
// unless it has an image of that epoch or a later one.
type reach struct {
	ext   extent.Extent
	epoch fid.Epoch
}

// reaches covers the bytes that the object has in any snapshot, in ascending order.
func (p *past) reaches() (list []reach) {
	end := uint64(0)
	for i := len(p.state.epochs) - 1; i >= 0; i-- {
		epoch := p.state.epochs[i]
		if size := p.headerAt(epoch).size; size > end {
			list = append(list, reach{ext: extent.Extent{Start: end, End: size}, epoch: epoch})
			end = size
		}
	}
	return list
}

// wanted is the blocks of one segment in which a change meets bytes of a snapshot.
type wanted struct {
	index  uint64
	blocks Blocks
}

func wantedBlocks(runs []extent.Extent, reaches []reach) (list []wanted) {
	if len(reaches) == 0 {
		return nil
	}
	for _, run := range runs {
		run.End = min(run.End, reaches[len(reaches)-1].ext.End)
		for index := run.Start / segmentBytes; !run.Empty() && index*segmentBytes < run.End; index++ {
			if len(list) == 0 || list[len(list)-1].index != index {
				list = append(list, wanted{index: index})
			}
			sum := &list[len(list)-1].blocks
			for i, bits := range blocksOf(index, run) {
				sum[i] |= bits
			}
		}
	}
	return list
}

// saveSegment saves those of the wanted blocks that a snapshot would read from the live object.
func (p *past) saveSegment(w wanted, reaches []reach, newest fid.Epoch, zeroes bool) error {
	list, err := p.s.layers(p.e, p.id, w.index, reaches[len(reaches)-1].epoch)
	if err != nil {
		return err
	}
	seg := list.at(w.index, newest)
	var needed Blocks
	for i := range segmentBlocks {
		for len(reaches) > 1 && seg.offset(i) >= reaches[0].ext.End {
			reaches = reaches[1:]
		}
		if w.blocks.Has(i) && list.image(i, reaches[0].epoch) == nil {
			needed.Add(i)
		}
	}
	if needed == (Blocks{}) {
		return nil
	}
	p.e.WillWait()
	old, err := p.read(w.index, &needed, nil, 0)
	if err != nil {
		return err
	}
	if zeroes {
		needed = old.without(&needed, imageHole)
	}
	return p.put(seg, &needed, old)
}
