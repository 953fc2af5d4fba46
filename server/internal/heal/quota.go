package heal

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

// addedMirrors is the most mirrors that a template adds to one of n's components with objects.
func addedMirrors(n *record.Inode, template *layout.Layout) (most int64) {
	var l layout.Layout
	if n.DecodeLayout(&l) != nil {
		return 0 // The change itself reports that.
	}
	for i := range min(len(l.Components), len(template.Components)) {
		c, mirrors := &l.Components[i], template.Components[i].Mirrors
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

// heldQuota is what a MirrorChange has reserved for one id: bytes on OSTs, and on the MDT.
type heldQuota struct {
	id           quota.ID
	onOST, onMDT int64
}

// reserve refuses the mirrors that the change adds, and onMDT more bytes, if the owner's limits have no room for them:
// the mover's own writes are never refused. It may wait, so it comes before any lock. release follows in any case.
func (c *MirrorChange) reserve(ctx context.Context, onMDT int64) error {
	g, ns := c.files, c.files.ops.NS
	added := addedMirrors(c.seen, c.template)
	if added+onMDT == 0 || g.o.Limits == nil || ns.Accounting.Off() || c.cred.Can(attr.CapsQuota) {
		return nil
	}
	blocks := max(currentBlocks(ctx, g.o.Objects, c.seen), 1) // One at least stops an owner who is over the limit.
	onOST := added * int64(min(blocks, 1<<50)) * 512
	for _, a := range ns.Usage.Of(mdd.OwnerOf(c.seen)).Of {
		if !g.o.HasLimit(a) {
			continue
		}
		if err := g.inheritReserved(ctx, a.ID); err != nil {
			return err
		}
		if err := g.reserved.request(ctx, a.ID, onOST+onMDT); err != nil {
			return err
		}
		c.held = append(c.held, heldQuota{id: a.ID, onOST: onOST, onMDT: onMDT})
	}
	return nil
}

// release gives back what reserve has reserved, and keepReserved has not passed on.
func (c *MirrorChange) release() {
	for _, h := range c.held {
		c.files.o.Limits.Moved(h.id, h.onOST)
		c.files.o.Limits.Charged(h.id, h.onMDT)
	}
	c.held = nil
}

// blockCounter is an Objects that can ask the OSTs for the space of a file.
type blockCounter interface {
	Blocks(ctx context.Context, l *layout.Layout) uint64
}

var _ blockCounter = (*osp.Set)(nil)

// currentBlocks is n.Blocks, which lags behind a file that is being written, brought up to date.
func currentBlocks(ctx context.Context, p Objects, n *record.Inode) uint64 {
	var l layout.Layout
	counter, ok := p.(blockCounter)
	if n.SizeValid || !ok || n.DecodeLayout(&l) != nil {
		return n.Blocks
	}
	return max(n.Blocks, counter.Blocks(ctx, &l))
}

// keepReserved has the reserved space on OSTs outlast the change.
func (c *MirrorChange) keepReserved() {
	added := addedMirrors(c.seen, c.template)
	for i := range c.held {
		if h := &c.held[i]; h.onOST > 0 {
			c.files.reserved.keep(c.seen.FID, copyReservation{id: h.id, bytes: h.onOST, mirrorBytes: h.onOST / added})
			h.onOST = 0
		}
	}
}

// trimReserved fits the reservations of f to its present layout, which a failed change has left as it was.
func (g *Files) trimReserved(f fid.FID) {
	o := g.ops.Own()
	defer o.End()
	var n record.Inode
	if _, err := g.lock(g.ops.Life, o, f, keepLayouts, &n); err != nil {
		n.Layout = nil
	}
	g.reserved.trim(f, n.Layout)
}

// inheritReserved reserves, once for each id, the copies that its files still lack: an earlier MDT may have allowed
// them, and reservations are not stored.
func (g *Files) inheritReserved(ctx context.Context, id quota.ID) error {
	const slice = 512
	scan, _ := g.reserved.inherited.LoadOrStore(id, sync.OnceValue(func() error {
		for after := (fid.FID{}); ; {
			files, err := g.Queue(after, slice)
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

func (g *Files) inheritFile(ctx context.Context, id quota.ID, f fid.FID) {
	file, err := g.File(f)
	if err != nil {
		return // Nothing is copied of a file that is gone or damaged.
	}
	ids := quota.Owner{UID: file.UID, GID: file.GID, Project: file.ProjID}.IDs()
	r := copyReservation{id: id, mirrorBytes: int64(min(file.Blocks, 1<<50)) * 512}
	r.bytes = r.mirrorBytes * lackingMirrors(&file.Layout, layout.Failed, layout.Stale)
	if r.bytes > 0 && slices.Contains(ids[:], id) && g.o.Limits.Move(ctx, id, r.bytes, true) == nil {
		g.reserved.keep(f, r)
		g.trimReserved(f)
	}
}

// Copied says that the mover has written so many bytes of a new copy of f, which its OST charges from now on.
func (g *Files) Copied(f fid.FID, bytes int64) { g.reserved.consume(f, bytes) }

// ErrPlanOutdated refuses a MirrorChange whose file has got more objects, or other mirrors, since it was read. Its kind is Busy.
var ErrPlanOutdated = status.Errorf(status.Busy, "mdt: the file's mirrors have changed meanwhile: try again")

// checkReserved refuses a template that adds more mirrors to the locked inode than reserve has seen.
func (c *MirrorChange) checkReserved(locked *record.Inode) error {
	if addedMirrors(locked, c.template) > addedMirrors(c.seen, c.template) && layout.IsMirrored(c.seen.Layout) {
		return ErrPlanOutdated
	}
	return nil
}
