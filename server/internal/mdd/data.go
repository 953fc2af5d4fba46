package mdd

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// PieceKey is the key of a piece in the data table.
func (t *Txn) PieceKey(f fid.FID, piece int) []byte {
	return binary.BigEndian.AppendUint16(f.AppendKey(t.Env.Alloc(record.PieceKeySize)[:0]), uint16(piece))
}

// NextVersion is a data version above was. It follows the clock, so that the version of a change lost in a crash is not given to another
// change.
func (t *Txn) NextVersion(was uint64) uint64 {
	return max(was+1, uint64(max(t.Now.Sec, 0))*1e9+uint64(t.Now.Nsec))
}

// piece reads one piece of f. The result must not be changed.
func (t *Txn) piece(f fid.FID, d *record.Data, piece int) ([]byte, error) {
	switch {
	case piece == 0:
		return d.Inline, nil
	case !d.Pieces.Has(piece):
		return nil, nil
	}
	v, err := t.reader(f).Get(t.Env, t.NS.Tables.Data, t.PieceKey(f, piece))
	switch {
	case errors.Is(err, store.ErrNotFound):
		return nil, fmt.Errorf("%w: the bytes of %v from %d on are lost", store.ErrDamaged, f, record.PieceStart(piece))
	case err != nil:
		return nil, fmt.Errorf("mdt: reading data of %v: %w", f, err)
	}
	return v[:min(len(v), record.PieceBytes)], nil
}

// ReadAt fills b with the bytes of f from an offset on.
// Precondition: they end at layout.MaxOnMDT or before.
func (t *Txn) ReadAt(f fid.FID, d *record.Data, b []byte, offset int) error {
	for len(b) > 0 {
		piece := record.PieceAt(offset)
		v, err := t.piece(f, d, piece)
		if err != nil {
			return err
		}
		part := b[:min(len(b), record.PieceStart(piece+1)-offset)]
		clear(part[copy(part, v[min(len(v), offset-record.PieceStart(piece)):]):])
		b = b[len(part):]
		offset = offset + len(part)
	}
	return nil
}

// deletePieces removes n's records from the data table.
func (t *Txn) deletePieces(n *record.Inode) {
	d := n.Data()
	for piece := range d.Records {
		t.Tx.Delete(t.NS.Tables.Data, t.PieceKey(n.FID, piece))
	}
}

// swapData exchanges the bytes that two files of one owner have on the MDT. Both get a version above those that either has had.
func (t *Txn) swapData(a, b *record.Inode) error {
	da, db := a.Data(), b.Data()
	if da.Version|db.Version == 0 {
		return nil
	}
	t.deletePieces(a)
	t.deletePieces(b)
	da.Version = t.NextVersion(max(da.Version, db.Version))
	db.Version = da.Version
	return errors.Join(t.copyData(b, a.FID, &da), t.copyData(a, b.FID, &db))
}

// copyData gives n the data d of file from.
func (t *Txn) copyData(n *record.Inode, from fid.FID, d *record.Data) error {
	for piece := range d.Records {
		v, err := t.piece(from, d, piece)
		if err != nil {
			return err
		}
		t.Tx.Put(t.NS.Tables.Data, t.PieceKey(n.FID, piece), v)
	}
	n.SetData(t.Env, d)
	return nil
}

// Extent is one change of a file's bytes on the MDT: Bytes to write, a number of Zeros, or a Cut, at Offset.
type Extent struct {
	Offset, Zeros uint64
	Bytes         []byte
	Cut           bool
}

// draft is the data of one file while extents change it. Each piece is read and put once, however many of them meet it.
type draft struct {
	record.Data
	t    *Txn
	file fid.FID
	// changed are the pieces that differ from what is stored, in the order of their numbers.
	changed []draftPiece
}

// draftPiece holds a piece's bytes in the Env's memory, with capacity for the whole piece. A piece without bytes is removed.
type draftPiece struct {
	number int
	bytes  []byte
}

// WriteData applies extents, written at mtime (in nanoseconds), to n's pieces and data section. The caller puts n and charges the space. An
// extent outside the component is Invalid.
func (t *Txn) WriteData(n *record.Inode, extents []Extent, mtime int64) error {
	d := &t.draft
	d.Data = n.Data()
	d.t = t
	d.file = n.FID
	d.changed = d.changed[:0]
	end := uint64(n.OnMDT())
	for _, x := range extents {
		if err := d.apply(x, end); err != nil {
			return err
		}
	}
	for _, p := range d.changed {
		switch {
		case p.number == 0:
			d.Inline = p.bytes
			continue
		case len(p.bytes) > 0:
			t.Tx.Put(t.NS.Tables.Data, t.PieceKey(n.FID, p.number), p.bytes)
		case d.Pieces.Has(p.number):
			t.Tx.Delete(t.NS.Tables.Data, t.PieceKey(n.FID, p.number))
		}
		d.Pieces.Set(p.number, p.number+1, len(p.bytes) > 0)
	}
	d.Version = t.NextVersion(d.Version)
	d.Mtime = max(d.Mtime, mtime)
	n.SetData(t.Env, &d.Data)
	if rewrites(extents, end) {
		t.Rewritten = append(t.Rewritten, n.FID)
	}
	return nil
}

// rewrites reports whether extents truncate a file below end, or cover [0, end) in ascending order.
func rewrites(extents []Extent, end uint64) bool {
	covered := uint64(0)
	for _, x := range extents {
		if x.Cut && x.Offset < end {
			return true
		}
		if x.Offset <= covered {
			covered = max(covered, x.Offset+x.Zeros+uint64(len(x.Bytes)))
		}
	}
	return covered == end
}

// apply makes one change, in a component that ends at end.
func (d *draft) apply(x Extent, end uint64) error {
	length := max(uint64(len(x.Bytes)), x.Zeros)
	switch at := int(x.Offset); {
	case len(x.Bytes) > 0 && x.Zeros > 0, x.Cut && length > 0:
		return status.Errorf(status.Invalid, "mdt: an extent of %v has more than one of bytes, zeros and cut", d.file)
	case end == 0 || x.Offset > end || length > end-x.Offset:
		return status.Errorf(status.Invalid, "mdt: %d bytes at %d of %v, which has room for %d on the MDT", length, x.Offset, d.file, end)
	case x.Cut:
		err := d.punch(at, d.Size)
		d.Size = at
		return err
	case len(x.Bytes) > 0:
		return d.write(x.Bytes, at)
	default:
		return d.punch(at, min(at+int(length), d.Size))
	}
}

// blocksTo is how many blocks begin before an offset.
func blocksTo(offset int) int { return (offset + record.DataBlock - 1) / record.DataBlock }

func (d *draft) write(b []byte, offset int) error {
	end := offset + len(b)
	for number := record.PieceAt(offset); number <= record.PieceAt(end-1); number++ {
		p, from, to, err := d.open(number, offset, end)
		if err != nil {
			return err
		}
		if p.bytes == nil {
			p.bytes = d.room(number)
		}
		if had := len(p.bytes); had < to {
			p.bytes = p.bytes[:to]
			clear(p.bytes[min(had, from):from])
		}
		b = b[copy(p.bytes[from:to], b):]
	}
	d.Blocks.Set(offset/record.DataBlock, blocksTo(end), true)
	d.Size = max(d.Size, end)
	return nil
}

// punch makes [offset, end) a hole, which ends with the data or before.
func (d *draft) punch(offset, end int) error {
	if offset >= end {
		return nil
	}
	for number := record.PieceAt(offset); number <= record.PieceAt(end-1); number++ {
		p, from, to, err := d.open(number, offset, end)
		if err != nil {
			return err
		}
		clear(p.bytes[min(from, len(p.bytes)):min(to, len(p.bytes))])
		p.bytes = p.bytes[:len(bytes.TrimRight(p.bytes, "\x00"))]
	}
	whole := end / record.DataBlock
	if end == d.Size {
		whole = blocksTo(end)
	}
	d.Blocks.Set(blocksTo(offset), whole, false)
	return nil
}

// open returns a piece for a change of the file's bytes [offset, end), which are its bytes [from, to). It is read only if some of it stays.
func (d *draft) open(number, offset, end int) (p *draftPiece, from, to int, err error) {
	start, next := record.PieceStart(number), record.PieceStart(number+1)
	i, found := slices.BinarySearchFunc(d.changed, number, func(p draftPiece, n int) int { return p.number - n })
	if !found {
		d.changed = slices.Insert(d.changed, i, draftPiece{number: number})
	}
	p = &d.changed[i]
	if !found && (offset > start || end < min(next, d.Size)) {
		var stored []byte
		if stored, err = d.t.piece(d.file, &d.Data, number); len(stored) > 0 {
			p.bytes = append(d.room(number), stored...)
		}
	}
	return p, max(offset, start) - start, min(end, next) - start, err
}

// room is empty memory that a piece fits in.
func (d *draft) room(number int) []byte {
	return d.t.Env.Alloc(record.PieceStart(number+1) - record.PieceStart(number))[:0]
}
