package undo

import (
	"bytes"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/ofd"
)

// This file drops images that equal their live blocks. A truncate or punch leaves such images if it has saved them, and has then failed
// or lost its reservation. A later snapshot needs the same bytes under its own epoch, and the disk may not have room for both.

// vacancy is blocks of a segment whose images no record has any more.
type vacancy struct {
	seg    *segment
	blocks Blocks
}

// DropUnchanged frees the images that a change which makes ext zeros would save once more. It comes before BytesToSave, so that their room
// counts as free.
func (s *Store) DropUnchanged(e *env.Env, id fid.ObjectID, ext extent.Extent) error {
	ob, err := s.ofd.Objects.Acquire(e, id)
	if ob == nil {
		return err
	}
	defer s.ofd.Objects.Release(ob)
	z := zeroing{s: s, e: e, ob: ob}
	for rest := ext; !rest.Empty(); {
		step, err := z.nextStep(&rest)
		if err != nil {
			return err
		}
		if err := s.dropUnchanged(e, ob, saving{runs: []extent.Extent{step}, upTo: fid.MaxEpoch}); err != nil {
			return err
		}
	}
	return nil
}

// dropUnchanged frees the images of older epochs that a save would write once more. It alters no version: the older snapshots read the live
// blocks until the save, and the new images afterwards.
func (s *Store) dropUnchanged(e *env.Env, ob *ofd.Object, what saving) error {
	sh := s.shardOf(ob.ID())
	sh.mu.Lock()
	defer sh.mu.Unlock()
	p, err := s.open(e, ob)
	if err != nil {
		return err
	}
	defer p.close()
	vacancies, err := p.forgetUnchanged(what)
	if err != nil || len(vacancies) == 0 {
		return err
	}
	transno, err := p.publish()
	if err != nil {
		return err
	}
	// The records go before the bytes. After a crash, an image without its bytes would be a lost block of a snapshot.
	if err := s.o.Device.WaitCommitted(s.lifetime, transno); err != nil {
		return err
	}
	for _, v := range vacancies {
		if err := p.punch(v.seg, &v.blocks); err != nil {
			return err
		}
	}
	return nil
}

// forgetUnchanged takes those images out of their records.
func (p *past) forgetUnchanged(what saving) (vacancies []vacancy, err error) {
	epochs := p.state.epochs.Within(0, what.upTo)
	if len(epochs) == 0 {
		return nil, nil
	}
	// After any change of the object, a crash could bring back other live bytes than those that are compared here.
	isUnchangedSince := func(h header) bool {
		return h.epoch < epochs[len(epochs)-1] && h.trust == trustOwn && h.transno == p.live.DataVersion
	}
	if !slices.ContainsFunc(p.headers, isUnchangedSince) {
		return nil, nil
	}
	p.e.WillWait()
	reaches := p.reaches(epochs)
	for _, w := range wantedBlocks(what.runs, reaches) {
		unsaved, _, err := p.unsaved(w, reaches)
		if err != nil {
			return nil, err
		}
		list, err := p.s.layers(p.e, p.id, w.index, 0)
		if err != nil {
			return nil, err
		}
		for _, seg := range slices.Backward(list) {
			last := seg.takeImages(&unsaved)
			if !isUnchangedSince(p.headerAt(seg.epoch)) {
				break
			}
			unchanged, err := p.equalToLive(seg, &last)
			if err != nil {
				return nil, err
			}
			if unchanged != (Blocks{}) {
				p.forget(seg, &unchanged)
				vacancies = append(vacancies, vacancy{seg, unchanged})
			}
		}
	}
	return vacancies, nil
}

// takeImages removes from blocks those of which the segment has an image, and returns them.
func (s *segment) takeImages(blocks *Blocks) (taken Blocks) {
	var rest Blocks
	for i, kind := range s.kinds {
		switch {
		case !blocks.Has(i):
		case kind == noImage:
			rest.Add(i)
		default:
			taken.Add(i)
		}
	}
	*blocks = rest
	return taken
}

// equalToLive returns those of blocks whose images in seg have the same data as the live object. Either may have rotted.
func (p *past) equalToLive(seg *segment, blocks *Blocks) (equal Blocks, err error) {
	if *blocks == (Blocks{}) {
		return equal, nil
	}
	live, err := p.read(seg.index, blocks, nil, 0)
	if err != nil {
		return equal, err
	}
	images := &content{bytes: p.s.buffers.Get().(*[segmentBytes]byte)}
	defer p.s.buffers.Put(images.bytes)
	for first, end := range blocks.runs {
		if err := p.readImages(images, seg, first, end); err != nil {
			return equal, err
		}
		for i := first; i < end; i++ {
			bothHaveData := live.kinds[i] == imageData && images.kinds[i] == imageData
			if bothHaveData && bytes.Equal(live.run(i, i+1), images.run(i, i+1)) {
				equal.Add(i)
			}
		}
	}
	return equal, nil
}
