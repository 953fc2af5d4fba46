package undo

import (
	"bytes"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/crc32c"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/store"
)

// past is one object's history while its shard is held, with the changes that are not published yet.
type past struct {
	s       *Store
	e       *env.Env
	ob      *ofd.Object
	id      fid.ObjectID
	state   *state
	live    ofd.Attr
	headers []header
	files   map[fid.Epoch]store.Object
	buffer  *[segmentBytes]byte

	newHeaders []header
	changed    []*segment
	written    []store.Object
	usage      history.Usage
	// mustBeOnDisk says that the object's change has to wait for the commit, as it does for images.
	mustBeOnDisk bool
	// overdraws lets new images use the disk's reserve.
	overdraws bool
}

// open reads the headers of an acquired object. close must follow.
func (s *Store) open(e *env.Env, ob *ofd.Object) (*past, error) {
	p := &past{s: s, e: e, ob: ob, id: ob.ID(), live: s.ofd.Objects.Attr(ob)}
	var err error
	p.headers, err = s.headers(e, p.id)
	p.state = s.state.Load()
	return p, err
}

func (p *past) close() {
	for _, f := range p.files {
		_ = f.Close() // What matters was flushed.
	}
	if p.buffer != nil {
		p.s.buffers.Put(p.buffer)
	}
}

// headerAt is the header of the object's version in an epoch.
func (p *past) headerAt(epoch fid.Epoch) header {
	if h := headerAt(p.headers, epoch); h != nil {
		return *h
	}
	return headerOf(&p.live)
}

// isSound reports whether the object's version in a cut is not void.
func (p *past) isSound(c *Cut) bool {
	h := p.headerAt(c.Epoch)
	return p.s.state.Load().isSound(p.id, c, &h) // A scan since open may have found a loss.
}

// needHeader gives an epoch a header of its own, which changes no version.
func (p *past) needHeader(epoch fid.Epoch) {
	if h := p.headerAt(epoch); h.epoch != epoch {
		p.setHeader(epoch, h)
	}
}

func (p *past) setHeader(epoch fid.Epoch, h header) {
	h.epoch = epoch
	p.newHeaders = append(p.newHeaders, h)
	i, found := slices.BinarySearchFunc(p.headers, epoch, func(h header, epoch fid.Epoch) int { return int(h.epoch) - int(epoch) })
	if found {
		p.headers[i] = h
	} else {
		p.headers = slices.Insert(p.headers, i, h)
	}
}

// file opens an undo file. The error is store.ErrNotFound if there is none, unless create is set.
func (p *past) file(epoch fid.Epoch, create bool) (store.Object, error) {
	if f := p.files[epoch]; f != nil {
		return f, nil
	}
	if p.id.ID >= 1<<fileIDBits || p.id.Group >= fileGroupBit {
		return nil, status.Errorf(status.NotSupport, "the number of object %v is too high for snapshots", p.id)
	}
	files, id := p.s.o.Device.Objects(), fileOf(p.id, epoch)
	f, err := files.Open(id)
	if errors.Is(err, store.ErrNotFound) && create {
		if err = files.Create([]fid.ObjectID{id}); err == nil {
			f, err = files.Open(id)
		}
	}
	if err != nil {
		return nil, err
	}
	if p.files == nil {
		p.files = map[fid.Epoch]store.Object{}
	}
	p.files[epoch] = f
	return f, nil
}

// content is blocks of one segment. The bytes of those without data are zeros.
type content struct {
	kinds [segmentBlocks]kind
	bytes *[segmentBytes]byte
}

func (c *content) run(first, end int) []byte { return c.bytes[first*blockBytes : end*blockBytes] }

func (c *content) mark(first, end int, k kind) {
	for i := first; i < end; i++ {
		c.kinds[i] = k
	}
	if k != imageData {
		clear(c.run(first, end))
	}
}

// without returns those of blocks that are not of a kind.
func (c *content) without(blocks *Blocks, k kind) (rest Blocks) {
	for i := range segmentBlocks {
		if blocks.Has(i) && c.kinds[i] != k {
			rest.Add(i)
		}
	}
	return rest
}

// read reads blocks of a segment as an epoch has them, whatever the object's size was then. Damaged ones are lost. The
// result is valid until the next read.
func (p *past) read(index uint64, blocks *Blocks, list layers, epoch fid.Epoch) (*content, error) {
	if p.buffer == nil {
		p.buffer = p.s.buffers.Get().(*[segmentBytes]byte)
	}
	c := &content{bytes: p.buffer}
	for first, end := range blocks.runs {
		for first < end {
			from, next := list.image(first, epoch), first+1
			for next < end && list.image(next, epoch) == from {
				next++
			}
			var err error
			if from == nil {
				err = p.readLive(c, index, first, next)
			} else {
				err = p.readImages(c, from, first, next)
			}
			if err != nil {
				return nil, err
			}
			first = next
		}
	}
	return c, nil
}

func (p *past) readLive(c *content, index uint64, first, end int) error {
	start, size := index*segmentBytes+uint64(first)*blockBytes, p.ob.Size()
	ext := extent.Extent{Start: start, End: min(start+uint64(end-first)*blockBytes, size)}
	if ext.Empty() {
		c.mark(first, end, imageHole)
		return nil
	}
	within := first + int(ofd.WholeBlocks(ext).Len()/blockBytes)
	c.mark(within, end, imageHole)
	_, err := p.s.ofd.Reader.Read(p.e, p.ob, ext, c.run(first, within), 0)
	switch {
	case ofd.IsDamage(err) && within-first > 1:
		middle := (first + within) / 2
		return errors.Join(p.readLive(c, index, first, middle), p.readLive(c, index, middle, within))
	case ofd.IsDamage(err):
		c.mark(first, within, imageLost)
		return nil
	case err != nil:
		return err
	}
	clear(c.run(first, within)[ext.Len():])
	c.mark(first, within, imageData)
	var host ofd.BlockMap
	for i := first; i < within; i++ {
		if bytes.Count(c.run(i, i+1), []byte{0}) != blockBytes {
			continue
		}
		if host.Kinds == nil {
			if host, err = p.s.ofd.Reader.MapBlocks(p.e, p.ob, ofd.BlockQuery{Extent: ofd.WholeBlocks(ext), Size: size}); err != nil {
				return err
			}
		}
		if host.Kinds[i-first] == ofd.BlockHole {
			c.kinds[i] = imageHole
		}
	}
	return nil
}

func (p *past) readImages(c *content, seg *segment, first, end int) error {
	var data Blocks
	for i := first; i < end; i++ {
		c.mark(i, i+1, seg.kinds[i])
		if seg.kinds[i] == imageData {
			data.Add(i)
		}
	}
	for first, end := range data.runs {
		n := 0
		f, err := p.file(seg.epoch, false)
		if err == nil {
			n, err = f.ReadAt(c.run(first, end), int64(seg.offset(first)))
		}
		if err != nil && !errors.Is(err, store.ErrNotFound) && !ofd.IsDiskFault(err) {
			return err
		}
		for i := first; i < end; i++ {
			if n < (i-first+1)*blockBytes || crc32c.Update(0, c.run(i, i+1)) != seg.sums[i] {
				c.mark(i, i+1, imageLost)
			}
		}
	}
	return nil
}

// put makes blocks of c the images in seg.
func (p *past) put(seg *segment, blocks *Blocks, c *content) error {
	if *blocks == (Blocks{}) {
		return nil
	}
	p.needHeader(seg.epoch)
	before := seg.dataBytes()
	var data Blocks
	for i := range segmentBlocks {
		if !blocks.Has(i) {
			continue
		}
		seg.kinds[i] = c.kinds[i]
		switch c.kinds[i] {
		case imageData:
			seg.sums[i] = crc32c.Update(0, c.run(i, i+1))
			data.Add(i)
		case imageLost:
			_ = p.report(seg.offset(i), detailLost)
		}
	}
	p.note(seg, before)
	if data == (Blocks{}) {
		return nil
	}
	if free, err := p.s.o.Device.Statfs(); err != nil || (!p.overdraws && free.Avail < uint64(max(0, seg.dataBytes()-before))) {
		return errors.Join(err, status.Errorf(status.NoSpace, "%s has no room for the old bytes: see lctl snapshot_list", p.s.o.Name))
	}
	if files, ok := p.s.o.Device.Objects().(store.Overdrawer); ok && p.overdraws {
		end := files.Overdraw(fileOf(p.id, seg.epoch))
		defer end()
	}
	f, err := p.file(seg.epoch, true)
	if err != nil {
		return err
	}
	if !slices.Contains(p.written, f) {
		p.written = append(p.written, f)
	}
	for first, end := range data.runs {
		if err := f.WriteAt(c.run(first, end), int64(seg.offset(first))); err != nil {
			return err
		}
	}
	return nil
}

// note enters a changed segment, whose images took so many bytes before, for publish.
func (p *past) note(seg *segment, before int64) {
	if p.usage == nil {
		p.usage = history.Usage{}
	}
	p.usage[seg.epoch] += seg.dataBytes() - before
	p.changed = append(p.changed, seg)
}

// drop removes images that no snapshot reads from seg, and frees their space.
func (p *past) drop(seg *segment, blocks *Blocks) error {
	before := seg.dataBytes()
	p.forget(seg, blocks)
	if seg.dataBytes() == before {
		return nil
	}
	return p.punch(seg, blocks)
}

// forget removes images from the record seg, and leaves their bytes.
func (p *past) forget(seg *segment, blocks *Blocks) {
	before := seg.dataBytes()
	for first, end := range blocks.runs {
		clear(seg.kinds[first:end])
	}
	p.note(seg, before)
}

// punch frees the space that blocks of seg take in the undo file.
func (p *past) punch(seg *segment, blocks *Blocks) error {
	f, err := p.file(seg.epoch, false)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	for first, end := range blocks.runs { // If the host cannot punch, the space returns with the file.
		_ = f.Fallocate(store.FallocKeepSize|store.FallocPunchHole, int64(seg.offset(first)), int64(end-first)*blockBytes)
	}
	return nil
}

// publish flushes the undo files, and then publishes the changes. It returns 0 if there are none.
func (p *past) publish() (store.Transno, error) {
	for _, f := range p.written {
		if err := p.s.ofd.Committer.SyncFile(f); err != nil {
			return 0, err
		}
	}
	tx, table := p.s.o.Device.Begin(p.e), p.s.o.Tables
	for _, h := range p.newHeaders {
		tx.Put(table, headerKey(p.id, h.epoch), h.encode())
	}
	for _, seg := range p.changed {
		key := segmentKey(p.id, seg.index, seg.epoch)
		if seg.isEmpty() {
			tx.Delete(table, key)
		} else {
			tx.Put(table, key, seg.encode())
		}
	}
	for epoch, size := range p.usage {
		p.s.book.AddUsage(tx, p.e, epoch, size)
	}
	return p.s.publish(tx)
}

// report lists the object as damaged, and returns the error for a reader.
func (p *past) report(offset uint64, detail string) error {
	p.s.o.Report(ofd.Damage{Kind: ofd.DamageHistory, Object: p.id, File: p.live.Owner.File, Offset: offset, Detail: detail})
	return status.Errorf(status.IO, "%s: object %v: %s", p.s.o.Name, p.id, detail)
}
