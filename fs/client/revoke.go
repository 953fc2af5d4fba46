package client

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
)

// Entry is a name in a folder of this file system.
type Entry struct {
	Parent fid.FID
	Name   string
}

// Kernel is the side of the mount that keeps what the client told it.
type Kernel interface {
	// DropAttr makes the kernel ask for an inode's attributes and ACLs before it uses them again. recent says that an answer
	// which the kernel may keep can still be on its way there. It waits for no request to a server.
	DropAttr(f fid.FID, recent bool)
	// DropEntries makes the kernel look names up again that led to child, if it may believe them. It waits for no request to a server.
	DropEntries(child fid.FID, names []Entry, believed bool)
	// DropPages drops an inode's pages from byte off on, n of them, 0 for all. It waits for reads of them under way.
	DropPages(f fid.FID, off, n uint64)
	// DropWritten drops pages of bytes that were just written, in the call that wrote them, which has no lock pinned. It waits for reads of them under way.
	DropWritten(f fid.FID, off, n uint64)
	// DropAll makes the kernel ask for the attributes of what is open before it uses them again. It does not wait.
	DropAll()
}

type kernelRef struct{ Kernel }

// SetKernel tells who is told of changes that the kernel does not see. Call it before the kernel asks for anything.
func (c *Client) SetKernel(k Kernel) {
	c.kernel.Store(&kernelRef{k})
	c.data.SetPages(k)
}

// recently is how long after an answer was handed over it may still be on its way to the kernel.
const recently = time.Second

// Owner is what lies under the locks of the MDT: it implements lockcache.Owner for a client that is made after its lock
// cache. The zero value is ready.
type Owner struct{ c atomic.Pointer[Client] }

// Revoke implements lockcache.Owner: what the bits cover is dropped here and in the kernel. It waits for no request, but for those to the OSTs
// of calls that rely on a layout which may change, and for those that bring the MDT what was gathered under DOM.
func (o *Owner) Revoke(ctx context.Context, r *lockcache.Revocation) {
	c := o.c.Load()
	if c == nil || r.Res.Type != ldlm.TypeInodeBits {
		return
	}
	f := r.Res.FID()
	ino := f.Ino()
	blocking := r.Why == lockcache.WhyBlocking
	if blocking {
		c.sharing.recalled(f, r.Bits)
	}
	if r.Bits == ldlm.DOM {
		c.deferPageDrop(f)
		c.heads.Revoke(ctx, r)
		return
	}
	if blocking {
		c.hot.mark(ino)
	}
	if r.Bits&ldlm.Update != 0 {
		c.names.forget(ino)
		c.shared(ino)
	}
	if n := c.nodes.find(ino); n != nil {
		r.Close = c.revoke(n, r.Bits, blocking)
	}
	if r.Bits&privBits != 0 { // behind the node, from which a write would learn them again
		c.capsChanged(ino)
	}
	if r.Bits&ldlm.Layout != 0 && !r.Discard {
		c.relayout(ctx, ino, r.Why)
	}
}

// StillOpen implements lockcache.Closer.
func (o *Owner) StillOpen(res ldlm.ResID, handle uint64) { o.c.Load().opens.close(res.FID(), handle) }

// revoke takes bits from a node. It returns the handle of a cached open that the caller has to close, 0 for none.
func (c *Client) revoke(n *node, bits ldlm.Bits, blocking bool) (handle uint64) {
	n.mu.Lock()
	if bits&openBits != 0 {
		handle = c.opens.takeLocked(n)
	}
	prunable := !blocking && c.prunableLocked(n)
	n.held &^= bits
	n.valid &= n.held
	if n.valid&attrBits != attrBits {
		n.valid &^= attrBits
	}
	n.epoch = c.nodes.nextEpoch()
	n.attr.Under = n.epoch // What is still valid is as it was.
	n.pages, n.permits = n.pages && bits&ldlm.Layout == 0, n.permits && bits&ldlm.Perm == 0
	n.reserved = n.reserved && bits&ldlm.Update == 0
	if bits&ldlm.Xattr != 0 {
		n.xattrs = nil
	}
	var names []link
	var lost told
	folder := n.attr.IsDir()
	if bits&ldlm.Lookup != 0 {
		names, n.names = n.names, nil
		c.nodes.unnameLocked(n, names)
		lost |= toldEntry
	}
	if bits&(attrBits|ldlm.Xattr) != 0 {
		lost |= toldAttr | toldSize
	}
	believed := c.believedLocked(n, lost, names)
	empty := n.held == 0
	n.mu.Unlock()
	if empty {
		c.nodes.drop(n)
	}
	if blocking {
		for _, l := range names {
			c.hot.mark(l.entry.parent)
			c.sharing.losingNames.mark(l.entry.parent)
		}
	}
	if empty && prunable {
		c.takeBackAndPrune(n.fid, believed)
	} else {
		c.takeBack(n.fid, believed)
	}
	if k := c.kernel.Load(); k != nil && blocking && folder && len(names) > 0 && bits&removalBits != removalBits {
		if m, ok := k.Kernel.(Mover); ok {
			m.MayMove(n.fid)
		}
	}
	return handle
}

func entries(names []link) []Entry {
	list := make([]Entry, len(names))
	for i, l := range names {
		list[i] = Entry{Parent: fid.FromIno(l.entry.parent), Name: l.entry.name}
	}
	return list
}

// shared notes that others may change an inode's size from now on.
func (c *Client) shared(ino uint64) {
	in := c.find(ino)
	if in == nil {
		return
	}
	in.mu.Lock()
	in.loseSizeLocked()
	in.mu.Unlock()
	c.put(in)
}

// Glimpse implements lockcache.Owner: nothing of an MDT is glimpsed.
func (o *Owner) Glimpse(ldlm.ResID, any, *ldlm.LVB) bool { return false }

// Lost implements lockcache.Owner.
func (o *Owner) Lost() {
	if c := o.c.Load(); c != nil {
		c.Forget()
	}
}

// Keeps implements lockcache.Keeper: gathered bytes and the pages of open files stay under their locks when the MDS is started again.
func (o *Owner) Keeps(l *ldlm.LockInfo) bool {
	c := o.c.Load()
	return c != nil && l.Desc.Bits == ldlm.DOM && c.heads.InUse(l.Res.FID())
}

// Dropped implements lockcache.Keeper.
func (o *Owner) Dropped(l *ldlm.LockInfo) {
	if c := o.c.Load(); c != nil && l.Desc.Bits == ldlm.DOM {
		c.heads.Dropped(l.Res.FID())
	}
}

// Silent implements lockcache.Owner: the MDT may have given everything to others, so the kernel asks for all.
func (o *Owner) Silent(ctx context.Context) {
	c := o.c.Load()
	if c == nil {
		return
	}
	c.takingAll.Lock()
	c.nodes.each(func(n *node) {
		n.mu.Lock()
		believed := c.believedLocked(n, toldAll, slices.Clone(n.names))
		n.mu.Unlock()
		c.takeBack(n.fid, believed)
	})
	c.takingAll.Unlock()
	c.deferrer().Silent()
	if k := c.kernel.Load(); k != nil {
		k.DropAll()
	}
	c.heads.Silent(ctx)
	var drops sync.WaitGroup // A page that is dirty may wait for the MDT, and must not keep those of other files.
	for _, file := range c.inodes.files() {
		if file.Mirrored() { // The copy that its pages are from may be going stale.
			file.Doubt()
			drops.Go(func() { file.DropPages(ctx) })
		} else if file.HasLoosePages() {
			drops.Go(func() { _ = file.DropLoosePages(ctx) }) // It fails when the mount ends.
		}
	}
	drops.Wait()
}

// Forget drops everything that is believed without asking: the MDT has dropped this mount, or was started again and may
// have lost its newest changes. It waits for the kernel, and for no request: until it returns, a restarted MDT lets no other client change anything.
func (c *Client) Forget() {
	c.takingAll.Lock()
	defer c.takingAll.Unlock()
	believed := map[fid.FID]belief{}
	c.forgets.Add(1)
	c.names.reset()
	c.changes.markAll()
	c.mdc.ForgetSequences()
	c.nodes.each(func(n *node) {
		n.mu.Lock()
		c.opens.takeLocked(n) // The MDT has lost the handle, so there is nothing to close.
		c.nodes.unnameLocked(n, n.names)
		if b := c.believedLocked(n, toldAll, n.names); b.told != 0 {
			believed[n.fid] = b
		}
		n.held, n.valid, n.names, n.pages, n.permits = 0, 0, nil, false, false
		n.epoch = c.nodes.nextEpoch()
		n.mu.Unlock()
		c.nodes.drop(n)
	})
	c.inodes.each(func(in *inode) {
		in.mu.Lock()
		in.loseSizeLocked()
		in.doubtCapsLocked()
		in.mu.Unlock()
		in.doubtLayout()
	})
	for f, b := range believed {
		c.takeBack(f, b)
	}
	if k := c.kernel.Load(); k != nil {
		k.DropAll()
	}
}

// Evicted tells that the MDT has dropped this mount: what is open now is of no use any more. Forget comes beside it.
func (c *Client) Evicted() {
	c.life.Add(1)
	c.mdc.Evicted()
	c.inodes.each(func(in *inode) { // Times of writes that may never arrive.
		in.mu.Lock()
		in.hasMtime, in.hasAtime = false, false
		in.mu.Unlock()
	})
	c.log.Warn("evicted by the MDT: what was open fails with EIO, open it again")
}
