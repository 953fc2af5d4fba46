package ost

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/target"
)

// fetchTime bounds the wait for a source's bytes. It is below holdTimeDefault, so that the MDT hears of a source that is too slow, and not
// only of a hold that has ended.
const fetchTime = 6 * time.Second

// fetch serves FETCH. What goes wrong at the source or on the way is no error, and is told in r.
func (o *OST) fetch(e *env.Env, x *target.Export, c *rpc.Call, m *wirepb.HealRequest, r *wirepb.HealReply) error {
	id, err := objectOf(m.Object)
	if err != nil {
		return err
	}
	w := wanted{id: id, ext: extent.Extent{Start: m.Start, End: m.End}, write: true, lock: m.Hold}
	if w.ext.Empty() || w.ext.Len() > wire.BulkMax || m.Source == nil {
		return status.Errorf(status.Invalid, "%s: FETCH of bytes %v, or without a source", o.o.Name, w.ext)
	}
	if err := checkRange(w.ext.Start, w.ext.Len()); err != nil {
		return err
	}
	// This renews the hold. It is not kept in use, since clients would then wait for the source beyond the hold's end.
	if err := o.useHold(&scratchOf(e).access, peerOf(x), w); err != nil {
		return err
	}
	o.unlock(e)

	e.WillWait()
	if err := o.sources.fetches.Acquire(c.Context(), 1); err != nil {
		return err
	}
	defer o.sources.fetches.Release(1)
	ctx, cancel := context.WithTimeout(c.Context(), fetchTime)
	defer cancel()
	read := rpc.Request{
		Op:   wire.OpRead,
		Body: &wirepb.ReadRequest{Object: m.Source.Object, Lock: m.Source.Hold, Offset: w.ext.Start, Length: uint32(w.ext.Len())},
		Into: c.BulkBuffer(int(w.ext.Len())),
	}
	if err := o.sources.do(ctx, string(m.Source.Target), &read); err != nil { // It has verified the checksum.
		kind := status.Of(err)
		r.FetchError = []byte(err.Error())
		r.Unreachable = ctx.Err() != nil || kind != status.BadHandle && kind != status.IO && kind != status.NotExist
		return nil
	}
	if read.N == 0 {
		return nil
	}
	c.Bulk = read.Into[:read.N]
	r.Fetched = uint32(read.N)
	return o.writeFetched(e, x, c, m, w)
}

// writeFetched writes c.Bulk as serveWrite does that of an MDT's WRITE.
func (o *OST) writeFetched(e *env.Env, x *target.Export, c *rpc.Call, m *wirepb.HealRequest, w wanted) error {
	if _, ok := o.o.FailPoints.Reach(failpoint.NoSpace, wire.OpWrite.String(), o.o.Name); ok {
		return status.NoSpace
	}
	sc := scratchOf(e)
	object := sc.fresh()
	object.OwnerSeq, object.OwnerOid, object.Stripe = m.Object.OwnerSeq, m.Object.OwnerOid, m.Object.Stripe
	sc.write.Reset()
	sc.write.Object = object
	sc.write.Uid, sc.write.Gid, sc.write.Project = m.Uid, m.Gid, m.Project
	sc.runs = append(sc.runs[:0], extent.Extent{Start: w.ext.Start, End: w.ext.Start + uint64(len(c.Bulk))})
	if err := o.useHold(&sc.access, peerOf(x), w); err != nil {
		return err
	}
	defer o.unlock(e)
	if err := o.write(e, x, c, w.id); err != nil {
		return err
	}
	return o.updateLVB(e, w.id, false)
}
