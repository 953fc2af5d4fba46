package mdc

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// Data is what the MDT says of the bytes that it keeps of a file.
type Data struct {
	// Size is where they end, layout.MaxOnMDT at most. Version grows with each change.
	Size, Version uint64
	// Gather is the offset up to which space is promised to this client while it is a writer.
	Gather  uint64
	Mtime   attr.Time
	Present Blocks
}

// Blocks is the space that they take, in units of 512 bytes.
func (d *Data) Blocks() uint64 { return uint64(d.Present.Count()) * (BlockSize / 512) }

// take decodes p, which may be nil.
func (d *Data) take(p *wirepb.Data) error {
	if *d = (Data{}); p == nil {
		return nil
	}
	if p.Size > layout.MaxOnMDT || len(p.Present) > 8*len(d.Present) {
		return status.Errorf(status.Protocol, "mdc: %d bytes in %d blocks are more than an MDT keeps of a file", p.Size, 8*len(p.Present))
	}
	d.Size, d.Version, d.Gather, d.Mtime = p.Size, p.Version, p.Gather, attr.TimeOf(time.Unix(0, p.Mtime))
	for i, b := range p.Present {
		d.Present[i/8] |= uint64(b) << (i % 8 * 8)
	}
	return nil
}

// ReadData fills into with a file's bytes on the MDT from their start, and tells how many came. It waits for no client: the caller has the lock.
func (m *MDC) ReadData(ctx context.Context, f fid.FID, job, into []byte, out *Data) (int, error) {
	if err := m.registerForRead(ctx, f); err != nil { // The request has no user, so only an open permits it.
		return 0, err
	}
	q, p := wirepb.ReadDataRequestFromVTPool(), wirepb.ReadDataReplyFromVTPool()
	defer q.ReturnToVTPool()
	defer p.ReturnToVTPool()
	q.Caller = caller(&Caller{Job: job}) // Permission was checked when the file was opened.
	q.Seq, q.Oid, q.Length = uint64(f.Seq), f.OID, uint32(len(into))
	n, err := m.call(ctx, wire.OpReadData, q, p, into)
	if err != nil {
		return 0, err
	}
	return n, out.take(p.Data)
}

// Extent is one change of bytes on the MDT: Bytes are written at Offset, or Zeros bytes there become a hole, or with Cut they all end there.
type Extent struct {
	Offset, Zeros uint64
	Bytes         []byte
	Cut           bool
}

// Write is changes of one file's bytes on the MDT: one at least, with wire.DataMax bytes at most.
type Write struct {
	Extents []Extent
	Mtime   attr.Time
	// Job is as in Caller.
	Job []byte
	// Check lets the MDT refuse them for want of space, and unless Exempt for a limit.
	Check, Exempt bool
	// Covered reports whether the lock is still held that they were made under. It must not wait.
	Covered func() bool
	// Parks and InFlight are those of rpc.Request, for WriteData.
	Parks    bool
	InFlight <-chan struct{}
	// Answer is filled when they were taken.
	Answer Data
}

func (w *Write) size() (n int) {
	for i := range w.Extents {
		n += len(w.Extents[i].Bytes)
	}
	return n
}

// put fills p, whose Data then has memory of the caller's: it must not get into a pool.
func (w *Write) put(p *wirepb.SizeReport) {
	p.DataMtime, p.Check, p.Exempt = w.Mtime.Sec*int64(time.Second)+int64(w.Mtime.Nsec), w.Check, w.Exempt
	p.Job = append(p.Job[:0], w.Job...)
	for _, x := range w.Extents {
		p.Data = append(p.Data, &wirepb.DataExtent{Offset: x.Offset, Bytes: x.Bytes, Zeros: x.Zeros, Cut: x.Cut})
	}
}

// WriteData changes a file's bytes on the MDT, all or nothing. It waits for no client, nor behind a request that does; for an MDT that
// is away until ctx ends.
func (m *MDC) WriteData(ctx context.Context, f fid.FID, w *Write) error {
	return m.send(ctx, []Report{{FID: f, write: w}})
}

func covered(reports []Report) bool {
	for i := range reports {
		if w := reports[i].write; w != nil && !w.Covered() {
			return false
		}
	}
	return true
}

// answerWrites fills the Answers of the reports that brought bytes.
func answerWrites(reports []Report, answers []*wirepb.Data) error {
	for i := range reports {
		if reports[i].write == nil {
			continue
		}
		if len(answers) == 0 {
			return status.Errorf(status.Protocol, "mdc: the answer says nothing of the bytes of %v", reports[i].FID)
		}
		if err := reports[i].write.Answer.take(answers[0]); err != nil {
			return err
		}
		answers = answers[1:]
	}
	return nil
}

// FilesWritten is those of Files whose bytes a request has brought.
func FilesWritten(op wire.Op, body []byte) (list []fid.FID) {
	if op == wire.OpBatch {
		return batchFiles(body, true)
	}
	var q wirepb.ReportSizesRequest
	if op != wire.OpReportSizes || q.UnmarshalVT(body) != nil {
		return nil
	}
	for _, r := range q.Reports {
		if len(r.Data) > 0 {
			list = append(list, fid.FID{Seq: fid.Seq(r.Seq), OID: r.Oid})
		}
	}
	return list
}

// Cargo is a file's gathered bytes, which travel with its queued report unless they have left before.
type Cargo interface {
	// Load gives all of them, nil for none, or reports that they are more than room. After a Write was given nothing changes them until Unload.
	Load(ctx context.Context, room int) (w *Write, fits bool)
	// Unload tells whether the MDT has taken them.
	Unload(w *Write, taken bool)
	// Flush sends them by themselves.
	Flush(ctx context.Context) error
}

// carry delivers the first reports of a batch, as many as there is room for with their bytes, and tells how many. A request with bytes must not wait for
// a client, which may be waiting for these: where it would have to the MDT refuses it, and bytes and reports go one after the other.
func (m *MDC) carry(ctx context.Context, batch []Report) int {
	n, room := 0, wire.DataMax
	for fits := true; n < len(batch); n++ {
		if r := &batch[n]; r.Cargo != nil {
			if r.write, fits = r.Cargo.Load(ctx, room); !fits {
				break
			}
			if r.write != nil {
				room -= r.write.size()
			}
		}
	}
	batch = batch[:max(n, 1)]
	taken := room < wire.DataMax && m.send(ctx, batch) == nil
	for i := range batch {
		if r := &batch[i]; r.write != nil {
			r.Cargo.Unload(r.write, taken)
			r.write = nil
		}
	}
	if taken {
		notify(batch, nil)
		return len(batch)
	}
	for i := range batch {
		for c := batch[i].Cargo; c != nil && status.Of(c.Flush(ctx)) == status.TimedOut && ctx.Err() == nil; {
		}
	}
	m.deliver(ctx, batch)
	return len(batch)
}
