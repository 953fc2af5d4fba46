package fusefs

import (
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"golang.org/x/sys/unix"
)

// file finds an open file by its handle.
func (f *FS) file(fh uint64) (*client.Handle, fuse.Status) {
	h, ok := f.files.Load(fh)
	if !ok {
		return nil, fuse.EBADF
	}
	return h, fuse.OK
}

// Read reads into the kernel's own buffer.
func (f *FS) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	h, code := f.file(in.Fh)
	if code != fuse.OK {
		return nil, code
	}
	ctx := f.begin(cancel, in.Pid, opRead)
	defer f.requests.free(ctx)
	buf = buf[:min(int(in.Size), len(buf))]
	var n int
	var err error
	if in.ReadFlags&fuse.READ_LOCKOWNER != 0 { // read(2) past the cache names its owner; who fills pages does not
		n, err = h.ReadPast(ctx, buf, in.Offset)
	} else {
		n, err = f.readPages(ctx, h, in, buf)
	}
	if err != nil {
		return nil, f.code("read", in.NodeId, err)
	}
	f.c.Untold(h.FID()) // for the access time
	f.counts[opReadBytes].Observe(int64(n))
	return fuse.ReadResultData(buf[:n]), fuse.OK
}

// readPages serves a READ into the kernel's page cache.
func (f *FS) readPages(ctx *requestContext, h *client.Handle, in *fuse.ReadIn, buf []byte) (int, error) {
	ctx.spare.Store(in.Size > pageSize) // Only read-ahead fills several.
	h.Refills().Read(extent.Extent{Start: in.Offset, End: in.Offset + uint64(in.Size)})
	if !h.Alone() {
		f.writes.overtake(in)
	}
	n, err := h.Read(ctx, buf, in.Offset)
	if err != nil || !h.SharedSize() {
		return n, err
	}
	if n < len(buf) {
		n, err = f.endRead(ctx, in, n, func() (int, error) { return h.Read(ctx, buf, in.Offset) })
	}
	if f.writes.overtake(in); err == nil && n > 0 {
		h.LastPage().Read((in.Offset+uint64(n)-1)/pageSize*pageSize, n < len(buf))
	}
	if n < len(buf) && in.Size == pageSize && f.sees(&in.InHeader) {
		f.shortReads.expect(&in.InHeader, in.NodeId, false)
	}
	return n, err
}

// Write writes one piece.
func (f *FS) Write(cancel <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	return f.Writev(cancel, in, [][]byte{data})
}

// writeKillSuidgid of WriteIn.WriteFlags: the caller's write clears set-uid, set-gid and capabilities.
const writeKillSuidgid = 1 << 2

// Writev writes the pieces of one request.
func (f *FS) Writev(cancel <-chan struct{}, in *fuse.WriteIn, data [][]byte) (uint32, fuse.Status) {
	h, code := f.file(in.Fh)
	if code != fuse.OK {
		return 0, code
	}
	ctx := f.begin(cancel, in.Pid, opWrite)
	defer f.requests.free(ctx)
	w := client.Write{Data: data, Thread: in.Pid, Offset: in.Offset, Mapped: in.WriteFlags&fuse.WRITE_CACHE != 0}
	w.HasFlags, w.Append, w.Direct = true, !w.Mapped && f.appendsFor(ctx, h, in), in.Flags&syscall.O_DIRECT != 0
	w.Paged = !w.Mapped && in.WriteFlags&fuse.WRITE_LOCKOWNER == 0 // Only a write past the page cache names its lock owner.
	w.Exempt = !w.Mapped && f.callers.exempt(in)                   // Nobody knows who has changed a mapping's pages.
	w.Sync = in.Flags&syscall.O_DSYNC != 0 && !w.Paged             // RWF_DSYNC. After a write through pages the kernel sends FSYNC.
	if in.WriteFlags&writeKillSuidgid != 0 && !w.Mapped {
		w.KillPriv = f.writer(&in.InHeader)
	}
	n, err := f.write(ctx, h, in, &w)
	if err != nil && n == 0 {
		return 0, f.code("write", in.NodeId, err)
	}
	f.counts[opWriteBytes].Observe(int64(n))
	return uint32(n), fuse.OK
}

// write serves a WRITE, and leaves no wrong bytes in the kernel's pages.
func (f *FS) write(ctx *requestContext, h *client.Handle, in *fuse.WriteIn, w *client.Write) (n int, err error) {
	node, off, end := in.NodeId, in.Offset, in.Offset+uint64(in.Size)
	r := f.writes.begin(in, !w.Paged) // A mapping's pages are valid: their lock must wait for them.
	defer f.writes.end(node, r)
	if err = f.admitWrite(ctx, h, in, w); err == nil {
		n, err = h.Write(ctx, w)
	}
	if err != nil && w.Direct {
		f.failedWrites.note(in.Fh)
	}
	if w.LockEnd > 0 && err == nil {
		f.keepEnd(in, w.End)
	} else if w.End != nil {
		w.End.Unlock()
	}
	if w.Mapped {
		return n, err
	}
	if w.Paged { // The kernel has put the bytes into its pages before it asked, and not every version takes refused ones back.
		if w.Offset == off {
			off += uint64(n)
		} else {
			f.dropForWrite(ctx, node, extent.Extent{Start: w.Offset, End: w.Offset + uint64(n)})
		}
		f.dropForWrite(ctx, node, extent.Extent{Start: off, End: end})
	}
	f.dropSpoiled(ctx, h, node, r, w.Paged)
	return n, err
}

// admitWrite refuses a WRITE that an expired wait has made unsafe, and gives an append that the kernel splits its lock.
func (f *FS) admitWrite(ctx *requestContext, h *client.Handle, in *fuse.WriteIn, w *client.Write) error {
	why := ""
	if w.Mapped {
		if f.sizes.isLate(in.NodeId, extent.Extent{Start: in.Offset, End: in.Offset + uint64(in.Size)}) && !h.Alone() {
			why = "a truncate has held these mapped pages back while another client could write there: msync before truncating"
		}
	} else if end, torn := f.continueAppend(in, w.Paged && w.Append); torn {
		why = "another client may have appended between the two parts of this append"
	} else if w.End = end; w.Paged && len(w.Data) == 1 && f.sizes.mayBeCleared(in.NodeId, in.Offset, w.Data[0]) {
		why = "the kernel may have cleared these bytes for another client's truncate"
	} else if w.Paged && w.Append && maySplit(in) {
		w.LockEnd = pageSize + maxWrite
	} else if w.Append && !w.Paged && h.Paged() {
		return f.admitDirectAppend(ctx, h, in, w)
	}
	if why == "" {
		return nil
	}
	f.fallbacks[fallbackWriteRefused].Inc()
	err := status.Errorf(status.IO, "%s", why)
	if w.Mapped {
		h.WriteFailed(err) // The kernel's own record of the error is cleared by awaitWriteback.
	}
	return err
}

// Flush is sent for each close(2).
func (f *FS) Flush(cancel <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	h, code := f.file(in.Fh)
	if code != fuse.OK {
		return code
	}
	ctx := f.begin(cancel, in.Pid, opFlush)
	defer f.requests.free(ctx)
	err := h.FlushFor(ctx, in.Pid)
	if ctx.Err() != nil {
		h.UnlockInBackground(in.LockOwner)
	} else if unlockErr := h.Unlock(ctx, in.LockOwner, false); err == nil {
		err = unlockErr
	}
	return f.code("close", in.NodeId, err)
}

// Fsync makes a file durable.
func (f *FS) Fsync(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	h, code := f.file(in.Fh)
	if code != fuse.OK {
		return code
	}
	ctx := f.begin(cancel, in.Pid, opFsync)
	defer f.requests.free(ctx)
	return f.code("fsync", in.NodeId, h.Fsync(ctx))
}

// Fallocate reserves, punches or zeroes a range.
func (f *FS) Fallocate(cancel <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	h, code := f.file(in.Fh)
	if code != fuse.OK {
		return code
	}
	ctx := f.begin(cancel, in.Pid, opFallocate)
	defer f.requests.free(ctx)
	var who mdc.Caller
	f.caller(&in.InHeader, 0, &who)
	f.appends.finish(in.NodeId, nil)
	err := h.Fallocate(ctx, &who, in.Mode, in.Offset, in.Length)
	if err == nil && in.Mode&unix.FALLOC_FL_KEEP_SIZE == 0 {
		// After the reply the kernel clears its pages from its own size on, and with them what other clients have written there.
		f.syncLocked(ctx, &attr.Attr{FID: h.FID()})
	}
	return f.code("fallocate", in.NodeId, err)
}

// Values of lseek(2).
const (
	seekData = 3
	seekHole = 4
)

// Lseek finds data or a hole.
func (f *FS) Lseek(cancel <-chan struct{}, in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	if in.Whence != seekData && in.Whence != seekHole {
		return fuse.EINVAL
	}
	h, code := f.file(in.Fh)
	if code != fuse.OK {
		return code
	}
	ctx := f.begin(cancel, in.Pid, opSeek)
	defer f.requests.free(ctx)
	off, err := h.Seek(ctx, in.Offset, in.Whence == seekHole)
	if err != nil {
		return f.code("lseek", in.NodeId, err)
	}
	out.Offset = off
	return fuse.OK
}

// copyMax bounds what one request copies, so that a copy of any size can be interrupted and answers in time.
const copyMax = 64 << 20

// CopyFileRange copies between two open files of the mount.
func (f *FS) CopyFileRange(cancel <-chan struct{}, in *fuse.CopyFileRangeIn) (uint32, fuse.Status) {
	if in.Flags != 0 {
		return 0, fuse.EINVAL
	}
	src, code := f.file(in.FhIn)
	if code != fuse.OK {
		return 0, code
	}
	dst, code := f.file(in.FhOut)
	if code != fuse.OK {
		return 0, code
	}
	if src.FID() == dst.FID() && in.OffIn < in.OffOut+in.Len && in.OffOut < in.OffIn+in.Len {
		return 0, fuse.EINVAL
	}
	ctx := f.begin(cancel, in.Pid, opCopy)
	defer f.requests.free(ctx)
	var who mdc.Caller
	f.caller(&in.InHeader, 0, &who)
	n, err := src.CopyTo(ctx, &who, dst, in.OffIn, in.OffOut, min(in.Len, copyMax))
	return uint32(n), f.code("copy_file_range", in.NodeId, err)
}
