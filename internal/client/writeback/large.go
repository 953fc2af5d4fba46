package writeback

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
)

// This file lets the data of large files leave in the background. A file that outgrows the cache is created on the MDT without a name, as with
// O_TMPFILE, and package client takes its writes. Its create stays in the log, where it only links the inode. A close does not wait: the log
// waits instead, at that create, until the servers have the file's data. So several files travel at once, and a name still arrives with its bytes.

const (
	// largeMax bounds the large files whose names are deferred.
	largeMax = 64
	// writeBacksMax bounds the closes of one file that are being written back. A further close waits for its data.
	writeBacksMax = 4
)

// capacity is how many bytes of a file the cache takes.
func (n *inode) capacity() uint64 { return min(uint64(layout.OnMDTOf(n.layout)), weightMax) }

// unsentCreateLocked returns the change by which this open has created its file, or nil if that is sent or the file is being released.
func (f *deferredOpen) unsentCreateLocked() *change {
	l := &f.c.log
	if f.n.state != held || f.created <= max(l.sent, l.discarded) {
		return nil
	}
	return l.at(f.created)
}

// onlyCreatedLocked reports whether that create is the file's only change. No other can then depend on the attributes that the file has now.
func (f *deferredOpen) onlyCreatedLocked() bool {
	return f.unsentCreateLocked() != nil && f.n.changed == f.created
}

// extend has write append size bytes to the file, which is large or becomes so.
func (f *deferredOpen) extend(ctx context.Context, offset, size uint64, write func(*client.Handle) (int, error)) (int, error) {
	c, n := f.c, f.n
	c.mu.Lock()
	defer c.mu.Unlock()
	if offset != n.attr.Size {
		return 0, errNotDeferred
	}
	if !n.large && offset+size > n.capacity() {
		if err := f.becomeLargeLocked(ctx); err != nil {
			return 0, err
		}
	}
	if err := c.callWaitsLocked(ctx, func() bool { return !n.large || f.unnamed != nil }); err != nil {
		return 0, err
	}
	h := f.unnamed
	if h == nil || f.unsentCreateLocked() == nil {
		return 0, errNotDeferred
	}
	c.mu.Unlock()
	count, err := write(h)
	c.mu.Lock()
	f.writtenSinceClose = true
	n.attr.Size = max(n.attr.Size, offset+uint64(count))
	h.UpdateAttr(&n.attr)
	if err != nil { // The close has to report it too.
		c.startReleaseLocked(n)
	}
	return count, err
}

// mayBecomeLargeLocked reports whether the file can be created ahead of the log, once that has reached the change with the number after.
func (f *deferredOpen) mayBecomeLargeLocked() (after uint64, ok bool) {
	c, n := f.c, f.n
	dir := c.tree.inodes[n.at.dir]
	if c.o.UntilClose || f.flags&syscall.O_ACCMODE != syscall.O_WRONLY || n.wasRead || c.neighbours.closeMustWait(time.Now()) {
		return 0, false
	}
	if len(n.files) > 1 || n.large || dir == nil || !f.onlyCreatedLocked() || c.log.demanded >= f.created {
		return 0, false
	}
	if len(n.data) > layout.MinStripeSize { // The log waits for these bytes, so they must fit the smallest component on the MDT.
		return 0, false
	}
	t, err := c.rights.termsFor(n.template, &n.attr)
	if err != nil || !t.LargeFiles || dir.defined > f.created || c.o.Client.TargetAway() {
		return 0, false
	}
	// The inode inherits from the directory as the MDT has it. And the MDT accepts FIDs only roughly in their order.
	return max(dir.defined, f.created-min(f.created, wire.BatchChangesMax)), true
}

// becomeLargeLocked starts the create of the unnamed inode. That runs apart from the call, because the log waits for it and the caller may be killed.
func (f *deferredOpen) becomeLargeLocked(ctx context.Context) error {
	c, n := f.c, f.n
	after, ok := f.mayBecomeLargeLocked()
	if !ok {
		return errNotDeferred
	}
	c.demandLocked(after)
	if c.large >= largeMax {
		c.demandLocked(f.created - 1)
	}
	err := c.callWaitsLocked(ctx, func() bool { return c.log.acked >= after && (c.large < largeMax || f.unsentCreateLocked() == nil) })
	if err != nil {
		return err
	}
	if after, ok = f.mayBecomeLargeLocked(); !ok || after > c.log.acked || c.life.Err() != nil {
		return errNotDeferred
	}
	ch, head := c.log.at(f.created), n.data
	what := mdc.Creation{Mode: ch.mode, Flags: f.flags, FID: f.id, Open: true, Tmpfile: true}
	parent := fid.FromIno(n.at.dir)
	n.large = true
	c.large++
	ch.blockers++
	c.workers.Go(func() { f.createUnnamed(parent, &what, head) })
	return nil
}

// createUnnamed makes the inode, and moves into it the bytes that the cache has.
func (f *deferredOpen) createUnnamed(parent fid.FID, what *mdc.Creation, head []byte) {
	c, n := f.c, f.n
	var a attr.Attr
	uncounted := f.who // The job's open is counted with the name.
	uncounted.Job = nil
	h, refusal := c.o.Client.Create(rpc.WithReserve(c.life), &uncounted, parent, "", what, &a)
	var err error
	if refusal == nil {
		if f.direct {
			h.ServeDeferred(&f.who)
		} else {
			h.ServeDeferredPages(c.life, &f.who, f.flags)
		}
		err = c.writeHead(h, head, !f.direct)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && n.lost == nil {
		c.loseLocked(err, c.log.acked)
	}
	if refusal == nil && n.lost == nil {
		f.unnamed = h
		c.log.dropContent(c.log.at(f.created))
		n.data = nil
		n.attr.Atime = a.Atime
		n.attr.Mtime = a.Mtime
		n.attr.Ctime = a.Ctime
		h.UpdateAttr(&n.attr)
	} else {
		f.staySmallLocked(h)
	}
	f.unblockCreateLocked()
}

// writeHead writes a file's first bytes. They were acknowledged under the terms, so the MDT asks no quota for them.
// paged says that the kernel has them in its pages.
func (c *Cache) writeHead(h *client.Handle, head []byte, paged bool) error {
	if len(head) == 0 {
		return nil
	}
	if _, err := h.Write(c.life, &client.Write{Data: [][]byte{head}, HasFlags: true, Paged: paged, Exempt: true}); err != nil {
		return err
	}
	return h.WriteBack(c.life)
}

// staySmallLocked undoes becomeLargeLocked. h is the unnamed inode's handle, nil if the MDT has refused the create.
func (f *deferredOpen) staySmallLocked(h *client.Handle) {
	n := f.n
	if h != nil {
		h.Release()
	}
	n.large = false
	f.c.large--
	if f.closed && n.state == held && slices.Contains(n.files, f) {
		f.closeLocked()
	}
}

// unblockCreateLocked ends a step for which the file's create has waited.
func (f *deferredOpen) unblockCreateLocked() {
	c := f.c
	if f.created > c.log.sent {
		c.log.at(f.created).blockers--
	}
	c.wakeSender()
	c.progress.Broadcast()
}

// flushLargeLocked serves close(2) of a large file by a thread: it starts the write-back, for which the file's create waits.
func (f *deferredOpen) flushLargeLocked(thread uint32) error {
	c, h, ch := f.c, f.unnamed, f.unsentCreateLocked()
	switch {
	case h != nil && h.Inherited(thread):
		return nil
	case ch == nil || c.life.Err() != nil:
		return errNotDeferred
	case !f.writtenSinceClose:
		return nil
	}
	// Closes that overlap must not keep the log waiting for ever.
	due := c.log.demanded >= f.created || time.Since(ch.time) >= openDelay
	delaysLog := due && f.writeBacks > 0
	if f.writeBacks >= writeBacksMax || delaysLog || c.neighbours.closeMustWait(time.Now()) {
		return errNotDeferred
	}
	f.writtenSinceClose = false
	f.writeBacks++
	c.writeBacks++
	ch.blockers++
	c.workers.Go(func() {
		err := h.WriteBack(c.life)
		c.mu.Lock()
		defer c.mu.Unlock()
		if err != nil && f.n.lost == nil {
			c.loseLocked(err, c.log.acked)
		}
		f.writeBacks--
		c.writeBacks--
		f.releaseIfUnusedLocked()
		f.unblockCreateLocked()
	})
	return nil
}

// setattrOfLarge changes the mode, owner or times of a large file that is still open, as tar and cp do. Nobody else can see the inode, so the
// request need not wait for the log.
func (c *Cache) setattrOfLarge(ctx context.Context, who *mdc.Caller, f fid.FID, s *client.Setting, a *attr.Attr) error {
	if c == nil || s.Valid&^(deferredAttrs|attr.ValidKillSuid) != 0 || s.Attr.Mode&(attr.SetUID|attr.SetGID) != 0 {
		return errNotDeferred
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.tree.inodes[f.Ino()]
	if n == nil || !n.large || len(n.files) == 0 {
		return errNotDeferred
	}
	if open := n.files[0]; open.unnamed == nil || open.closed || !open.onlyCreatedLocked() {
		return errNotDeferred
	}
	c.mu.Unlock()
	err := c.o.Client.Setattr(ctx, who, f, s, a)
	c.mu.Lock()
	if err != nil { // The change may be carried out all the same.
		c.startReleaseLocked(n)
		return err
	}
	a.Nlink = n.attr.Nlink
	a.Btime = n.attr.Btime
	n.attr = *a
	return nil
}

// setACLOfLarge is setattrOfLarge for an ACL that is only a mode, with which cp -a sets that.
func (c *Cache) setACLOfLarge(ctx context.Context, who *mdc.Caller, f fid.FID, x mdc.Xattr) error {
	if c == nil || x.Name != attr.XattrACLAccess || x.Flags != 0 {
		return errNotDeferred
	}
	mode, trivial := modeOfACL(x.Value)
	if !trivial {
		return errNotDeferred
	}
	s := client.Setting{Valid: attr.ValidMode}
	err := c.read(ctx, f, func(n *inode) error {
		s.Attr.Mode = n.attr.Mode&^0o777 | mode
		return nil
	})
	if err != nil {
		return err
	}
	return c.setattrOfLarge(ctx, who, f, &s, new(attr.Attr))
}
