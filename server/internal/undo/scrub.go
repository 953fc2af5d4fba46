package undo

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/ofd"
)

// verifyBytes is about how much one call of Verify reads.
const verifyBytes = 4 * segmentBytes

// VerifyBytes is about how much one pass of Verify reads.
func (s *Store) VerifyBytes() (total int64) {
	usage, _ := s.book.Usage() // It is an estimate.
	for _, size := range usage {
		total += max(size, 0)
	}
	return total
}

// Verify reads the next few MiB of images, and reports their damage. A pass begins with an empty cursor, and is complete
// when next is nil.
func (s *Store) Verify(ctx context.Context, cursor []byte) (next []byte, readBytes int64, err error) {
	e := env.New()
	for ; readBytes < verifyBytes && ctx.Err() == nil; e.Reset() {
		key, err := s.firstKey(e, cursor, nil)
		if key == nil {
			return nil, readBytes, err
		}
		cursor = append(key, 0)
		n, err := s.verifyRecord(e, key, s.state.Load().epochs)
		if err != nil && !isFinding(err) {
			return nil, readBytes, err
		}
		readBytes += max(n, blockBytes)
	}
	return cursor, readBytes, ctx.Err()
}

// isFinding reports whether err concerns one object: it is damaged, outdated or gone.
func isFinding(err error) bool {
	return errors.Is(err, status.IO) || errors.Is(err, status.NotExist) || ofd.IsOutdated(err)
}

// verifyRecord verifies the header or the images with a key for the snapshots of some epochs, and returns how much it has read.
func (s *Store) verifyRecord(e *env.Env, key []byte, readers history.Epochs) (int64, error) {
	id, err := fid.ObjectFromKey(key)
	if err != nil {
		return 0, nil
	}
	p, err := s.acquire(e, id, false)
	if err != nil {
		return 0, err
	}
	defer p.release(false)
	if len(key) != len(segmentKey(id, 0, 0)) {
		return 0, p.checkVersionsOf(readers)
	}
	_, epoch := history.SplitEpoch(key)
	return p.verifySegment(decodeSegment(key, nil).index, epoch, readers)
}

// checkVersions reports the object if a version is void. A version of an object that had never been written is left out,
// since its file is most likely younger than the snapshot, unless the MDT has named the object and its file.
func (p *past) checkVersions() error { return p.checkVersionsOf(p.state.epochs) }

func (p *past) checkVersionsOf(epochs history.Epochs) error {
	for i := range p.state.cuts {
		c := &p.state.cuts[i]
		if !epochs.Has(c.Epoch) {
			continue
		}
		named := c.isUnsure(p.id) && !p.live.Owner.File.IsZero()
		if h := p.headerAt(c.Epoch); !p.isSound(c) && (h.size > 0 || h.transno > 0 || named) {
			return p.report(0, detailVoid)
		}
	}
	return nil
}

// verifySegment reads those images of a record that the snapshot of one of readers needs.
func (p *past) verifySegment(index uint64, epoch fid.Epoch, readers history.Epochs) (int64, error) {
	list, err := p.s.layers(p.e, p.id, index, 0)
	if err != nil {
		return 0, err
	}
	seg := list.at(index, epoch)
	var needed Blocks
	for _, snapshot := range p.state.epochs.Within(0, epoch) {
		if !readers.Has(snapshot) {
			continue
		}
		size := p.headerAt(snapshot).size
		for i := range segmentBlocks {
			if seg.offset(i) < size && list.image(i, snapshot) == seg {
				needed.Add(i)
			}
		}
	}
	c, err := p.read(index, &needed, list, epoch)
	if err != nil {
		return 0, err
	}
	return seg.dataBytes(), p.checkRead(index, c, list, epoch)
}

// Recheck reports whether an object's history is damaged. It begins at the offset where damage was found, so it reads
// little while that is there.
func (s *Store) Recheck(ctx context.Context, id fid.ObjectID, offset uint64) (damaged bool, err error) {
	return s.RecheckFor(ctx, id, s.state.Load().epochs, offset)
}

// RecheckFor is Recheck for the versions of some epochs, which are in ascending order.
func (s *Store) RecheckFor(ctx context.Context, id fid.ObjectID, epochs []fid.Epoch, offset uint64) (damaged bool, err error) {
	e, start := env.New(), segmentKey(id, offset/segmentBytes, 0)
	p, err := s.acquire(e, id, false)
	if err == nil {
		err = p.checkVersionsOf(epochs)
		p.release(false)
	}
	if err == nil {
		err = s.verifyRecords(ctx, e, start, objectKey(id, keyEnd), epochs)
	}
	if err == nil {
		err = s.verifyRecords(ctx, e, objectKey(id, keySegment), start, epochs)
	}
	if isFinding(err) {
		return errors.Is(err, status.IO), nil
	}
	return false, err
}

// verifyRecords verifies the records in [from, to), up to the first error.
func (s *Store) verifyRecords(ctx context.Context, e *env.Env, from, to []byte, readers history.Epochs) error {
	for ; ctx.Err() == nil; e.Reset() {
		key, err := s.firstKey(e, from, to)
		if key == nil {
			return err
		}
		if _, err := s.verifyRecord(e, key, readers); err != nil {
			return err
		}
		from = append(key, 0)
	}
	return ctx.Err()
}

// firstKey returns the first key in [from, to) of the table of images. It is nil if there is none, or an error.
func (s *Store) firstKey(e *env.Env, from, to []byte) (first []byte, err error) {
	err = s.scan(e, from, to, func(key, _ []byte) bool {
		first = bytes.Clone(key)
		return false
	})
	if err != nil {
		return nil, err
	}
	return first, nil
}

// ReadsDamage reports whether the version of one of some epochs reads a block of the live object that is damaged. It begins at the offset
// where damage was found, so it reads little if that is such a block.
func (s *Store) ReadsDamage(ctx context.Context, id fid.ObjectID, epochs []fid.Epoch, offset uint64) (bool, error) {
	e := env.New()
	damaged, size, err := s.segmentHasReadDamage(e, id, epochs, offset/segmentBytes)
	for index := uint64(0); index*segmentBytes < size && !damaged && err == nil; index++ {
		if err := ctx.Err(); err != nil {
			return false, err
		}
		e.Reset()
		damaged, _, err = s.segmentHasReadDamage(e, id, epochs, index)
	}
	return damaged, err
}

// segmentHasReadDamage is ReadsDamage for one segment. It also returns the size of the live object.
func (s *Store) segmentHasReadDamage(e *env.Env, id fid.ObjectID, epochs []fid.Epoch, index uint64) (damaged bool, size uint64, err error) {
	p, err := s.acquire(e, id, false)
	if err != nil {
		return false, 0, err
	}
	defer p.release(false)
	list, err := s.layers(e, id, index, 0)
	if err != nil {
		return false, 0, err
	}
	var read Blocks
	for _, epoch := range epochs {
		within := blocksOf(index, extent.Extent{End: p.headerAt(epoch).size})
		for i := range segmentBlocks {
			if within.Has(i) && list.image(i, epoch) == nil {
				read.Add(i)
			}
		}
	}
	c, err := p.read(index, &read, nil, 0)
	if err != nil {
		return false, 0, err
	}
	return slices.Contains(c.kinds[:], imageLost), p.ob.Size(), nil
}
