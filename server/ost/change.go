package ost

import (
	"cmp"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/quota/qsd"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// changeUnderLock makes a change under its lock. It brings the object's lock value block up to date, even after a change
// that has failed halfway.
func (o *OST) changeUnderLock(e *env.Env, x *target.Export, c *rpc.Call, w wanted, ch ofd.Change) error {
	ch.ID = w.id
	ch.Replay = uint64(replayOf(c))
	ch.ByHealer = !peerOf(x).isMount()
	if ch.Replay == 0 {
		if err := o.lock(c.Context(), e, x, w); err != nil {
			return err
		}
		defer o.unlock(e)
	}
	if !ch.Reserved {
		if _, err := o.admitImages(e, c, ch.ID, ch.Zeroing().Extent); err != nil {
			return err
		}
	}
	if err := o.disk.enter(e, c, 0); err != nil {
		return err
	}
	result, changeErr := o.versions.undo.Change(c.Context(), e, &ch)
	o.disk.leave(0)
	replyToChange(e, c, result)
	lvbErr := o.updateLVB(e, w.id, true)
	return cmp.Or(changeErr, lvbErr)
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
	ch := ofd.Change{Op: ofd.OpPunch, Extent: w.ext, Owner: ownerOf(m.Object, 0, 0, 0), Mtime: attr.Time{Sec: m.MtimeSec, Nsec: m.MtimeNsec}}
	ch.Reserved = m.Reserved
	if m.End == extent.EOF {
		ch.Op = ofd.OpTruncate
	}
	return o.changeUnderLock(e, x, c, w, ch)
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
		if err := o.reclaimer.admitAllocation(e, c, m.Length); err != nil {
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
	ch := ofd.Change{
		Op:     ofd.OpFallocate,
		Extent: w.ext,
		Mode:   m.Mode,
		Owner:  ownerOf(m.Object, m.Uid, m.Gid, m.Project),
		Mtime:  attr.Time{Sec: m.MtimeSec, Nsec: m.MtimeNsec},

		Reserved: m.Reserved,
	}
	if m.QuotaCheck && m.Mode&store.FallocPunchHole == 0 && !o.limits.slave.Unlimited() {
		sc.admission = qsd.Admission{}
		if m.QuotaAgain {
			sc.admission.Asked = qsd.AskedBefore
		}
		if err := o.admitSpan(e, id, ch.Owner.IDs, w.ext); err != nil {
			return err
		}
		defer sc.admission.Done()
	}
	if err := o.changeUnderLock(e, x, c, w, ch); !o.reclaimer.shouldRetry(e, c, m.Length, err) {
		return err
	}
	return o.changeUnderLock(e, x, c, w, ch)
}

// serveSetattr gives an object another owner, unless a newer change has been there.
func (o *OST) serveSetattr(e *env.Env, x *target.Export, c *rpc.Call) error {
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
	if err := checkGroup(x, id.Group); err != nil {
		return err
	}
	transno, err := o.ofd.Objects.SetOwner(e, id, ofd.OwnerChange{
		Version: m.Version,
		Owner:   ownerOf(m.Object, m.Uid, m.Gid, m.Project),
		Valid:   attr.Valid(m.Valid),
	})
	c.Transno = wire.Transno(transno)
	return err
}
