package bench

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// delegate has the MDT delegate a new sequence, and returns its first FID and the layout of new files.
func (c *simClient) delegate(ctx context.Context) (fid.FID, []byte, error) {
	var seq wirepb.SeqReply
	if err := c.mdt.Do(ctx, &rpc.Request{Op: wire.OpSeq, Reply: &seq}); err != nil {
		return fid.FID{}, nil, err
	}
	var terms wirepb.DelegateReply
	request := &wirepb.DelegateRequest{Seqs: []uint64{seq.First}, Owners: []*wirepb.QuotaOwner{{}}}
	err := c.mdt.Do(ctx, &rpc.Request{Op: wire.OpDelegate, Body: request, Reply: &terms})
	return fid.FID{Seq: fid.Seq(seq.First), OID: 1}, terms.Layout, err
}

// batchedMax is the most files of fillInBatches: one client holds only so many sequences.
const batchedMax = (wire.DelegatedSeqsMax - 1) * (fid.Width - 1)

// fillInBatches is fill with the requests of a mount that has -o writeback. The client serves no recall, so close it before another one looks.
func (c *simClient) fillInBatches(ctx context.Context, name string, count int, done *atomic.Int64) error {
	dir, layout, err := c.delegate(ctx)
	if err == nil {
		err = c.mdc.Create(ctx, &c.who, fid.Root, name, &mdc.Creation{Mode: unix.S_IFDIR | 0o755, FID: dir}, new(mdc.Entry))
	}
	next := fid.FID{Seq: dir.Seq, OID: dir.OID + 1}
	for made := 0; made < count && err == nil; {
		if next.OID == fid.Width {
			next, layout, err = c.delegate(ctx)
			continue
		}
		batch, now := &wirepb.BatchRequest{Callers: []*wirepb.Caller{{}}, Layouts: [][]byte{layout}}, time.Now().UnixNano()
		for range min(count-made, wire.BatchChangesMax, int(fid.Width-next.OID)) {
			batch.Changes = append(batch.Changes, &wirepb.Change{Kind: uint32(wire.ChangeCreate), TimeNs: now, Ino: next.Ino(), Dir: dir.Ino(),
				Name: []byte(simName(made)), Mode: unix.S_IFREG | 0o644})
			made++
			next.OID++
		}
		var reply wirepb.BatchReply
		err = c.mdt.Do(ctx, &rpc.Request{Op: wire.OpBatch, Body: batch, Reply: &reply})
		if reply.Expired {
			err = errors.New("the MDT is nearly full: name a larger disk with --dir")
		}
		done.Add(int64(len(batch.Changes)))
	}
	return err
}
