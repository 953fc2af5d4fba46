package mdt

import (
	"context"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/server/quota"
)

// addedMirrors is the most mirrors that wish adds to one of n's components with objects.
func addedMirrors(n *record.Inode, wish *layout.Layout) (most int64) {
	var l layout.Layout
	if n.DecodeLayout(&l) != nil {
		return 0 // The change itself reports that.
	}
	for i := range min(len(l.Components), len(wish.Components)) {
		c, mirrors := &l.Components[i], wish.Components[i].Mirrors
		if len(c.Stripes) == 0 || len(mirrors) < 2 {
			continue
		}
		c.Expand()
		var added int64
		for _, m := range mirrors {
			if c.MirrorByID(m.ID) == nil {
				added++
			}
		}
		most = max(most, added)
	}
	return most
}

// reserveMirrors refuses the mirrors that q.layouts.wish adds to q.child, and onMDT more bytes, if the owner's limits have no room for them:
// the mover's own writes are never refused. It may wait, so it comes before any lock. q.reserved.moved follows in any case.
func reserveMirrors(q *request, onMDT int64) error {
	h, n := q.h, &q.child
	added := addedMirrors(n, &q.layouts.wish)
	if added+onMDT == 0 || h.o.Limits == nil || h.ns.Accounting.Off() || q.cred.Can(attr.CapsQuota) {
		return nil
	}
	// Asking for one block at least stops an owner who is over the limit.
	bytes := added * int64(min(max(currentBlocks(q.ctx(), h.o.Objects, n), 1), 1<<50)) * 512
	for _, a := range h.usage.Of(mdd.OwnerOf(n)).Of {
		if !h.hasLimit(a) {
			continue
		}
		if err := h.healing.inheritReserved(q.ctx(), a.ID); err != nil {
			return err
		}
		if err := h.healing.reserved.request(q.ctx(), a.ID, bytes+onMDT); err != nil {
			return err
		}
		q.reserved.moves = append(q.reserved.moves, move{a.ID, bytes, onMDT})
	}
	return nil
}

// blockCounter is a Pool that can ask the OSTs for the space of a file.
type blockCounter interface {
	Blocks(ctx context.Context, l *layout.Layout) uint64
}

var _ blockCounter = (*osp.Set)(nil)

// currentBlocks is n.Blocks, which lags behind a file that is being written, brought up to date.
func currentBlocks(ctx context.Context, p Pool, n *record.Inode) uint64 {
	var l layout.Layout
	counter, ok := p.(blockCounter)
	if n.SizeValid || !ok || n.DecodeLayout(&l) != nil {
		return n.Blocks
	}
	return max(n.Blocks, counter.Blocks(ctx, &l))
}

// keepReserved has the space on OSTs that reserveMirrors has reserved outlast the request.
func keepReserved(q *request) {
	added := addedMirrors(&q.child, &q.layouts.wish)
	for i := range q.reserved.moves {
		if m := &q.reserved.moves[i]; m.bytes > 0 {
			q.h.healing.reserved.keep(q.child.FID, copyReservation{id: m.id, bytes: m.bytes, mirrorBytes: m.bytes / added})
			m.bytes = 0
		}
	}
}

// trimReserved fits the reservations of f to its present layout, which a failed change has left as it was.
func (g *Healing) trimReserved(f fid.FID) {
	o := g.begin()
	defer g.end(o)
	if _, err := g.lock(g.h.life, o, f, false); err != nil {
		o.child.Layout = nil
	}
	g.reserved.trim(f, o.child.Layout)
}

// inheritReserved reserves, once for each id, the copies that its files still lack: an earlier MDT may have allowed
// them, and reservations are not stored.
func (g *Healing) inheritReserved(ctx context.Context, id quota.ID) error {
	scan, _ := g.reserved.inherited.LoadOrStore(id, sync.OnceValue(func() error {
		for after := (fid.FID{}); ; {
			files, err := g.Queue(after, sliceInodes)
			if err != nil || len(files) == 0 {
				return err
			}
			for _, after = range files {
				g.inheritFile(ctx, id, after)
			}
		}
	}))
	err := scan.(func() error)()
	if err != nil {
		g.reserved.inherited.Delete(id)
	}
	return err
}

func (g *Healing) inheritFile(ctx context.Context, id quota.ID, f fid.FID) {
	file, err := g.File(f)
	if err != nil {
		return // Nothing is copied of a file that is gone or damaged.
	}
	ids := quota.Owner{UID: file.UID, GID: file.GID, Project: file.ProjID}.IDs()
	r := copyReservation{id: id, mirrorBytes: int64(min(file.Blocks, 1<<50)) * 512}
	r.bytes = r.mirrorBytes * lackingMirrors(&file.Layout, layout.Failed, layout.Stale)
	if r.bytes > 0 && slices.Contains(ids[:], id) && g.h.o.Limits.Move(ctx, id, r.bytes, true) == nil {
		g.reserved.keep(f, r)
		g.trimReserved(f)
	}
}

// Copied says that the mover has written so many bytes of a new copy of f, which its OST charges from now on.
func (g *Healing) Copied(f fid.FID, bytes int64) { g.reserved.consume(f, bytes) }

// checkReserved refuses a wish that adds more mirrors to the locked inode than reserveMirrors has seen.
func checkReserved(q *request, locked *record.Inode) error {
	if wish := &q.layouts.wish; addedMirrors(locked, wish) > addedMirrors(&q.child, wish) && layout.IsMirrored(q.child.Layout) {
		return status.Errorf(status.Busy, "mdt: the mirrors of %v have changed meanwhile: try again", locked.FID)
	}
	return nil
}
