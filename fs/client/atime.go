package client

import (
	"context"
	"sync/atomic"
	"syscall"

	"github.com/puzpuzpuz/xsync/v4"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
)

// due reports whether a read at t moves the access time of an inode with these times.
func (p Atime) due(atime, mtime, ctime, t attr.Time) bool {
	const day = 24 * 60 * 60
	isOutdated := atime.Compare(mtime) <= 0 || atime.Compare(ctime) <= 0 || t.Sec-atime.Sec >= day
	return p == StrictAtime || (p == Relatime && isOutdated)
}

// atimePolicy is the policy for an inode that is opened with these flags of open(2).
func (c *Client) atimePolicy(a *attr.Attr, flags uint32) Atime {
	isExemptDir := a.IsDir() && c.opts.NoDirAtime
	if c.opts.readOnly(a.FID) || flags&syscall.O_NOATIME != 0 || a.Flags&attr.FlagNoAtime != 0 || isExemptDir {
		return NoAtime
	}
	return c.opts.Atime
}

// cachedReads is what a handle knows of reads that the kernel serves from its page cache. FUSE reports none of them. So
// a handle that could have made such reads, and has shown no other use, counts as having read when it is closed.
type cachedReads struct {
	// possible says that the handle is open for reading a file that it has not just created or emptied. hadPages says
	// that the kernel may have had pages of the file at the open, or needs none because the file is empty.
	possible, hadPages bool
	// notReads is the inode's at the open.
	notReads uint32
	// seen says that a read has reached this client; flushed, that a close(2) has.
	seen, flushed atomic.Bool
}

// expectCachedReads fills h.cached for an open with these flags.
func (h *Handle) expectCachedReads(e *mdc.Entry, flags uint32) {
	r := &h.cached
	r.possible = h.atime != NoAtime && flags&syscall.O_ACCMODE != syscall.O_WRONLY && flags&syscall.O_TRUNC == 0 && !e.Created
	if r.possible {
		isEmpty := e.Attr.Size == 0 && e.Attr.SizeValid
		r.hadPages = isEmpty || h.c.meta.HasPages(h.in.fid)
		r.notReads = h.in.notReads.Load()
	}
}

// noteRead moves the access time for a read that has reached this client. The kernel drops the one that it has by itself.
func (h *Handle) noteRead() {
	if !h.cached.seen.Load() {
		h.cached.seen.Store(true)
	}
	h.in.accessed(h.atime)
}

// noteCachedReads moves the access time at a close, if the handle has probably read from the page cache. A time that
// was set since the open stays: that is how a program hides its reads.
func (h *Handle) noteCachedReads() {
	r, in := &h.cached, h.in
	if !r.possible || !h.caches || r.seen.Load() || r.notReads != in.notReads.Load() {
		return
	}
	in.mu.Lock()
	pages := r.hadPages || in.paged || in.filled.Load()
	wrote := h.write && in.times.mtime.moved
	in.mu.Unlock()
	if pages && !wrote && in.accessed(h.atime) {
		h.c.dropKernelAttr(in.fid)
	}
}

// NoteFlagsIoctl tells that a file is open for the sake of its inode flags, as in lsattr(1) and chattr(1), so that its
// close does not count as a read.
func (c *Client) NoteFlagsIoctl(f fid.FID) {
	if in := c.find(f.Ino()); in != nil {
		in.notReads.Add(1)
		c.put(in)
	}
}

// dropKernelAttr makes the kernel ask for attributes that this mount has changed without the kernel's knowledge.
func (c *Client) dropKernelAttr(f fid.FID) {
	if k := c.kernel.Load(); k != nil {
		c.Untold(f)
		k.DropAttr(f, false)
	}
}

// pendingAtimes holds the access times of directories and symbolic links until the MDT has acknowledged them, by inode
// number. It is bounded by the open directories and the queue of reports. Regular files keep theirs in their inode.
type pendingAtimes struct{ *xsync.Map[uint64, attr.Time] }

func newPendingAtimes() pendingAtimes { return pendingAtimes{xsync.NewMap[uint64, attr.Time]()} }

// complete puts a pending access time into attributes that the MDT has sent.
func (p pendingAtimes) complete(a *attr.Attr) {
	if a.IsFile() {
		return
	}
	if t, ok := p.Load(a.FID.Ino()); ok {
		a.Atime = t
	}
}

// noteAccess moves the access time of a directory or symbolic link with the attributes a, if the policy says so, and
// reports whether it has.
func (c *Client) noteAccess(a attr.Attr, policy Atime) bool {
	c.atimes.complete(&a)
	t := now()
	if !policy.due(a.Atime, a.Mtime, a.Ctime, t) {
		return false
	}
	c.atimes.Store(a.FID.Ino(), t)
	return true
}

// beforeAtimeIsSet keeps the report of an earlier read from undoing a setattr with these bits. in is nil for an inode
// that is not a file in use.
func (c *Client) beforeAtimeIsSet(ctx context.Context, f fid.FID, in *inode, valid attr.Valid) error {
	if !valid.Any(attr.ValidAtime | attr.ValidAtimeNow) {
		return nil
	}
	if _, pending := c.atimes.LoadAndDelete(f.Ino()); pending {
		return c.mdts.Of(f).MDC.DrainReports(ctx)
	}
	if in != nil && !valid.Any(attr.ValidMtime|attr.ValidMtimeNow) {
		return in.forgetAccess(ctx)
	}
	return nil
}

// withAtime adds an inode's pending access time to its report.
func (c *Client) withAtime(r mdc.Report) mdc.Report {
	if t, ok := c.atimes.Load(r.FID.Ino()); ok {
		r.Valid = attr.ValidAtime
		r.Atime = t
		r.Notify = &atimeReport{c, r.FID, t}
	}
	return r
}

// atimeReport is a pending access time on its way to the MDT.
type atimeReport struct {
	c     *Client
	fid   fid.FID
	atime attr.Time
}

// Reported implements mdc.Reporter. The MDT calls back no lock of the mount that reports, so the cached attributes are
// brought up to date here.
func (r *atimeReport) Reported(err error) {
	c, ino := r.c, r.fid.Ino()
	c.meta.MarkAttrChanged(r.fid) // A reply that is under way may have the old time.
	if err == nil {
		c.meta.SetAtime(r.fid, r.atime)
	}
	c.atimes.Compute(ino, func(t attr.Time, _ bool) (attr.Time, xsync.ComputeOp) {
		if t == r.atime {
			return t, xsync.DeleteOp
		}
		return t, xsync.CancelOp
	})
}

// fileAtimeReport is atimeReport for a regular file, whose inode has the time.
type fileAtimeReport inode

// Reported implements mdc.Reporter, and ends the reference that the report holds. Where the MDT is sure to have taken
// the time, the cached attributes get it too and stay valid.
func (r *fileAtimeReport) Reported(err error) {
	in := (*inode)(r)
	c := in.c
	defer c.put(in)
	in.mu.Lock()
	t := in.times.reportedAtime
	taken := in.times.atime.moved && err == nil
	in.mu.Unlock()
	c.meta.MarkChanged(in.fid) // A reply that is under way may have the old time.
	if !taken || !c.meta.AdvanceAtime(in.fid, t) {
		c.meta.Invalidate(in.fid)
	}
}

// NoteListing moves the directory's access time for a readdir of an application, as the policy says. The MDT hears of
// it with Release.
func (d *Dir) NoteListing() {
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.opened
	if cached := new(attr.Attr); d.c.meta.Peek(d.f, cached) {
		a = *cached
	}
	if d.c.noteAccess(a, d.atime) {
		d.accessed.Store(true)
	}
}
