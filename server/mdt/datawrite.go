package mdt

import (
	"bytes"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// draft is the data of one file while the extents of a report change it. Each piece is read and put once, however many of them meet it.
type draft struct {
	record.Data
	o    *op
	file fid.FID
	// changed are the pieces that differ from what is stored, in the order of their numbers.
	changed []draftPiece
}

// draftPiece has the bytes of a piece in memory of the Env, with room for all of it; nil for one that goes.
type draftPiece struct {
	number int
	bytes  []byte
}

// writeData puts what the extents of a report make of n's pieces, and changes n's section, which the caller puts.
func (o *op) writeData(n *record.Inode, r *wirepb.SizeReport) error {
	d := &o.draft
	d.Data, d.o, d.file, d.changed = n.Data(), o, n.FID, d.changed[:0]
	end := uint64(n.OnMDT())
	for _, x := range r.Data {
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
			o.tx.Put(o.h.tables.Data, o.pieceKey(n.FID, p.number), p.bytes)
		case d.Pieces.Has(p.number):
			o.tx.Delete(o.h.tables.Data, o.pieceKey(n.FID, p.number))
		}
		d.Pieces.Set(p.number, p.number+1, len(p.bytes) > 0)
	}
	d.Version, d.Mtime = o.nextVersion(d.Version), max(d.Mtime, r.DataMtime)
	n.SetData(o.e, &d.Data)
	return nil
}

// apply makes one change, in a component that ends at end.
func (d *draft) apply(x *wirepb.DataExtent, end uint64) error {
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
func blocksTo(offset int) int { return (offset + wire.DataBlock - 1) / wire.DataBlock }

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
	d.Blocks.Set(offset/wire.DataBlock, blocksTo(end), true)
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
	whole := end / wire.DataBlock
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
		if stored, err = d.o.piece(d.file, &d.Data, number); len(stored) > 0 {
			p.bytes = append(d.room(number), stored...)
		}
	}
	return p, max(offset, start) - start, min(end, next) - start, err
}

// room is empty memory that a piece fits in.
func (d *draft) room(number int) []byte {
	return d.o.e.Alloc(record.PieceStart(number+1) - record.PieceStart(number))[:0]
}

// load is what the reports of one request bring.
type load struct {
	// files is how many reports have data, bytes how much.
	files, bytes int
	// pure: they say nothing else. check: one of them may be refused for want of space.
	pure, check bool
}

// loadOf sums up what reports bring, and refuses more than a request may.
func loadOf(reports []*wirepb.SizeReport) (load, error) {
	l, extents := load{pure: true}, 0
	for _, r := range reports {
		l.pure = l.pure && len(r.Data) > 0 && r.Valid == 0 && !r.Done && r.Handle == 0
		if len(r.Data) > 0 {
			l.files, l.bytes, extents = l.files+1, l.bytes+bytesOf(r), extents+len(r.Data)
			l.check = l.check || r.Check
		}
	}
	if l.bytes > wire.DataMax || extents > wire.DataExtentsMax {
		return l, status.Errorf(status.TooBig, "mdt: %d bytes of data in %d extents at once, %d in %d are the most", l.bytes, extents, wire.DataMax, wire.DataExtentsMax)
	}
	return l, nil
}

func bytesOf(r *wirepb.SizeReport) (size int) {
	for _, x := range r.Data {
		size += len(x.Bytes)
	}
	return size
}

// takeData puts the data of a report into the transaction, and notes what limits have to allow for it. It changes nothing else, so the
// request can still be refused. full says that the device has only its reserve left.
func (o *op) takeData(f *reportedFile, r *wirepb.SizeReport, full bool) error {
	st := o.h.opens.standing(f.FID, o.xs)
	if !st.writer {
		return status.Errorf(status.BadHandle, "mdt: data for %v from a client that is no writer of it", f.FID)
	}
	o.behind(st.swapped)
	before := f.Space()
	if err := o.writeData(&f.Inode, r); err != nil {
		return err
	}
	if f.grown = f.Space() - before; f.grown <= 0 || !r.Check {
		return nil
	}
	if full {
		return status.Errorf(status.NoSpace, "mdt: %s has no space for data", o.h.o.Name)
	}
	if !r.Exempt {
		o.needs(&f.Inode, f.grown)
	}
	return nil
}

// replayData writes what the reports of a replay bring for n, and tells whether there is any. Bytes for a component that the file does not have are
// left out, so that those of other files are not refused with them: that takes a lost exchange of layouts, which commit on share rules out.
func (o *op) replayData(n *record.Inode, reports []*wirepb.SizeReport) bool {
	i := slices.IndexFunc(reports, func(r *wirepb.SizeReport) bool { return reportFID(r) == n.FID })
	if i < 0 || len(reports[i].Data) == 0 {
		return false
	}
	before := n.Space()
	err := o.writeData(n, reports[i])
	reports[i].Seq = 0 // Once, however many outcomes name the file.
	if err != nil {
		o.h.stats.vbrRefused.Inc()
		o.h.log.Error("data of a replay is lost", "target", o.h.o.Name, "peer", o.x.Peer, "err", err)
		return false
	}
	o.chargeSpace(n, n.Space()-before)
	return true
}
