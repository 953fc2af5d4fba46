package osc

import (
	"context"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// brw is a reusable READ.
type brw struct {
	req   rpc.Request
	body  wirepb.ReadRequest
	id    wirepb.Object
	reply wirepb.ReadReply
}

// do runs a request. The import sends it again where that helps: after a reconnect, and when bulk came damaged.
func (c *OSC) do(ctx context.Context, r *rpc.Request) error {
	c.figs.rpcs.Inc()
	c.figs.inFlight.Add(1)
	defer c.figs.inFlight.Add(-1)
	return c.o.Import.Do(ctx, r)
}

// fetch reads b from the OST, unless a scattered run has it, with zeros behind the object's end. awaited: somebody waits for it.
func (o *Object) fetch(ctx context.Context, b []byte, off uint64, lock ldlm.Handle, awaited bool) error {
	if lock != 0 {
		n := o.takeRecord(ctx, b, off, awaited)
		b, off = b[n:], off+uint64(n)
	}
	r := o.osc.brws.Get().(*brw)
	defer o.osc.brws.Put(r)
	for len(b) > 0 {
		n := min(uint64(len(b)), o.osc.brw.Load())
		if o.readNear(ctx, b[:n], off, lock, awaited) {
			o.osc.figs.readBytes.Add(int64(n))
			b, off = b[n:], off+n
			continue
		}
		r.id.Reset()
		r.body.Object, r.body.Offset, r.body.Length = o.name(&r.id), off, uint32(n)
		r.body.Lock, _ = o.osc.remote(lock)
		r.reply.Reset()
		r.req = rpc.Request{Op: wire.OpRead, Body: &r.body, Reply: &r.reply, Into: b[:n], Parks: true}
		begin, connects := time.Now(), o.osc.near.connects.Load()
		err := o.sendRead(ctx, r)
		if awaited {
			o.osc.aheads.waited(n, time.Since(begin))
		}
		if r.body.Lock != 0 && status.Of(err) == status.BadHandle {
			// The OST was started again since, or the lock is lost: it takes one of its own.
			r.body.Lock = 0
			err = o.sendRead(ctx, r)
		}
		got := r.req.N
		r.req.Into = nil
		if err != nil {
			return o.fail("read", off, err)
		}
		if r.body.Lock != 0 && !r.reply.Limited && o.id.Epoch() == 0 { // A snapshot's bytes cannot be read from the object's file on the OST.
			o.osc.near.served(o.id, r.body.Lock, connects)
		}
		clear(b[got:n])
		o.osc.figs.readBytes.Add(int64(n))
		b, off = b[n:], off+n
	}
	return nil
}

// sendWrite sends a queued write, unless it was dropped, and ends it.
func (c *OSC) sendWrite(w *write) {
	o := w.obj
	o.mu.Lock()
	owner := o.owner
	if w.dropped && w.ticket == nil {
		o.mu.Unlock()
		o.finish(w, nil)
		return
	}
	if w.lost || o.abandoned.Load() && o.isCopy.Load() {
		o.mu.Unlock()
		o.finish(w, o.fail("write", w.start, errLost))
		return
	}
	w.sending, w.sentAt = true, o.space.at
	o.mu.Unlock()
	for _, p := range w.pages {
		w.req.Bulk = append(w.req.Bulk, p.bytes(p.start, p.end))
	}
	w.req.BulkSum = sumOf(w.pages)
	w.body.Object = o.name(&w.id)
	place(&w.body, w.pages)
	w.body.MtimeSec, w.body.MtimeNsec = w.mtime.Sec, w.mtime.Nsec
	w.body.Uid, w.body.Gid, w.body.Project = owner.UID, owner.GID, owner.Project
	w.body.GrantUsed = w.charged
	w.body.QuotaUsed, w.body.QuotaCheck = w.allowed, w.ticket != nil && !w.exempt
	w.body.QuotaRest, w.body.QuotaAgain = w.rest, w.pause > 0
	c.mu.Lock()
	w.body.QuotaWant = w.allow.want()
	w.body.Dirty = c.dirty // Not what is on its way: the OST shows the last figure until the next write.
	w.body.GrantWant = c.grant.want(uint64(c.o.MaxDirtyBytes))
	c.mu.Unlock()
	w.req.Op, w.req.Body, w.req.Reply = wire.OpWrite, &w.body, &w.reply
	for {
		w.req.Transno, w.req.LastCommitted, w.req.Instance = 0, 0, 0
		err := o.uninterrupted(toSend|OnDisk, func(ctx context.Context) error {
			return o.permitted(ctx, permit.Write, func(capability []byte) error {
				w.id.Capability = capability
				return c.sendUnder(ctx, w)
			})
		})
		if w.toComeAgain(err) {
			o.mu.Lock()
			w.sending = false
			o.mu.Unlock()
			w.req.Bulk = w.req.Bulk[:0]
			c.later(w)
			return
		}
		switch {
		case err == nil && (w.lock == 0 || o.isCopy.Load()) && w.req.Transno == 0 && !w.reply.Exists && c.locks != nil:
			err = o.fail("write", w.start, errNoObject) // With a lock, the request for that has failed.
		case err == nil:
			c.figs.writeBytes.Add(int64(w.len()))
		case c.life.Err() != nil:
			err = o.closedErr("write", w.start)
		default:
			err = o.fail("write", w.start, err)
		}
		if !o.finish(w, err) {
			return
		}
		w.reply.Reset()
	}
}

// remote gives the OST's handle of a lock; false when there is one that this client does not have any more.
func (c *OSC) remote(lock ldlm.Handle) (uint64, bool) {
	if lock == 0 {
		return 0, true
	}
	h, ok := c.locks.Remote(lock)
	return uint64(h), ok
}

// sendUnder sends a write under its lock. An OST that was started again knows the lock by another handle once it was
// handed back. A write whose lock is lost is never sent: others may have changed the bytes.
func (c *OSC) sendUnder(ctx context.Context, w *write) error {
	for {
		h, ok := c.remote(w.lock)
		if !ok {
			return errLost
		}
		w.body.Lock = h
		err := c.doUnder(ctx, h, &w.req)
		if h == 0 || status.Of(err) != status.BadHandle {
			return err
		}
		if again, ok := c.remote(w.lock); !ok || again == h {
			return fmt.Errorf("%w (%w)", errLost, err)
		}
	}
}

// ReadThrough fills b with the object's bytes from off under a lock that the OST takes for the request, and returns how
// many there are up to the object's end. Own dirty data is not looked at. It may park, as Read does.
func (o *Object) ReadThrough(ctx context.Context, b []byte, off uint64) (int, error) {
	r := o.osc.brws.Get().(*brw)
	defer o.osc.brws.Put(r)
	n := min(uint64(len(b)), o.osc.brw.Load())
	r.id.Reset()
	r.body.Object, r.body.Offset, r.body.Length, r.body.Lock = o.name(&r.id), off, uint32(n), 0
	r.reply.Reset()
	r.req = rpc.Request{Op: wire.OpRead, Body: &r.body, Reply: &r.reply, Into: b[:n], Parks: true}
	err := o.sendRead(ctx, r)
	got := r.req.N
	r.req.Into = nil
	if err != nil {
		return 0, o.fail("read", off, err)
	}
	o.osc.figs.readBytes.Add(int64(n))
	return got, nil
}
