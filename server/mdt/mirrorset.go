package mdt

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
)

// setMirrors serves SET and SPLIT for request o, by an own change.
func (g *Healing) setMirrors(q *request, f fid.FID, m *wirepb.MirrorRequest) error {
	wish := &q.layouts.wish
	if err := wish.Decode(m.Layout); err != nil {
		return err
	}
	verified, err := g.checkRemoval(q.ctx(), f, wish)
	if err != nil {
		return err
	}
	defer q.reserved.moved()
	if m.Verb == wirepb.MirrorRequest_SPLIT {
		into, err := q.fid(m.OtherSeq, m.OtherOid)
		if err != nil {
			return err
		}
		return g.split(q, f, into, verified)
	}
	if err := reserveMirrors(q, 0); err != nil {
		return err
	}
	file, err := g.change(q.ctx(), f, nil, func(own *request, file *HealFile) error {
		before := file.Layout.Append(nil)
		if err := cmp.Or(mayManage(q, &own.child, m.Verb), checkReserved(q, &own.child), g.checkNewPools(&file.Layout, wish)); err != nil {
			return err
		}
		if err := file.Layout.SetMirrors(wish); err != nil {
			return err
		}
		if bytes.Equal(before, file.Layout.Append(nil)) {
			return ErrUnchanged
		}
		if err := stillInSync(&file.Layout, verified); err != nil {
			return err
		}
		own.op.Txn.Cred = &q.cred
		own.op.Txn.Log(changelog.Layout, f)
		keepReserved(q) // Before the mover can see the new mirrors.
		return nil
	})
	if err != nil {
		g.trimReserved(f)
	}
	if err == nil && record.NeedsHealing(&file.Layout) {
		g.wake(f, true)
	}
	return err
}

// checkRemoval has the healer read the copies that f would be left with, and returns them.
func (g *Healing) checkRemoval(ctx context.Context, f fid.FID, template *layout.Layout) ([]layout.Stripe, error) {
	check := g.hooks.Load().CheckRemoval
	if check == nil {
		return nil, nil
	}
	file, err := g.File(f)
	if err != nil {
		return nil, err
	}
	rest := file.Layout.Clone()
	if err := rest.SetMirrors(template); err != nil {
		return nil, err
	}
	return check(ctx, file, &rest)
}

// stillInSync refuses a layout that lacks a verified copy, which may have failed or been removed since it was read.
func stillInSync(l *layout.Layout, verified []layout.Stripe) error {
	inSync := map[layout.Stripe]bool{}
	for c := range l.Objects {
		inSync[c.Stripe] = c.State == layout.InSync
	}
	for _, object := range verified {
		if !inSync[object] {
			return status.Errorf(status.Busy, "mdt: the copy on OST %d has failed or moved meanwhile: try again", object.OST)
		}
	}
	return nil
}

// checkNewPools refuses the pools of wish's mirrors that do not exist, except for those that l names already: a file outlives its pools.
func (g *Healing) checkNewPools(l, wish *layout.Layout) error {
	var named layout.Layout
	for _, c := range wish.Components {
		for _, m := range c.Mirrors {
			if !slices.ContainsFunc(l.Components, func(c layout.Component) bool {
				return c.Pool == m.Pool || slices.ContainsFunc(c.Mirrors, func(had layout.Mirror) bool { return had.Pool == m.Pool })
			}) {
				named.Components = append(named.Components, layout.Component{Pool: m.Pool})
			}
		}
	}
	return g.h.o.Objects.CheckPools(&named)
}

// split gives the mirror of f that q.layouts.wish lacks to the file into, with a copy of the bytes on the MDT. It keeps all locks until that is on
// disk, since the other file's size and bytes change without a stamp too.
func (g *Healing) split(q *request, f, into fid.FID, verified []layout.Stripe) error {
	if err := cmp.Or(q.op.Admit(q.ctx(), mdop.Normal), q.op.Txn.Get(into, &q.to)); err != nil {
		return err
	}
	if err := maySplit(q, &q.child, &q.to); err != nil { // Before any lock is recalled.
		return err
	}
	if err := reserveMirrors(q, max(q.child.Space()-q.to.Space(), 0)); err != nil {
		return err
	}
	own := g.begin()
	defer g.end(own)
	if err := own.op.Admit(q.ctx(), mdop.Unthrottled); err != nil { // The request has waited for room.
		return err
	}
	for _, file := range [...]fid.FID{f, into} {
		own.op.Locks.Child(file, ldlm.EX, ldlm.Layout, false)
		own.op.Locks.Data(file)
		own.op.Locks.Beside(file, ldlm.EX, mdop.WriterBits)
	}
	if err := own.op.LockAll(q.ctx()); err != nil {
		return err
	}
	file, err := g.read(own, f)
	if err = cmp.Or(err, own.op.Txn.Get(into, &own.to)); err != nil {
		return err
	}
	if err := cmp.Or(maySplit(q, &own.child, &own.to), checkReserved(q, &own.child)); err != nil {
		return err
	}
	own.op.Begin()
	own.op.Txn.Cred = &q.cred
	if err := g.putSplit(q, own, file, verified); err != nil {
		return err
	}
	keepReserved(q)
	if err := g.publish(own, f, into); err != nil {
		return err
	}
	return g.awaitCommit(f)
}

func maySplit(q *request, from, into *record.Inode) error {
	switch err := cmp.Or(mayManage(q, from, wirepb.MirrorRequest_SPLIT), mayManage(q, into, wirepb.MirrorRequest_SET)); {
	case err != nil:
		return err
	case from.FID == into.FID:
		return status.Errorf(status.Invalid, "mdt: a mirror of %v cannot be split into the same file", from.FID)
	case mdd.OwnerOf(from) != mdd.OwnerOf(into):
		return status.Errorf(status.Perm, "mdt: the files %v and %v do not belong to the same user, group and project", from.FID, into.FID)
	}
	return nil
}

// putSplit builds the transaction of own, whose child is file and whose to gets the mirror.
func (g *Healing) putSplit(q, own *request, file *HealFile, verified []layout.Stripe) error {
	l, was, into := &file.Layout, file.Layout.Clone(), &own.to
	var replaced layout.Layout
	if err := cmp.Or(into.DecodeLayout(&replaced), g.checkNewPools(l, &q.layouts.wish)); err != nil {
		return err
	}
	part, err := l.SplitMirror(&q.layouts.wish)
	_, otherWriters := g.h.opens.writers(into.FID, q.xs)
	switch {
	case err != nil:
		return err
	case part.IsZero() && into.State&record.StateWritten != 0 && replaced.Gen > 0: // The request is being repeated.
		return nil
	case part.IsZero():
		return status.Errorf(status.Invalid, "mdt: %v has no mirror to split off", file.FID)
	case into.Size > 0 || into.Data().Size > 0 || otherWriters:
		return status.Errorf(status.Exist, "mdt: a mirror can be split only into an empty file, and %v is written", into.FID)
	}
	if err := stillInSync(l, verified); err != nil {
		return err
	}
	l.Change()
	replaced.Change()
	part.Gen = max(l.Gen, replaced.Gen) // Not below a layout fence of the objects.
	if err := cmp.Or(completeEdit(file, &was), own.op.Txn.AdoptMirror(into, &own.child, &part)); err != nil {
		return err
	}
	g.h.opens.taint(into.FID)
	g.destroy(own, append(objectsNotIn(&was, l, &part), objectsNotIn(&replaced)...))
	g.putLayout(own, l)
	own.op.Txn.Log(changelog.Layout, file.FID)
	return nil
}
