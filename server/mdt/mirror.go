package mdt

import (
	"bytes"
	"errors"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
)

// cursorMax bounds the cursor of a MirrorRequest.
const cursorMax = 64

// failCopy serves FAIL_COPY.
func (q *request) failCopy() error {
	var m wirepb.FailCopyRequest
	if err := q.c.Decode(&m); err != nil {
		return err
	}
	f, err := anyFID(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	h := q.h
	if f.IsAlias() { // Nobody writes it, and its OSTs list the damage that a read has met.
		if err := q.guard.reach(f); err != nil {
			return err
		}
		if err := q.op.Txn.Get(f, &q.child); err != nil {
			return err
		}
		q.c.Reply = &wirepb.FailCopyReply{Layout: bytes.Clone(q.child.Layout)}
		return nil
	}
	// The open table comes first, since the period hears of a writer before it goes.
	writer := h.opens.isWriter(f, q.xs) || h.periods.HadWriter(f, q.x.UUID)
	if !writer {
		if err := q.guard.reach(f); err != nil {
			return err
		}
		if m.Id == 0 {
			h.requestRepair(q.xs, f)
		}
	}
	object := layout.Stripe{OST: layout.OSTIndex(m.Ost), Object: fid.ObjectID{Group: m.Group, ID: m.Id}}
	encoded, err := h.healing.FailCopy(q.ctx(), &q.op, heal.Failure{
		File: f, Object: object, Gen: m.Gen,
		Writer: writer, Trusted: !q.x.ReadOnly && !q.guard.policy.Confined(),
		OSTDown: func() bool { return isAway(h.o.Objects, object.OST) },
	})
	if err != nil {
		return staleIfGone(err)
	}
	q.c.Reply = &wirepb.FailCopyReply{Layout: encoded}
	return nil
}

// ostWatcher is a Pool that knows which OSTs are down.
type ostWatcher interface {
	Away(ost layout.OSTIndex) bool
}

var _ ostWatcher = (*osp.Set)(nil)

func isAway(p Pool, ost layout.OSTIndex) bool {
	w, ok := p.(ostWatcher)
	return ok && w.Away(ost)
}

// repairEvery limits the repairs that one client causes. OSTs report damaged blocks themselves, and a client reports again when it reads again.
const repairEvery = 100 * time.Millisecond

func (h *Handler) requestRepair(s *export, f fid.FID) {
	repair := h.healing.Hooks().Repair
	now, last := h.o.Clock().UnixNano(), s.repairedAt.Load()
	if repair != nil && time.Duration(now-last).Abs() >= repairEvery && s.repairedAt.CompareAndSwap(last, now) {
		repair(f)
	}
}

// mirror serves MIRROR.
func (q *request) mirror() error {
	m := &wirepb.MirrorRequest{}
	if err := q.c.Decode(m); err != nil {
		return err
	}
	f, err := q.fid(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	g := q.h.healing
	q.c.Reply = &wirepb.MirrorReply{}
	q.op.Env.WillWait()
	if m.Verb == wirepb.MirrorRequest_RECALL { // It only hastens what the healer does anyway, and so needs no permission.
		return staleIfGone(g.RecallFailed(q.ctx(), &q.op, f))
	}
	if err := q.as(m.Caller); err != nil {
		return err
	}
	if err := q.op.Txn.Get(f, &q.child); err != nil {
		return err
	}
	if err := q.mayMirror(m.Verb); err != nil {
		return err
	}
	switch serve := g.Hooks().Mirror; {
	case m.Verb == wirepb.MirrorRequest_SET, m.Verb == wirepb.MirrorRequest_SPLIT:
		err = q.changeMirrors(m)
	case m.Verb < 0, m.Verb > wirepb.MirrorRequest_CUT, len(m.Cursor) > cursorMax:
		err = status.Errorf(status.Invalid, "mdt: MIRROR with verb %d and a cursor of %d bytes", m.Verb, len(m.Cursor))
	case serve == nil:
		err = status.Errorf(status.Again, "mdt: the mover of %s has not started yet: try again", q.h.o.Name)
	default:
		q.c.Reply, err = serve(q.ctx(), f, m)
	}
	return staleIfGone(err)
}

// mayMirror checks that the caller may apply a verb to q.child.
func (q *request) mayMirror(verb wirepb.MirrorRequest_Verb) error {
	if verb == wirepb.MirrorRequest_THAW || verb == wirepb.MirrorRequest_CUT {
		return q.mayThaw(verb)
	}
	reads := verb == wirepb.MirrorRequest_VERIFY || verb == wirepb.MirrorRequest_READ
	if !reads && q.child.IsFile() && (q.x.ReadOnly || q.guard.frozen()) {
		return status.ReadOnly
	}
	return heal.MayManage(&q.cred, &q.child, verb)
}

// changeMirrors serves SET and SPLIT of q.child.
// A writer may give one component after the other its objects meanwhile, and the change is planned anew each time.
func (q *request) changeMirrors(m *wirepb.MirrorRequest) error {
	for range layout.MaxComponents {
		if err := q.tryChangeMirrors(m); !errors.Is(err, heal.ErrPlanOutdated) {
			return err
		}
		if err := q.op.Txn.Get(q.child.FID, &q.child); err != nil {
			return err
		}
	}
	return heal.ErrPlanOutdated
}

func (q *request) tryChangeMirrors(m *wirepb.MirrorRequest) error {
	template := &q.layouts.wish
	if err := template.Decode(m.Layout); err != nil {
		return err
	}
	change, err := q.h.healing.PlanMirrors(q.ctx(), &q.cred, &q.child, template)
	if err != nil {
		return err
	}
	if m.Verb == wirepb.MirrorRequest_SET {
		return change.Set(q.ctx())
	}
	into, err := q.fid(m.OtherSeq, m.OtherOid)
	if err != nil {
		return err
	}
	if err := q.op.Txn.Get(into, &q.to); err != nil {
		return err
	}
	return change.Split(q.ctx(), &q.to, func() bool {
		_, others := q.h.opens.writers(into, q.xs)
		return others
	})
}
