package ost

import (
	"context"
	"errors"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/quota/qsd"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

func (o *OST) serveRead(e *env.Env, x *target.Export, c *rpc.Call) error {
	sc := scratchOf(e)
	m := &sc.read
	m.Reset()
	m.Object = sc.fresh()
	if err := c.Decode(m); err != nil {
		return err
	}
	id, err := o.permitted(e, x, c, permit.Read, m.Lock)
	if err != nil {
		return err
	}
	if err := sc.parseRead(); err != nil {
		return err
	}
	limited, err := o.rates.await(e, x, c, int(m.Length))
	if err != nil {
		return err
	}
	start := time.Now()
	w := wanted{id: id, ext: sc.span(), lock: m.Lock}
	if err := o.lock(c.Context(), e, x, w); err != nil {
		return err
	}
	defer o.unlock(e)
	if err := o.disk.enter(e, c, int(m.Length)); err != nil {
		return err
	}
	defer o.disk.leave(int(m.Length))
	ob, err := o.versions.open(e, id)
	if err != nil {
		return err
	}
	defer ob.close()
	size := ob.size()
	n, err := o.replyWithBytes(e, c, ob, size, x.Index)
	if err != nil {
		return err
	}
	sc.readReply.Reset()
	sc.readReply.Size = size
	sc.readReply.Limited = limited
	c.Reply = &sc.readReply
	o.stats.readBytes.Add(int64(n))
	if x.Kind == rpc.KindMDT {
		o.healing.moverRead.Add(uint64(n))
	}
	o.stats.readTime.Observe(time.Since(start))
	o.countBytes(e, jobReadBytes, jobRead, n, start)
	return nil
}

// replyWithBytes sets the bulk of the reply to a READ, and returns its length. size is the object's.
func (o *OST) replyWithBytes(e *env.Env, c *rpc.Call, ob readable, size uint64, client uint32) (int, error) {
	m := &scratchOf(e).read
	if len(m.Runs) > 0 {
		return replyWithRuns(e, c, ob, size, client)
	}
	n := int(min(uint64(m.Length), size-min(size, m.Offset)))
	ext := extent.Extent{Start: m.Offset, End: m.Offset + uint64(n)}
	if n == 0 || o.replyFromFile(e, c, ob.live, ext, m.Lock != 0) {
		return n, nil
	}
	return n, o.replyFromBuffer(e, c, ob, ext, client)
}

// replyFromFile lets a read's bytes go from the host's page cache to the client, and reports whether it could. The client
// must keep them locked until they arrive, and verifies them. After a mismatch the read comes again, with FlagResent.
// ob is nil for an alias, whose lock does not keep the live bytes from changing.
func (o *OST) replyFromFile(e *env.Env, c *rpc.Call, ob *ofd.Object, ext extent.Extent, locked bool) bool {
	if ob == nil || !locked || c.Header.Flags&wire.FlagResent != 0 || !c.TakesFile() {
		return false
	}
	file, sum := o.ofd.Reader.OpenToSend(e, ob, ext)
	if file == nil {
		return false
	}
	o.stats.sentPages.Add(int64(ext.Len()))
	c.ReplyFile(file, int64(ext.Start), int(ext.Len()), sum)
	return true
}

// replyFromBuffer reads and verifies ext, and makes it the reply's bulk.
func (o *OST) replyFromBuffer(e *env.Env, c *rpc.Call, ob readable, ext extent.Extent, client uint32) error {
	var buf []byte
	if n := ofd.WholeBlocks(ext).Len(); n <= wire.BulkMax {
		buf = c.BulkBuffer(int(n))
	} else {
		buf = make([]byte, n) // Only a read of the largest size that is not aligned.
	}
	data, err := ob.read(e, ext, buf, client)
	if data.HasSum {
		c.ReplySummed(data.Bytes, data.Sum)
	} else {
		c.ReplyBulk = data.Bytes
	}
	return err
}

func (o *OST) serveWrite(e *env.Env, x *target.Export, c *rpc.Call) error {
	sc := scratchOf(e)
	m := &sc.write
	m.Reset()
	m.Object = sc.fresh()
	if err := c.Decode(m); err != nil {
		return err
	}
	id, err := o.permitted(e, x, c, permit.Write, m.Lock)
	if err != nil {
		return err
	}
	if x.ReadOnly {
		return status.ReadOnly
	}
	if sc.runs, err = wire.ParseRuns(sc.runs[:0], m.Offset, m.Runs, len(c.Bulk)); err != nil {
		return err
	}
	if err := checkRange(sc.span().Start, sc.span().Len()); err != nil {
		return err
	}
	if _, ok := o.o.FailPoints.Reach(failpoint.NoSpace, c.Header.Op.String(), o.o.Name); ok {
		return status.NoSpace
	}
	policy := x.Member().Policy()
	m.Uid, m.Gid, m.Project = sc.charged(policy, m.Uid, m.Gid, m.Project)
	m.QuotaCheck = m.QuotaCheck || m.GrantUsed == 0 && policy.Squashes() // It was not gathered, so its writer still waits.
	if replayOf(c) != 0 {
		return o.replayWrite(e, x, c, id)
	}
	if _, err := o.rates.await(e, x, c, len(c.Bulk)); err != nil {
		return err
	}
	w := wanted{id: id, ext: sc.span(), write: true, lock: m.Lock}
	if err := o.lock(c.Context(), e, x, w); err != nil {
		return err
	}
	defer o.unlock(e)
	if err := o.write(e, x, c, id); err != nil {
		return err
	}
	return o.updateLVB(e, id, false)
}

// span reaches from the first byte of a read or write to its last.
func (sc *scratch) span() extent.Extent {
	return extent.Extent{Start: sc.runs[0].Start, End: sc.runs[len(sc.runs)-1].End}
}

// write does a write whose lock is held. One to an object that was destroyed succeeds and does nothing.
func (o *OST) write(e *env.Env, x *target.Export, c *rpc.Call, id fid.ObjectID) error {
	sc, p := scratchOf(e), peerOf(x)
	m := &sc.write
	w := quota.Owner{UID: m.Uid, GID: m.Gid, Project: m.Project}
	if m.QuotaCheck && !o.limits.slave.Unlimited() {
		sc.admission = qsd.Admission{}
		if m.QuotaRest {
			sc.admission.Asked = qsd.AskedInVain
		} else if m.QuotaAgain {
			sc.admission.Asked = qsd.AskedBefore
		}
		if err := o.admitSpan(e, id, w, sc.span()); err != nil {
			return err
		}
		defer sc.admission.Done()
	}
	g, size := &p.grants, uint64(len(c.Bulk))
	if err := o.reclaimer.admit(e, c, size, func() error { return o.space.take(g, m, len(c.Bulk)) }); err != nil {
		return err
	}
	o.stats.pending.Add(int64(len(c.Bulk)))
	defer o.stats.pending.Add(-int64(len(c.Bulk)))
	grant := o.space.topUp(g, m.GrantWant, o.o.GrantMax)
	err := o.store(e, x, c, id, grant)
	if o.reclaimer.shouldRetry(e, c, size, err) {
		err = o.store(e, x, c, id, grant)
	}
	if err != nil {
		return err
	}
	o.limits.allow(p, sc.said, m, &sc.objectReply)
	return nil
}

// store puts a write into its object and replies to it, with so much new grant.
func (o *OST) store(e *env.Env, x *target.Export, c *rpc.Call, id fid.ObjectID, grant uint64) error {
	sc := scratchOf(e)
	m := &sc.write
	start := time.Now()
	if err := o.disk.enter(e, c, len(c.Bulk)); err != nil {
		return err
	}
	defer o.disk.leave(len(c.Bulk))
	result, err := o.ofd.Writer.Write(c.Context(), e, &ofd.Write{
		ID:       id,
		Runs:     sc.runs,
		Data:     c.Bulk,
		PageSums: c.PageSums,
		Owner:    ownerOf(m.Object, m.Uid, m.Gid, m.Project),
		Mtime:    attr.Time{Sec: m.MtimeSec, Nsec: m.MtimeNsec},
		Replay:   uint64(replayOf(c)),
		ByHealer: !peerOf(x).isMount(),
	})
	replyToChange(e, c, result).Grant = grant
	if err != nil || result.Transno == 0 {
		return err
	}
	o.stats.writeBytes.Add(int64(len(c.Bulk)))
	o.stats.writeTime.Observe(time.Since(start))
	o.countBytes(e, jobWriteBytes, jobWrite, len(c.Bulk), start)
	return nil
}

// replyToChange sets the reply to a write, punch or fallocate, and returns it.
func replyToChange(e *env.Env, c *rpc.Call, result ofd.Result) *wirepb.ObjectReply {
	r := &scratchOf(e).objectReply
	r.Reset()
	c.Reply = r
	if result.Transno != 0 {
		c.Transno = wire.Transno(result.Transno)
		fillReply(r, result.Attr)
	}
	return r
}

func fillReply(r *wirepb.ObjectReply, a ofd.Attr) {
	r.Exists = true
	r.Size = a.Size
	r.Blocks, r.BlocksAt = a.Blocks, a.BlocksAt
	r.MtimeSec, r.MtimeNsec = a.Mtime.Sec, a.Mtime.Nsec
}

// serveGlimpse answers what an object is now, with what clients have written and not sent yet: those who hold write locks that reach
// past the known size are asked.
func (o *OST) serveGlimpse(e *env.Env, x *target.Export, c *rpc.Call) error {
	sc := scratchOf(e)
	m := &sc.glimpse
	m.Reset()
	m.Object = sc.fresh()
	if err := c.Decode(m); err != nil {
		return err
	}
	id, err := objectOf(m.Object)
	if err != nil {
		return err
	}
	r := &sc.objectReply
	r.Reset()
	c.Reply = r
	v, err := o.locks.Glimpse(c.Context(), e, id)
	if errors.Is(err, status.NotExist) {
		return o.ofd.Groups.CheckCreated(id.At(0))
	}
	if err != nil {
		return err
	}
	r.Exists, r.Size, r.Blocks, r.BlocksAt = true, v.Size, v.Blocks, v.BlocksAt
	t := time.Unix(0, v.Mtime)
	r.MtimeSec, r.MtimeNsec = t.Unix(), uint32(t.Nanosecond())
	if !m.Version {
		return nil
	}
	a, err := o.versionFor(c.Context(), e, x, id)
	r.DataVersion = a.DataVersion
	r.HealedSince = a.DataVersion - a.WrittenVersion
	return err
}

// versionFor returns an object's attributes for a peer that asks for its data version. A client may ask under a lock of its own. An MDT gets none, and asks because it is about to
// give the object to another file: so what clients have written and not sent yet is written back before, under a local one.
func (o *OST) versionFor(ctx context.Context, e *env.Env, x *target.Export, id fid.ObjectID) (ofd.Attr, error) {
	if peerOf(x).isMount() {
		return o.versionedAttr(e, id)
	}
	if err := o.lock(ctx, e, x, wanted{id: id, ext: extent.Extent{End: extent.EOF}}); err != nil {
		return ofd.Attr{}, err
	}
	defer o.unlock(e)
	return o.versionedAttr(e, id)
}

// versionedAttr returns the attributes of an object, or of its version in a snapshot. They are zero if it does not exist.
func (o *OST) versionedAttr(e *env.Env, id fid.ObjectID) (ofd.Attr, error) {
	ob, err := o.versions.open(e, id)
	if errors.Is(err, status.NotExist) {
		return ofd.Attr{}, nil
	}
	if err != nil {
		return ofd.Attr{}, err
	}
	defer ob.close()
	return ob.attr(), nil
}

func (o *OST) serveSeek(e *env.Env, x *target.Export, c *rpc.Call) error {
	sc := scratchOf(e)
	m := &sc.seek
	m.Reset()
	m.Object = sc.fresh()
	if err := c.Decode(m); err != nil {
		return err
	}
	id, err := o.permitted(e, x, c, permit.Read|permit.Write, m.Lock)
	if err != nil {
		return err
	}
	if m.Offset > MaxObjectBytes {
		return status.NoDevice
	}
	w := wanted{id: id, ext: extent.Extent{Start: m.Offset, End: extent.EOF}, lock: m.Lock}
	if err := o.lock(c.Context(), e, x, w); err != nil {
		return err
	}
	defer o.unlock(e)
	if err := o.disk.enter(e, c, 0); err != nil {
		return err
	}
	defer o.disk.leave(0)
	ob, err := o.versions.open(e, id)
	if err != nil {
		return err
	}
	defer ob.close()
	at, err := ob.seek(e, m.Offset, m.Hole)
	if errors.Is(err, store.ErrNotFound) {
		return status.NoDevice
	}
	if err != nil {
		return err
	}
	r := &sc.objectReply
	r.Reset()
	fillReply(r, ob.attr())
	r.Offset = at
	c.Reply = r
	return nil
}

func (o *OST) serveSync(e *env.Env, c *rpc.Call) error {
	sc := scratchOf(e)
	m := &sc.sync
	m.Reset()
	m.Object = sc.fresh()
	if err := c.Decode(m); err != nil {
		return err
	}
	defer o.countJob(e, jobSync, time.Now())
	o.noteSync()
	if m.All {
		o.stats.syncs.Inc()
		e.WillWait()
		return o.ofd.Transnos.Flush(c.Context())
	}
	id, err := objectOf(m.Object)
	if err != nil {
		return err
	}
	if err := o.disk.enter(e, c, 0); err != nil {
		return err
	}
	defer o.disk.leave(0)
	ob, err := o.ofd.Objects.Acquire(e, id)
	if err != nil {
		return err
	}
	defer o.ofd.Objects.Release(ob)
	r := &sc.objectReply
	r.Reset()
	c.Reply = r
	if ob == nil {
		return o.ofd.Groups.CheckCreated(id.At(0))
	}
	o.stats.syncs.Inc()
	if err := o.ofd.Committer.Sync(c.Context(), e, ob); err != nil {
		return err
	}
	fillReply(r, o.ofd.Objects.Attr(ob))
	return nil
}
