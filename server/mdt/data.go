package mdt

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

func (o *op) pieceKey(f fid.FID, piece int) []byte {
	return binary.BigEndian.AppendUint16(f.AppendKey(o.e.Alloc(record.PieceKeySize)[:0]), uint16(piece))
}

// nextVersion is a version above was. It follows the clock, so that the version of a change that a crash has taken is not given to another one.
func (o *op) nextVersion(was uint64) uint64 {
	return max(was+1, uint64(max(o.now.Sec, 0))*1e9+uint64(o.now.Nsec))
}

// piece reads one piece of f. The result must not be changed.
func (o *op) piece(f fid.FID, d *record.Data, piece int) ([]byte, error) {
	switch {
	case piece == 0:
		return d.Inline, nil
	case !d.Pieces.Has(piece):
		return nil, nil
	}
	v, err := o.h.dev.Get(o.e, o.h.tables.Data, o.pieceKey(f, piece))
	switch {
	case errors.Is(err, store.ErrNotFound):
		return nil, fmt.Errorf("%w: the bytes of %v from %d on are not there", record.ErrFormat, f, record.PieceStart(piece))
	case err != nil:
		return nil, fmt.Errorf("mdt: reading data of %v: %w", f, err)
	}
	return v[:min(len(v), record.PieceBytes)], nil
}

// readAt fills b with the bytes of f from an offset on.
// Precondition: they end at layout.MaxOnMDT or before.
func (o *op) readAt(f fid.FID, d *record.Data, b []byte, offset int) error {
	for len(b) > 0 {
		piece := record.PieceAt(offset)
		v, err := o.piece(f, d, piece)
		if err != nil {
			return err
		}
		part := b[:min(len(b), record.PieceStart(piece+1)-offset)]
		clear(part[copy(part, v[min(len(v), offset-record.PieceStart(piece)):]):])
		b, offset = b[len(part):], offset+len(part)
	}
	return nil
}

// deletePieces puts the end of n's records in the table data.
func (o *op) deletePieces(n *record.Inode) {
	d := n.Data()
	for piece := range d.Records {
		o.tx.Delete(o.h.tables.Data, o.pieceKey(n.FID, piece))
	}
}

// swapData exchanges the bytes that two files of one owner have on the MDT. Both get a version above those that either has had.
func (o *op) swapData(a, b *record.Inode) error {
	da, db := a.Data(), b.Data()
	if da.Version|db.Version == 0 {
		return nil
	}
	o.deletePieces(a)
	o.deletePieces(b)
	da.Version = o.nextVersion(max(da.Version, db.Version))
	db.Version = da.Version
	return errors.Join(o.copyData(b, a.FID, &da), o.copyData(a, b.FID, &db))
}

// copyData gives n the data d of file from.
func (o *op) copyData(n *record.Inode, from fid.FID, d *record.Data) error {
	for piece := range d.Records {
		v, err := o.piece(from, d, piece)
		if err != nil {
			return err
		}
		o.tx.Put(o.h.tables.Data, o.pieceKey(n.FID, piece), v)
	}
	n.SetData(o.e, d)
	return nil
}
