package undo

import (
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/ofd"
)

// BeforeWrite implements ofd.Preserver.
func (s *Store) BeforeWrite(e *env.Env, ob *ofd.Object, runs []extent.Extent) error {
	s.barrier.enter(e)
	if len(s.state.Load().cuts) == 0 {
		return nil
	}
	err := s.save(e, ob, saving{runs: runs, upTo: fid.MaxEpoch})
	if err == nil {
		err = s.awaitImages(e, ob.ID())
	}
	if err != nil {
		s.barrier.leave()
	}
	return err
}

// After implements ofd.Preserver.
func (s *Store) After() { s.barrier.leave() }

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

// saving says what a change needs saved.
type saving struct {
	runs []extent.Extent
	// zeroes says that the runs become zeros, so that holes need no image.
	zeroes bool
	// upTo is the highest epoch whose snapshot is older than the change.
	upTo fid.Epoch
	// overdraws is ofd.Change.Overdraws.
	overdraws bool
}

// save publishes the header and the images that the snapshots need before a change.
func (s *Store) save(e *env.Env, ob *ofd.Object, what saving) error {
	return s.alter(e, ob, func(p *past) error {
		epochs := p.state.epochs.Within(0, what.upTo)
		if len(epochs) == 0 {
			return nil
		}
		newest := epochs[len(epochs)-1]
		if headerAt(p.headers, newest) == nil || newest != p.state.epochs[len(p.state.epochs)-1] {
			p.needHeader(newest)
		}
		p.overdraws = what.overdraws
		reaches := p.reaches(epochs)
		for _, w := range wantedBlocks(what.runs, reaches) {
			if err := p.saveSegment(w, reaches, newest, what.zeroes); err != nil {
				return fmt.Errorf("saving object %v for its snapshots: %w", ob.ID(), err)
			}
		}
		return nil
	})
}

// alter publishes what fn changes in the history of an acquired object, unless fn fails.
func (s *Store) alter(e *env.Env, ob *ofd.Object, fn func(*past) error) error {
	sh := s.shardOf(ob.ID())
	sh.mu.Lock()
	defer sh.mu.Unlock()
	p, err := s.open(e, ob)
	if err != nil {
		return err
	}
	defer p.close()
	if err := fn(p); err != nil {
		return err
	}
	n, err := p.publish()
	if len(p.changed) > 0 || p.mustBeOnDisk {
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

// reaches covers the bytes that the object has in any of some snapshots, in ascending order.
func (p *past) reaches(epochs history.Epochs) (list []reach) {
	end := uint64(0)
	for _, epoch := range slices.Backward(epochs) {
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

// unsaved returns those of the wanted blocks that a snapshot would read from the live object, and the records of their segment.
func (p *past) unsaved(w wanted, reaches []reach) (needed Blocks, list layers, err error) {
	if list, err = p.s.layers(p.e, p.id, w.index, reaches[len(reaches)-1].epoch); err != nil {
		return needed, nil, err
	}
	for i := range segmentBlocks {
		for len(reaches) > 1 && w.index*segmentBytes+uint64(i)*blockBytes >= reaches[0].ext.End {
			reaches = reaches[1:]
		}
		if w.blocks.Has(i) && list.image(i, reaches[0].epoch) == nil {
			needed.Add(i)
		}
	}
	return needed, list, nil
}

// saveSegment saves the unsaved ones of the wanted blocks.
func (p *past) saveSegment(w wanted, reaches []reach, newest fid.Epoch, zeroes bool) error {
	needed, list, err := p.unsaved(w, reaches)
	if err != nil || needed == (Blocks{}) {
		return err
	}
	p.e.WillWait()
	old, err := p.read(w.index, &needed, nil, 0)
	if err != nil {
		return err
	}
	if zeroes {
		needed = old.without(&needed, imageHole)
	}
	return p.put(list.at(w.index, newest), &needed, old)
}
