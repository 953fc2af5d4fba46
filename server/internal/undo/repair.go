package undo

import (
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/crc32c"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/ofd"
)

// This file lets the healer compare and copy the versions of an object. It reads and writes blocks whatever a version's
// size is, since an older version may read them through a newer one's images.

// Repairer is one object's history, held exclusively. It belongs to one goroutine.
type Repairer struct{ p *past }

// Repair calls fn with an object's history, and publishes what fn has changed. The OST's next commit covers that. The
// error is status.NotExist itself if the object does not exist.
func (s *Store) Repair(e *env.Env, id fid.ObjectID, fn func(Repairer) error) error {
	p, err := s.acquire(e, id, true)
	if err != nil {
		return err
	}
	defer p.release(true)
	if err := fn(Repairer{p}); err != nil {
		return err
	}
	n, err := p.publish()
	if n != 0 {
		s.shardOf(id).saved = n
		s.ofd.Transnos.Next()
	}
	return err
}

// Description is a version without its bytes.
type Description struct {
	Epoch        fid.Epoch
	Size, Blocks uint64
	Mtime        attr.Time
	// Sound says that the version is not void.
	Sound bool
}

// Describe describes the version of an epoch.
func (m Repairer) Describe(epoch fid.Epoch) (Description, error) {
	c, err := m.p.cut(epoch)
	if err != nil {
		return Description{}, err
	}
	h := m.p.headerAt(epoch)
	return Description{Epoch: epoch, Size: h.size, Blocks: h.blocks, Mtime: h.mtime, Sound: m.p.isSound(c)}, nil
}

// Set gives versions the size, times and soundness of their descriptions. The other versions stay as they are.
func (m Repairer) Set(wanted []Description) error {
	p := m.p
	before := make([]header, len(p.state.epochs))
	for i, epoch := range p.state.epochs {
		before[i] = p.headerAt(epoch)
	}
	for _, d := range wanted {
		if _, err := p.cut(d.Epoch); err != nil {
			return err
		}
	}
	for i, epoch := range slices.Backward(p.state.epochs) { // A new header also stands for the older versions that have none.
		k := slices.IndexFunc(wanted, func(d Description) bool { return d.Epoch == epoch })
		if k >= 0 {
			m.set(&wanted[k])
		} else if p.headerAt(epoch) != before[i] {
			p.setHeader(epoch, before[i])
		}
	}
	return nil
}

func (m Repairer) set(d *Description) {
	now, _ := m.Describe(d.Epoch) // The cut exists.
	if now.Size == d.Size && now.Mtime == d.Mtime && now.Sound == d.Sound {
		return
	}
	h := header{trust: trustNone, size: min(d.Size, ofd.MaxObjectBytes), blocks: d.Blocks, mtime: d.Mtime}
	if d.Sound {
		h.trust = trustVouched
		h.transno = m.p.s.ofd.Transnos.Next()
	}
	m.p.setHeader(d.Epoch, h)
}

// NextImage is the start of the first MiB from off on that has an image for the snapshots from an epoch on, or
// extent.EOF.
func (m Repairer) NextImage(off uint64, epoch fid.Epoch) (uint64, error) {
	index, err := m.p.s.nextSegment(m.p.e, m.p.id, off/segmentBytes, epoch)
	if index == segmentsEnd {
		return extent.EOF, err
	}
	return index * segmentBytes, err
}

// Range is one MiB of an object's history.
type Range struct {
	p     *past
	index uint64
	list  layers
}

// Range reads the records of the MiB that begins at start.
func (m Repairer) Range(start uint64) (*Range, error) {
	if start%segmentBytes != 0 || start >= ofd.MaxObjectBytes {
		return nil, status.Errorf(status.Invalid, "%s: images at %d", m.p.s.o.Name, start)
	}
	list, err := m.p.s.layers(m.p.e, m.p.id, start/segmentBytes, 0)
	return &Range{p: m.p, index: start / segmentBytes, list: list}, err
}

// owns reports whether a record's images are read by the snapshot of an epoch, and by no newer one among some.
func owns(epoch fid.Epoch, among history.Epochs, seg *segment) bool {
	return seg.epoch >= epoch && len(among.Within(epoch, seg.epoch)) == 0
}

// Own returns the blocks that the version of an epoch does not share with the next newer one among those that the caller compares.
// The OST may have more snapshots than that: one that has just been destroyed, or that a restored MDT does not know. Older versions read
// their images too.
func (r *Range) Own(epoch fid.Epoch, among history.Epochs) (own Blocks) {
	for i := range segmentBlocks {
		if seg := r.list.image(i, epoch); seg != nil && owns(epoch, among, seg) {
			own.Add(i)
		}
	}
	return own
}

// Digest reads and describes blocks of a version. The others appear as holes.
func (r *Range) Digest(epoch fid.Epoch, blocks *Blocks) (ofd.BlockMap, error) {
	c, err := r.readVersion(epoch, blocks)
	if err != nil {
		return ofd.BlockMap{}, err
	}
	m := ofd.BlockMap{Kinds: make([]byte, segmentBlocks), Digests: make([]uint64, segmentBlocks)}
	for i, k := range c.kinds {
		switch block := c.run(i, i+1); k {
		case imageData:
			m.Kinds[i] = ofd.BlockData
			m.Digests[i] = ofd.BlockDigest(block, crc32c.Update(0, block)^crc32c.ZeroPage)
		case imageLost:
			m.Kinds[i] = ofd.BlockDamaged
		}
	}
	return m, nil
}

func (r *Range) readVersion(epoch fid.Epoch, blocks *Blocks) (*content, error) {
	if _, err := r.p.cut(epoch); err != nil {
		return nil, err
	}
	return r.p.read(r.index, blocks, r.list, epoch)
}

// Read appends the bytes of blocks of a version to b.
func (r *Range) Read(b []byte, epoch fid.Epoch, blocks *Blocks) ([]byte, error) {
	c, err := r.readVersion(epoch, blocks)
	if err == nil {
		err = r.p.checkRead(r.index, c, r.list, epoch)
	}
	if err != nil {
		return nil, err
	}
	for first, end := range blocks.runs {
		b = append(b, c.run(first, end)...)
	}
	return b, nil
}

// Drop makes blocks of a version those of the next newer one. Older versions that share them change too.
func (r *Range) Drop(epoch fid.Epoch, blocks *Blocks) error {
	for _, seg := range r.list {
		if owns(epoch, r.p.state.epochs, seg) {
			if err := r.p.drop(seg, blocks); err != nil {
				return err
			}
		}
	}
	return nil
}

// Patch is new blocks for a version.
type Patch struct {
	Epoch  fid.Epoch
	Blocks Blocks
	// Kinds has one of ofd's kinds for each of the blocks, and Data the bytes of those with data.
	Kinds, Data []byte
	// KeepOlder leaves the older versions as they are. Otherwise those that share the blocks change too.
	KeepOlder bool
}

// Write applies a patch.
func (r *Range) Write(patch *Patch) error {
	p := r.p
	if _, err := p.cut(patch.Epoch); err != nil {
		return err
	}
	if patch.KeepOlder {
		if err := r.separateOlder(patch); err != nil {
			return err
		}
	}
	c, _ := p.read(r.index, new(Blocks), nil, 0) // It reads nothing.
	kinds, data := patch.Kinds, patch.Data
	for i := range segmentBlocks {
		if !patch.Blocks.Has(i) {
			continue
		}
		switch {
		case len(kinds) == 0 || (kinds[0] == ofd.BlockData && len(data) < blockBytes):
			return status.Errorf(status.Invalid, "%s: a patch of object %v lacks blocks", p.s.o.Name, p.id)
		case kinds[0] == ofd.BlockData:
			c.kinds[i] = imageData
			data = data[copy(c.run(i, i+1), data):]
		case kinds[0] == ofd.BlockHole:
			c.kinds[i] = imageHole
		default:
			c.kinds[i] = imageLost
		}
		kinds = kinds[1:]
	}
	return p.put(r.list.at(r.index, patch.Epoch), &patch.Blocks, c)
}

// separateOlder gives the next older version its own images of the blocks that a patch changes, and puts them on disk:
// the patch may overwrite the images that the two have shared.
func (r *Range) separateOlder(patch *Patch) error {
	p := r.p
	older := p.state.epochs.Within(0, patch.Epoch-1)
	size := uint64(0)
	for _, epoch := range older {
		if p.isSound(p.state.cut(epoch)) {
			size = max(size, p.headerAt(epoch).size)
		}
	}
	if size == 0 {
		return nil
	}
	epoch := older[len(older)-1]
	own := r.Own(epoch, p.state.epochs)
	shared := blocksOf(r.index, extent.Extent{End: size})
	for i := range shared {
		shared[i] &= patch.Blocks[i] &^ own[i]
	}
	if shared == (Blocks{}) {
		return nil
	}
	c, err := p.read(r.index, &shared, r.list, epoch)
	if err == nil {
		err = p.put(r.list.at(r.index, epoch), &shared, c)
	}
	if err != nil {
		return err
	}
	n, err := p.publish()
	if err != nil {
		return err
	}
	p.newHeaders = nil
	p.changed = nil
	p.written = nil
	p.usage = nil
	return p.s.o.Device.WaitCommitted(p.s.lifetime, n)
}
