package undo

import (
	"cmp"
	"errors"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/store"
)

const (
	detailVoid = "this copy lacks its bytes of a snapshot" + detailRemedy
	detailLost = "bytes that only snapshots have are damaged" + detailRemedy
	// detailRemedy follows each detail, since the file is listed by its live name.
	detailRemedy = "; keep the live file, and destroy only the snapshots that cannot read it"
)

// Version is an object as a snapshot has it. It belongs to one goroutine, and keeps first overwrites of the object
// waiting until Close.
type Version struct {
	p      *past
	cut    *Cut
	header header
}

// Open returns the version that an alias names. The error is of kind Stale if the snapshot was destroyed, of kind IO if
// the version is void, and status.NotExist itself if the object does not exist.
func (s *Store) Open(e *env.Env, alias fid.ObjectID) (*Version, error) {
	p, err := s.acquire(e, alias.At(0), false)
	if err != nil {
		return nil, err
	}
	v := &Version{p: p, header: p.headerAt(alias.Epoch())}
	if v.cut, err = p.cut(alias.Epoch()); err == nil {
		err = v.check()
	}
	if err != nil {
		v.Close()
		return nil, err
	}
	return v, nil
}

// acquire acquires an object and holds its shard. release must follow, with the same exclusive.
func (s *Store) acquire(e *env.Env, id fid.ObjectID, exclusive bool) (*past, error) {
	ob, err := s.ofd.Objects.Acquire(e, id)
	if ob == nil {
		return nil, cmp.Or(err, error(status.NotExist))
	}
	if exclusive {
		s.shardOf(id).mu.Lock()
	} else {
		s.shardOf(id).mu.RLock()
	}
	p, err := s.open(e, ob)
	if err != nil {
		p.release(exclusive)
		return nil, err
	}
	return p, nil
}

func (p *past) release(exclusive bool) {
	p.close()
	if exclusive {
		p.s.shardOf(p.id).mu.Unlock()
	} else {
		p.s.shardOf(p.id).mu.RUnlock()
	}
	p.s.ofd.Objects.Release(p.ob)
}

func (p *past) cut(epoch fid.Epoch) (*Cut, error) {
	if c := p.state.cut(epoch); c != nil {
		return c, nil
	}
	return nil, status.Errorf(status.Stale, "%s has no snapshot with the epoch %d", p.s.o.Name, epoch)
}

// Close ends the use of the version.
func (v *Version) Close() { v.p.release(false) }

// check refuses a void version. It follows each scan, which may have met damage.
func (v *Version) check() error {
	if !v.p.isSound(v.cut) {
		return v.p.report(0, detailVoid)
	}
	return nil
}

// Attr returns the version's attributes.
func (v *Version) Attr() ofd.Attr {
	h := &v.header
	return ofd.Attr{
		Size: h.size, Blocks: h.blocks, BlocksAt: h.transno, DataVersion: h.transno, WrittenVersion: h.transno,
		Mtime: h.mtime, Ctime: h.mtime,
		Owner: v.p.live.Owner,
	}
}

// Read is ofd.Reader.Read of the version.
func (v *Version) Read(ext extent.Extent, buf []byte, client uint32) (ofd.Data, error) {
	p, whole := v.p, ofd.WholeBlocks(ext)
	var lists []layers
	changed := ext.End > p.ob.Size()
	for index := ext.Start / segmentBytes; index*segmentBytes < ext.End; index++ {
		list, err := p.s.layers(p.e, p.id, index, v.cut.Epoch)
		if err != nil {
			return ofd.Data{}, err
		}
		lists = append(lists, list)
		changed = changed || len(list) > 0
	}
	if err := v.check(); err != nil {
		return ofd.Data{}, err
	}
	if !changed {
		return p.s.ofd.Reader.Read(p.e, p.ob, ext, buf, client)
	}
	for i, list := range lists {
		index := ext.Start/segmentBytes + uint64(i)
		blocks := blocksOf(index, ext)
		c, err := p.read(index, &blocks, list, v.cut.Epoch)
		if err == nil {
			err = p.checkRead(index, c, list, v.cut.Epoch)
		}
		if err != nil {
			return ofd.Data{}, err
		}
		part := whole.Intersect(segmentExtent(index))
		copy(buf[part.Start-whole.Start:], c.bytes[part.Start%segmentBytes:][:part.Len()])
	}
	return ofd.Data{Bytes: buf[ext.Start-whole.Start:][:ext.Len()]}, nil
}

// checkRead fails if a block that was read is lost. Package ofd has reported those of the live object.
func (p *past) checkRead(index uint64, c *content, list layers, epoch fid.Epoch) error {
	for i, k := range c.kinds {
		offset := index*segmentBytes + uint64(i)*blockBytes
		switch {
		case k != imageLost:
		case list.image(i, epoch) != nil:
			return p.report(offset, detailLost)
		default:
			return status.Errorf(status.IO, "%s: object %v is damaged at %d", p.s.o.Name, p.id, offset)
		}
	}
	return nil
}

// Seek is ofd.Reader.Seek of the version. Lost blocks count as data.
func (v *Version) Seek(off uint64, hole bool) (uint64, error) {
	size := v.header.size
	if off >= size {
		return 0, store.ErrNotFound
	}
	for off < size {
		index, err := v.p.s.nextSegment(v.p.e, v.p.id, off/segmentBytes, v.cut.Epoch)
		if err != nil {
			return 0, err
		}
		var found bool
		if index > off/segmentBytes {
			off, found, err = v.seekLive(extent.Extent{Start: off, End: index * segmentBytes}, hole)
		} else {
			off, found, err = v.seekImages(off, hole)
		}
		if err == nil {
			err = v.check()
		}
		if err != nil {
			return 0, err
		}
		if found {
			break
		}
	}
	if off >= size && !hole {
		return 0, store.ErrNotFound
	}
	return min(off, size), nil
}

// seekLive searches a range without images. It returns the end of the range if that has nothing.
func (v *Version) seekLive(ext extent.Extent, hole bool) (at uint64, found bool, err error) {
	p := v.p
	at, err = p.s.ofd.Reader.Seek(p.e, p.ob, ext.Start, hole)
	switch {
	case errors.Is(err, store.ErrNotFound) && hole:
		return ext.Start, true, nil
	case errors.Is(err, store.ErrNotFound), err == nil && at >= ext.End:
		return ext.End, false, nil
	}
	return at, true, err
}

// seekImages searches from off to the end of its segment.
func (v *Version) seekImages(off uint64, hole bool) (at uint64, found bool, err error) {
	index := off / segmentBytes
	list, err := v.p.s.layers(v.p.e, v.p.id, index, v.cut.Epoch)
	for i := int(off % segmentBytes / blockBytes); i < segmentBlocks && err == nil && !found; {
		seg, next := list.image(i, v.cut.Epoch), i+1
		for seg == nil && next < segmentBlocks && list.image(next, v.cut.Epoch) == nil {
			next++
		}
		end := index*segmentBytes + uint64(next)*blockBytes
		switch {
		case seg == nil:
			off, found, err = v.seekLive(extent.Extent{Start: off, End: end}, hole)
		case (seg.kinds[i] == imageHole) == hole:
			found = true
		default:
			off = end
		}
		i = next
	}
	return off, found, err
}
