package ost

import (
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/quota/qsd"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// change is a punch, truncate or fallocate of one object.
type change struct {
	id        fid.ObjectID
	mtimeSec  int64
	mtimeNsec uint32
	apply     func(ob *object) error
	// zeros is the bytes that it makes zeros or cuts off.
	zeros extent.Extent
	// cut: it makes the object's size, and frees what lies behind it. ahead is the end of the space that is asked for without
	// growing the object, 0 for none.
	cut   bool
	ahead uint64
	// object is set by what gives the object space, and whose says whom to charge for it.
	object *wirepb.Object
	whose  quota.Owner
	// outdated says that it is meant for an outdated object, and refused for any other.
	outdated bool
}

// changeUnderLock runs one under its lock, and brings the object's lock value block up to date, even after one that failed half-way.
func (o *OST) changeUnderLock(e *env.Env, x *target.Export, c *rpc.Call, w wanted, ch change) error {
	if replayOf(c) == 0 {
		if err := o.lock(c.Context(), e, x, w); err != nil {
			return err
		}
		defer o.unlock(e)
	}
	err := o.change(e, c, ch)
	if bad := o.updateLVB(e, w.id, true); err == nil {
		err = bad
	}
	return err
}

// change runs one with the object held whole. One of an object that was destroyed succeeds and does nothing.
func (o *OST) change(e *env.Env, c *rpc.Call, ch change) error {
	var ob *object
	var err error
	if ch.outdated {
		ob, err = o.acquireAny(e, ch.id, ioExclusive)
	} else {
		ob, err = o.acquireToChange(c.Context(), e, ch.id, ioExclusive)
	}
	if err != nil {
		return err
	}
	defer o.release(ob, ioExclusive)
	if ch.outdated && ob != nil {
		if o.refuseOutdated(ob) == nil {
			return status.Errorf(status.Invalid, "%s: object %v is neither held nor outdated", o.o.Name, ch.id)
		}
		if err := o.refit(c.Context(), e, ob); err != nil {
			return err
		}
	}
	r := &scratchOf(e).objectReply
	r.Reset()
	c.Reply = r
	if ob == nil {
		return o.missing(ch.id)
	}
	then := replayOf(c)
	if ob.reached(then) {
		return nil
	}
	cut := uint64(extent.EOF)
	if ch.cut {
		cut = ch.zeros.Start
	}
	held, err := o.beginChange(c.Context(), e, ob, ch.zeros.Intersect(extent.Extent{End: uint64(ob.size.Load())}), cut)
	if err != nil {
		return err
	}
	ob.changing.Add(1)
	err = o.zero(c.Context(), e, ob, ch.zeros, func() error { return ch.apply(ob) })
	ob.mu.Lock()
	defer ob.mu.Unlock()
	defer ob.changing.Add(-1)
	if err == nil {
		ob.touchLocked(ch.mtimeSec, ch.mtimeNsec)
	}
	n := o.changedLocked(ob, then)
	o.finishLocked(ob, held)
	// Even one that failed may have changed something: size, blocks and the number follow the file.
	if bad := o.recountLocked(ob, &ch); err == nil {
		err = bad
	}
	if err != nil {
		return fmt.Errorf("ost: %v of object %v: %w", c.Header.Op, ch.id, err)
	}
	c.Transno = n
	o.fillLocked(ob, r)
	return nil
}

// recountLocked takes size and blocks from the host after ch.
func (o *OST) recountLocked(ob *object, ch *change) error {
	if ch.object != nil {
		o.ownLocked(ob, ch.object, ch.whose)
	}
	was := ob.size.Load()
	size, host, err := ob.h.Stat()
	if err != nil {
		return err
	}
	ob.size.Store(size)
	switch {
	case ch.ahead > uint64(size):
		ob.rec.ahead = true
	case ch.cut && size <= was:
		ob.rec.ahead = false
	}
	o.countLocked(ob, size, host)
	return nil
}

func (o *OST) servePunch(e *env.Env, x *target.Export, c *rpc.Call) error {
	sc := scratchOf(e)
	m := &sc.punch
	m.Reset()
	m.Object = sc.fresh()
	if err := c.Decode(m); err != nil {
		return err
	}
	defer o.countJob(e, jobPunch, time.Now())
	id, err := o.permitted(e, x, c, permit.Write, m.Lock)
	if err != nil {
		return err
	}
	if m.End != extent.EOF && m.End < m.Start {
		return status.Errorf(status.Invalid, "a punch of [%d, %d)", m.Start, m.End)
	}
	if err := checkRange(m.Start, 0); err != nil {
		return err
	}
	w := wanted{id: id, ext: extent.Extent{Start: m.Start, End: m.End}, write: true, lock: m.Lock}
	if err := o.cancelEarly(e, x, m.Cancels); err != nil {
		return err
	}
	return o.changeUnderLock(e, x, c, w, change{id: id, mtimeSec: m.MtimeSec, mtimeNsec: m.MtimeNsec, zeros: w.ext, cut: m.End == extent.EOF, apply: func(ob *object) error {
		if m.End == extent.EOF {
			return ob.h.Truncate(int64(m.Start))
		}
		end := min(m.End, MaxObjectBytes)
		if end <= m.Start {
			return nil
		}
		return ob.h.Fallocate(store.FallocKeepSize|store.FallocPunchHole, int64(m.Start), int64(end-m.Start))
	}})
}

func (o *OST) serveFallocate(e *env.Env, x *target.Export, c *rpc.Call) error {
	sc := scratchOf(e)
	m := &sc.allocate
	m.Reset()
	m.Object = sc.fresh()
	if err := c.Decode(m); err != nil {
		return err
	}
	id, err := o.permitted(e, x, c, permit.Write, m.Lock)
	if err != nil {
		return err
	}
	policy := x.Member().Policy()
	m.Uid, m.Gid, m.Project = sc.charged(policy, m.Uid, m.Gid, m.Project)
	m.QuotaCheck = m.QuotaCheck || replayOf(c) == 0 && policy.Squashes()
	switch m.Mode {
	case 0, store.FallocKeepSize, store.FallocZeroRange, store.FallocZeroRange | store.FallocKeepSize:
		if err := o.admitAllocation(e, c, m.Length); err != nil {
			return err
		}
	case store.FallocPunchHole | store.FallocKeepSize:
	default:
		return status.Errorf(status.NotSupport, "fallocate with mode 0x%x", m.Mode)
	}
	if m.Length == 0 {
		return status.Errorf(status.Invalid, "a fallocate of no bytes")
	}
	if err := checkRange(m.Offset, m.Length); err != nil {
		return err
	}
	w := wanted{id: id, ext: extent.Extent{Start: m.Offset, End: m.Offset + m.Length}, write: true, lock: m.Lock}
	if err := o.cancelEarly(e, x, m.Cancels); err != nil {
		return err
	}
	ch := change{id: id, mtimeSec: m.MtimeSec, mtimeNsec: m.MtimeNsec, apply: func(ob *object) error {
		return ob.h.Fallocate(m.Mode, int64(m.Offset), int64(m.Length))
	}}
	if m.Mode&(store.FallocPunchHole|store.FallocZeroRange) != 0 {
		ch.zeros = w.ext
	}
	if m.Mode&store.FallocPunchHole == 0 {
		ch.object, ch.whose = m.Object, quota.Owner{UID: m.Uid, GID: m.Gid, Project: m.Project}
		if m.Mode&store.FallocKeepSize != 0 {
			ch.ahead = m.Offset + m.Length
		}
	}
	if m.QuotaCheck && m.Mode&store.FallocPunchHole == 0 && !o.limits.slave.Unlimited() {
		sc.admission = qsd.Admission{}
		if m.QuotaAgain {
			sc.admission.Asked = qsd.AskedBefore
		}
		if err := o.admitSpan(e, id, ch.whose, [2]uint64{m.Offset, m.Offset + m.Length}); err != nil {
			return err
		}
		defer sc.admission.Done()
	}
	if err := o.changeUnderLock(e, x, c, w, ch); !o.reclaimAfter(e, c, m.Length, err) {
		return err
	}
	return o.changeUnderLock(e, x, c, w, ch)
}

// serveSetattr gives an object another owner, unless a newer change has been there.
func (o *OST) serveSetattr(e *env.Env, c *rpc.Call) error {
	sc := scratchOf(e)
	m := &sc.setattr
	m.Reset()
	m.Object = sc.fresh()
	if err := c.Decode(m); err != nil {
		return err
	}
	id, err := objectOf(m.Object)
	if err != nil {
		return err
	}
	ob, err := o.acquireAny(e, id, ioShared)
	if err != nil {
		return err
	}
	defer o.release(ob, ioShared)
	if ob == nil {
		// A destroyed one has no owner any more. The number makes the MDT wait for the commit of the destroy.
		c.Transno = wire.Transno(o.next())
		return o.missing(id)
	}
	o.pubMu.Lock()
	defer o.pubMu.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	r := &ob.rec
	if m.Version > r.version {
		r.version = m.Version
		if m.Object.OwnerSeq != 0 {
			r.owner, r.stripe = fid.FID{Seq: fid.Seq(m.Object.OwnerSeq), OID: m.Object.OwnerOid}, m.Object.Stripe
		}
		valid, w := attr.Valid(m.Valid), r.ids()
		if valid.Has(attr.ValidUID) {
			w.UID = m.Uid
		}
		if valid.Has(attr.ValidGID) {
			w.GID = m.Gid
		}
		if valid.Has(attr.ValidProjID) {
			w.Project = m.Project
		}
		if r.owned || valid.Has(attr.ValidUID|attr.ValidGID|attr.ValidProjID) {
			o.giveLocked(ob, w)
		} else {
			r.uid, r.gid, r.project = w.UID, w.GID, w.Project
		}
		tx := o.o.Device.Begin(e)
		ob.saveLocked(tx, e)
		if _, err := target.Publish(o.o.Device, tx); err != nil {
			return err
		}
	}
	c.Transno = wire.Transno(o.next())
	return nil
}
