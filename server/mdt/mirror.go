package mdt

import (
	"bytes"
	"cmp"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
)

// cursorMax bounds the cursor of a MirrorRequest.
const cursorMax = 64

// failCopy serves FAIL_COPY. Its sender has extent locks pinned and may owe LAYOUT, so it waits for no client.
func failCopy(q *request) error {
	var m wirepb.FailCopyRequest
	if err := q.c.Decode(&m); err != nil {
		return err
	}
	f, err := anyFID(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	g := &q.h.healing
	writer := g.hasWritten(q, f)
	if !writer {
		if err := q.guard.reach(f); err != nil {
			return err
		}
		if m.Id == 0 {
			g.requestRepair(q.xs, f)
		}
	}
	file, err := g.lock(q.ctx(), q, f, false)
	if err != nil {
		return staleIfGone(err)
	}
	object := layout.Stripe{OST: layout.OSTIndex(m.Ost), Object: fid.ObjectID{Group: m.Group, ID: m.Id}}
	// A client that could open any file for writing is believed too. The fsync of any other reader only has to get past an OST that is down.
	believed := writer || !q.x.ReadOnly && !q.guard.policy.Confined() || file.Layout.Unsettled && isAway(q.h.o.Objects, object.OST)
	if m.Id == 0 && writer {
		err = g.doubtLocked(q, file)
	} else if m.Id != 0 && believed && file.Layout.Fail(object, m.Gen) {
		g.putLayout(q, &file.Layout)
		err = g.publish(q, f)
		g.wake(f, true)
	}
	if err != nil {
		return err
	}
	q.c.Reply = &wirepb.FailCopyReply{Layout: bytes.Clone(q.child.Layout)}
	last := q.h.dev.Last() // Another client's mark, or the create itself, may not be on disk either.
	q.op.Locks.Release()
	q.op.Env.WillWait()
	return q.h.dev.WaitCommitted(q.ctx(), last)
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

// hasWritten reports whether the sender of o is a writer of f, or was one since f became unsettled.
func (g *Healing) hasWritten(q *request, f fid.FID) bool {
	if g.h.opens.isWriter(f, q.xs) { // First, since the period hears of a writer before it goes.
		return true
	}
	p, _ := g.periods.get(f)
	return p.hadWriter(q.x.UUID)
}

// repairEvery limits the repairs that one client causes. OSTs report damaged blocks themselves, and a client reports again when it reads again.
const repairEvery = 100 * time.Millisecond

func (g *Healing) requestRepair(s *export, f fid.FID) {
	now, last := g.h.o.Clock().UnixNano(), s.repairedAt.Load()
	if repair := g.hooks.Load().Repair; repair != nil && time.Duration(now-last).Abs() >= repairEvery && s.repairedAt.CompareAndSwap(last, now) {
		repair(f)
	}
}

// mirror serves MIRROR.
func mirror(q *request) error {
	m := &wirepb.MirrorRequest{}
	if err := q.c.Decode(m); err != nil {
		return err
	}
	f, err := q.fid(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	g := &q.h.healing
	q.c.Reply = &wirepb.MirrorReply{}
	q.op.Env.WillWait()
	if m.Verb == wirepb.MirrorRequest_RECALL { // It only hastens what the healer does anyway, and so needs no permission.
		return staleIfGone(g.recall(q, f))
	}
	if err := cmp.Or(q.as(m.Caller), q.op.Txn.Get(f, &q.child)); err != nil {
		return err
	}
	if err := mayManage(q, &q.child, m.Verb); err != nil {
		return err
	}
	switch serve := g.hooks.Load().Mirror; {
	case m.Verb == wirepb.MirrorRequest_SET, m.Verb == wirepb.MirrorRequest_SPLIT:
		err = g.setMirrors(q, f, m)
	case m.Verb < 0, m.Verb > wirepb.MirrorRequest_READ, len(m.Cursor) > cursorMax:
		err = status.Errorf(status.Invalid, "mdt: MIRROR with verb %d and a cursor of %d bytes", m.Verb, len(m.Cursor))
	case serve == nil:
		err = status.Errorf(status.Again, "mdt: the mover of %s has not started yet: try again", q.h.o.Name)
	default:
		q.c.Reply, err = serve(q.ctx(), f, m)
	}
	return staleIfGone(err)
}

// mayManage checks that the caller of o may apply a verb to file n.
func mayManage(q *request, n *record.Inode, verb wirepb.MirrorRequest_Verb) error {
	need := uint32(record.Read)
	switch {
	case n.IsDir():
		return status.IsDir
	case !n.IsFile():
		return status.Errorf(status.Invalid, "mdt: %v is no regular file, and has no mirrors", n.FID)
	case verb == wirepb.MirrorRequest_VERIFY, verb == wirepb.MirrorRequest_READ:
	case q.x.ReadOnly || q.guard.frozen():
		return status.ReadOnly
	case verb == wirepb.MirrorRequest_RESYNC, verb == wirepb.MirrorRequest_REPAIR:
		need = record.Write
	default: // SPLIT needs read permission too: the bytes can be read in the other file.
		if err := record.MayChangeLayout(&q.cred, n); err != nil || verb != wirepb.MirrorRequest_SPLIT {
			return err
		}
	}
	if record.IsOwner(&q.cred, n) {
		return nil
	}
	return record.Permission(&q.cred, n, need)
}

// recall makes the failed copies of f stale.
func (g *Healing) recall(q *request, f fid.FID) error {
	file, err := g.lock(q.ctx(), q, f, false)
	q.op.Locks.Release()
	if err != nil {
		return err
	}
	if staleFailed(file) != nil {
		return g.awaitCommit(f) // Somebody else may just have done it.
	}
	_, err = g.Change(q.ctx(), f, staleFailed)
	g.wake(f, true)
	return err
}

func staleFailed(file *HealFile) error {
	err := ErrUnchanged
	for _, c := range file.Layout.Components {
		for k := range c.Copies {
			if c.Copies[k].State == layout.Failed {
				c.Copies[k].State, err = layout.Stale, nil
			}
		}
	}
	return err
}
