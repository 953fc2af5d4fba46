package client

import (
	"cmp"
	"context"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/dom"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/kernelcache"
	"github.com/strakefs/strake/fs/internal/metacache"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
)

// This file is what the metadata write-back cache (internal/client/writeback), which stands in front of a Client, needs
// of it.

// Deferrer replies to calls about the inodes that it holds, and sends their changes later.
type Deferrer interface {
	// Holds reports whether the MDT's replies about an inode may be out of date.
	Holds(f fid.FID) bool
	// Entered tells of a directory's attributes after a request that has added a name (1), removed it (-1) or replaced
	// it (0).
	Entered(dir attr.Attr, name string, delta int)
	// Flush waits until the MDT has all that is deferred.
	Flush(ctx context.Context) error
	// Silent is Owner.Silent.
	Silent()
}

// ListingDeferrer is a Deferrer that gives listings the attributes of the inodes that it holds.
type ListingDeferrer interface {
	// Listed fills a for an entry of a listing that goes to the kernel, and reports whether it holds the inode.
	Listed(f fid.FID, a *attr.Attr) bool
}

// listedAttr gives the attributes of a listing's entry without a request, and reports whether it can.
func (c *Client) listedAttr(f fid.FID, a *attr.Attr) bool {
	if d, ok := c.deferrer().(ListingDeferrer); ok && d.Listed(f, a) {
		return true
	}
	return c.cachedAttr(f, a)
}

// noDeferrer is the Deferrer of a mount without write-back.
type noDeferrer struct{}

func (noDeferrer) Holds(fid.FID) bool             { return false }
func (noDeferrer) Entered(attr.Attr, string, int) {}
func (noDeferrer) Flush(context.Context) error    { return nil }
func (noDeferrer) Silent()                        {}

// SetDeferrer is called before the client is used.
func (c *Client) SetDeferrer(d Deferrer) { c.front.Store(&d) }

func (c *Client) deferrer() Deferrer {
	if d := c.front.Load(); d != nil {
		return *d
	}
	return noDeferrer{}
}

// tellRenamed is Deferrer.Entered for both names of a rename.
func (c *Client) tellRenamed(r *mdc.Renaming, out *mdc.Renamed) {
	removed, added := 0, 0
	if r.Flags&(RenameExchange|RenameWhiteout) == 0 && out.Moved.FID != out.Target.FID {
		removed = -1
	}
	if out.Target.FID.IsZero() {
		added = 1
	}
	c.deferrer().Entered(out.FromParent, r.FromName, removed)
	c.deferrer().Entered(out.ToParent, r.ToName, added)
}

// Outdate keeps what was fetched of an inode until now from being used.
func (c *Client) Outdate(f fid.FID) {
	c.meta.Changed(f)
	c.meta.Names.Forget(f.Ino())
}

// MadeHeld tells of a new directory that the Deferrer holds. NameAdded and NameRemoved, or Outdate, must follow each
// deferred change of its names.
func (c *Client) MadeHeld(dir, parent fid.FID) { c.meta.Tables.Made(dir, parent, 0) }

// NameAdded tells that the MDT has acknowledged a deferred change which gives an inode a name. cookie is 0 if the MDT
// has not told it.
func (c *Client) NameAdded(at Entry, inode *attr.Attr, cookie uint64, transno wire.Transno) {
	c.meta.DeferredEntryChanged(at.Parent, transno, metacache.Added(at.Name, inode, cookie))
}

// NameRemoved is NameAdded for a change that takes a name away.
func (c *Client) NameRemoved(at Entry, transno wire.Transno) {
	c.meta.DeferredEntryChanged(at.Parent, transno, metacache.Removed(at.Name))
}

// TakeBack makes the kernel forget what it has cached of an inode with one name. It waits for no request.
func (c *Client) TakeBack(f fid.FID, at Entry, told Told) {
	k := c.kernel.Load()
	if k != nil && told.Entry {
		k.DropEntries(f, []Entry{at}, true)
	}
	if k != nil && told.Attr {
		k.DropAttr(f, true) // A listing with its attributes may be on its way.
	}
}

// NameDropper is a Kernel that drops many names faster than one by one.
type NameDropper interface {
	// TryDropNames is DropEntries for names of one directory, where names[i] leads to children[i]. It reports false if
	// some may be left. It may go on reading names after it has returned.
	TryDropNames(dir fid.FID, names []string, children []fid.FID) bool
}

// TryDropNames calls the kernel's NameDropper. After false, each name needs a TakeBack.
func (c *Client) TryDropNames(dir fid.FID, names []string, children []fid.FID) bool {
	k := c.kernel.Load()
	if k == nil {
		return false
	}
	dropper, ok := k.Kernel.(NameDropper)
	return ok && dropper.TryDropNames(dir, names, children)
}

// Follow has the kernel's entry of a directory follow renames by other clients, for which it fetches the name's lock.
// It does not wait.
func (c *Client) Follow(dir fid.FID, at Entry) {
	c.retire.aside(func() {
		var a attr.Attr
		err := c.Lookup(c.ctx, &mdc.Caller{}, at.Parent, at.Name, &a)
		if got, cached := c.CachedName(at.Parent, at.Name); err == nil && cached && got == dir {
			return
		}
		if k := c.kernel.Load(); k != nil {
			metaKernel{k.Kernel}.MayMove(dir)
		}
	})
}

// NoteRename tells of a rename that the Deferrer has replied to: see Renaming.
func (c *Client) NoteRename() { c.renamedAt.Store(time.Now().UnixNano()) }

// NoteLoss makes the next sync of the mount fail.
func (c *Client) NoteLoss() { c.lost.Inc() }

// AtimeDue reports whether a read now, through an open with these flags of open(2), moves an inode's access time.
func (c *Client) AtimeDue(a *attr.Attr, flags uint32) bool {
	return c.atimePolicy(a, flags).due(a.Atime, a.Mtime, a.Ctime, now())
}

// AtimeDue is Client.AtimeDue for a listing of the directory, whose attributes are a.
func (d *Dir) AtimeDue(a *attr.Attr) bool { return d.atime.due(a.Atime, a.Mtime, a.Ctime, now()) }

// Adopt is Open for a file that the kernel has open already, through its page cache if paged. The kernel's size and
// pages are right. It drops none of them: the request that waits for Adopt may have one locked.
// Precondition: no other client has seen the file.
func (c *Client) Adopt(ctx context.Context, who *mdc.Caller, f fid.FID, flags uint32, paged bool) (*Handle, error) {
	var a attr.Attr
	uncounted := *who
	uncounted.Job = nil
	h, err := c.open(ctx, &uncounted, f, opening{
		flags: flags, thread: who.PID, job: who.Job, uid: who.UID, gid: who.GID, adopted: true,
	}, &a)
	if err != nil {
		return nil, err
	}
	if h.write && a.Size > 0 { // A writer that is still at work does not step down.
		h.in.mu.Lock()
		h.in.writer.changedAt = a.Mtime
		h.in.mu.Unlock()
	}
	if !paged {
		h.passPages(who)
		return h, nil
	}
	h.in.followed.Store(true)
	h.in.filled.Store(true)
	h.UsePages(ctx, flags)
	head := c.heads.Open(f)
	defer head.Close()
	var pin dom.Pin
	if !head.TryLock(ldlm.PR, &pin) {
		if err := head.Lock(ctx, ldlm.PR, 0, &pin); err != nil {
			h.Release()
			return nil, err
		}
	}
	defer pin.Unlock()
	pin.Touch(a.Size)
	return h, nil
}

// ServeDeferred prepares the handle of a new, unnamed inode for a file that the kernel has open already, past its page
// cache. who has opened it.
func (h *Handle) ServeDeferred(who *mdc.Caller) {
	h.openedBy(who)
	h.passPages(who)
}

// passPages is for the handle of a deferred open that goes past the page cache.
func (h *Handle) passPages(who *mdc.Caller) {
	if who.Stream {
		h.noteProgram()
	}
	if h.append {
		h.SetBypassReason(kernelcache.BypassAppend)
	} else if who.Stream || who.Update {
		h.SetBypassReason(kernelcache.BypassStream)
	}
	h.AvoidPages()
	h.SparePages()
}

// ServeDeferredPages is ServeDeferred for a file that is written through the page cache, with these flags of open(2).
// Precondition: the kernel has read no page of it, and the bytes so far are written through the handle next.
func (h *Handle) ServeDeferredPages(ctx context.Context, who *mdc.Caller, flags uint32) {
	h.openedBy(who)
	h.in.followed.Store(true)
	h.UsePages(ctx, flags)
}

func (h *Handle) openedBy(who *mdc.Caller) {
	h.setOpener(who.UID, who.Job)
	h.in.file.SetJob(who.Job)
	h.in.file.SetUser(who.UID)
	h.in.file.SetGroup(who.GID)
}

// DeferredWriters is the threads that have written to an open file without a Handle. The zero value is empty. Safe for
// concurrent use.
type DeferredWriters struct{ threads writerThreads }

// Add notes a write by a thread, 0 if the kernel cannot name it.
func (w *DeferredWriters) Add(thread uint32) { w.threads.add(thread) }

// Clear forgets the threads.
func (w *DeferredWriters) Clear() { w.threads.flushed(w.threads.count()) }

// Inherited is Handle.Inherited for such a file. closer and opener are threads.
func (c *Client) Inherited(w *DeferredWriters, closer, opener uint32) bool {
	return !w.threads.includes(processesOf(c.kernel.Load()), closer, opener)
}

// UpdateAttr brings the size, blocks and times in a up to date with this mount's writes.
func (h *Handle) UpdateAttr(a *attr.Attr) { h.in.complete(a) }

// WriteBack sends the file's dirty data, and returns the error of any write that has failed. The mount's timeout does
// not end its wait.
func (h *Handle) WriteBack(ctx context.Context) error {
	for {
		err := h.in.file.WriteBack(ctx)
		if status.Of(err) != status.TimedOut || ctx.Err() != nil {
			err = h.in.ioError(err)
			flushErr := h.Flush() // Also after a failure, so that the handle does not report it twice.
			return cmp.Or(err, flushErr)
		}
	}
}

// AllOnMDT reports whether the file has a DoM component, and no objects.
func (h *Handle) AllOnMDT() bool { return h.in.file.AllOnMDT() }
