package mdc

import (
	"context"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// Resume makes this client an active writer of a file again after it has stepped down. It waits until the other clients have given up the file's size.
// Precondition: the MDT has wire.FeatureStepDown, and the caller has no lock of the MDT pinned.
func (m *MDC) Resume(ctx context.Context, f fid.FID) error {
	_, err := m.call(ctx, wire.OpResume, &wirepb.WriterRequest{Seq: uint64(f.Seq), Oid: f.OID}, nil, nil)
	return err
}

// GetattrAfterStepDown is Getattr, before which the MDT asks the file's other writers to step down.
func (m *MDC) GetattrAfterStepDown(ctx context.Context, f fid.FID, out *Entry) error {
	q := wirepb.GetattrRequestFromVTPool()
	defer q.ReturnToVTPool()
	q.Caller = caller(new(Caller))
	q.Seq = uint64(f.Seq)
	q.Oid = f.OID
	q.Want = m.want(out.Want)
	q.AskWriters = true
	return m.entry(ctx, wire.OpGetattr, q, out)
}

// FileWriters are the other clients that have a file open for writing.
type FileWriters struct {
	// Most is the most that any of them may do. An MDT without wire.FeatureStepDown states nothing, and names none.
	Most wire.Writers
	// Some are named, of Count in all.
	Some  []*wirepb.Writer
	Count int
}

// Writers asks the other writers of a file to step down, and describes them.
func (m *MDC) Writers(ctx context.Context, c *Caller, f fid.FID) (FileWriters, error) {
	q := wirepb.GetattrRequestFromVTPool()
	defer q.ReturnToVTPool()
	q.Caller = caller(c)
	q.Seq = uint64(f.Seq)
	q.Oid = f.OID
	q.AskWriters = true
	q.ListWriters = true
	var reply wirepb.EntryReply
	_, err := m.call(ctx, wire.OpGetattr, q, &reply, nil)
	return FileWriters{Most: wire.WritersOf(reply.OtherWriters), Some: reply.Writers, Count: int(reply.WriterCount)}, err
}
