package ost

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/target"
)

// fetchTime bounds the wait for a source's bytes. It is below holdTimeDefault, so that the MDT hears of a source that is too slow, and not
// only of a hold that has ended.
const fetchTime = 6 * time.Second

// fetch is one FETCH or COMBINE being served.
type fetch struct {
	ost     *OST
	mdt     *target.Export
	call    *rpc.Call
	request *wirepb.HealRequest
}

// serve fills bytes of the object id. What goes wrong at the source or on the way is no error, and is told in r.
func (f fetch) serve(e *env.Env, id fid.ObjectID, r *wirepb.HealReply) error {
	o, c, m := f.ost, f.call, f.request
	w := wanted{id: id, ext: extent.Extent{Start: m.Start, End: m.End}, write: true, lock: m.Hold}
	if w.ext.Empty() || w.ext.Len() > wire.BulkMax || m.Source == nil {
		return status.Errorf(status.Invalid, "%s: FETCH of bytes %v, or without a source", o.o.Name, w.ext)
	}
	if err := checkRange(w.ext.Start, w.ext.Len()); err != nil {
		return err
	}
	if err := f.begin(e, w, 1); err != nil {
		return err
	}
	defer o.sources.fetches.Release(1)
	ctx, cancel := context.WithTimeout(c.Context(), fetchTime)
	defer cancel()
	data := c.BulkBuffer(int(w.ext.Len()))
	n, err := f.read(ctx, m.Source, data)
	if err != nil {
		tellFailure(ctx, r, err)
	}
	if err != nil || n == 0 {
		return nil
	}
	c.Bulk = data[:n]
	r.Fetched = uint32(n)
	return f.write(e, w, extent.Extent{Start: w.ext.Start, End: w.ext.Start + uint64(n)})
}

// begin renews the hold, and takes so many places of sources.fetches. The hold is not kept in use, since clients would then wait for the
// source beyond the hold's end.
func (f fetch) begin(e *env.Env, w wanted, places int64) error {
	o := f.ost
	if err := o.useHold(&scratchOf(e).access, peerOf(f.mdt), w); err != nil {
		return err
	}
	o.unlock(e)
	e.WillWait()
	return o.sources.fetches.Acquire(f.call.Context(), places)
}

// read reads a source from the start of the request's range on, and verifies the checksum.
func (f fetch) read(ctx context.Context, source *wirepb.FetchSource, into []byte) (int, error) {
	read := rpc.Request{
		Op:   wire.OpRead,
		Body: &wirepb.ReadRequest{Object: source.Object, Lock: source.Hold, Offset: f.request.Start, Length: uint32(len(into))},
		Into: into,
	}
	err := f.ost.sources.do(ctx, string(source.Target), &read)
	return read.N, err
}

// tellFailure puts the error of a read under ctx into the reply.
func tellFailure(ctx context.Context, r *wirepb.HealReply, err error) {
	kind := status.Of(err)
	r.FetchError = []byte(err.Error())
	isOtherError := kind != status.BadHandle && kind != status.IO && kind != status.NotExist
	r.Unreachable = ctx.Err() != nil || isOtherError
}

// write stores the call's bulk in runs, as serveWrite does that of an MDT's WRITE.
func (f fetch) write(e *env.Env, w wanted, runs ...extent.Extent) error {
	o, c, m := f.ost, f.call, f.request
	if _, ok := o.o.FailPoints.Reach(failpoint.NoSpace, wire.OpWrite.String(), o.o.Name); ok {
		return status.NoSpace
	}
	sc := scratchOf(e)
	object := sc.fresh()
	object.OwnerSeq = m.Object.OwnerSeq
	object.OwnerOid = m.Object.OwnerOid
	object.Stripe = m.Object.Stripe
	sc.write.Reset()
	sc.write.Object = object
	sc.write.Uid = m.Uid
	sc.write.Gid = m.Gid
	sc.write.Project = m.Project
	sc.runs = append(sc.runs[:0], runs...)
	if err := o.useHold(&sc.access, peerOf(f.mdt), w); err != nil {
		return err
	}
	defer o.unlock(e)
	if err := o.write(e, f.mdt, c, w.id); err != nil {
		return err
	}
	return o.updateLVB(e, w.id, false)
}
