package mdt

import (
	"bytes"
	"fmt"
	"hash/maphash"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// DecodeData reads the key of a record of the table data: whose bytes its value is, and from which offset on.
func DecodeData(k []byte) (f fid.FID, offset int, err error) {
	f, piece, err := record.ParsePieceKey(k)
	return f, record.PieceStart(piece), err
}

// pieceSum is the hash of a piece's number; never 0.
func (c *Checker) pieceSum(piece int) uint32 { return uint32(maphash.Comparable(c.seed, piece)) | 1 }

// piece takes one record of the table data.
func (c *Checker) piece(k, _ []byte) bool {
	f, piece, err := record.ParsePieceKey(k)
	if err != nil {
		c.bad(c.o.Tables.Data, k, fid.FID{}, err)
	} else if i := c.find(f); i >= 0 {
		c.nodes.at(i).pieces -= c.pieceSum(piece)
	} else if f != c.stray {
		c.stray = f
		c.add(&Problem{Kind: ProblemData, FID: f, Detail: "data of an inode that is not there", Settled: true})
	}
	return true
}

// fixData removes the pieces that an inode does not list, and makes those zeros that it lists and that are not there.
func (r *Repairer) fixData(f fid.FID) (string, error) {
	o, n := r.o, &r.o.child
	var d record.Data
	if err := o.txn.Get(f, n); err == nil {
		d = n.Data()
	} else if !mdd.IsGone(err) {
		return "", err
	}
	var found record.Bitmap
	stray, lost := 0, 0
	err := r.dev.Scan(env.New(), o.h.tables.Data, o.txn.PieceKey(f, 1), o.txn.PieceKey(f, record.PiecesMax), func(k, _ []byte) bool {
		if _, piece, err := record.ParsePieceKey(k); err == nil && d.Pieces.Has(piece) && piece <= record.PieceAt(d.Size) {
			found.Set(piece, piece+1, true)
		} else {
			o.txn.Tx.Delete(o.h.tables.Data, bytes.Clone(k))
			stray++
		}
		return true
	})
	if err != nil {
		return "", err
	}
	for piece := range d.Records {
		if !found.Has(piece) {
			lost += min(record.PieceStart(piece+1), d.Size) - record.PieceStart(piece)
		}
	}
	if found == d.Pieces {
		return fmt.Sprintf("%d records removed", stray), mustBe(stray > 0)
	}
	d.Pieces, d.Version = found, o.txn.NextVersion(d.Version)
	n.SetData(o.e, &d)
	o.txn.Put(n)
	return fmt.Sprintf("%d bytes are lost, and read as zeros", lost), nil
}
