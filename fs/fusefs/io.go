package fusefs

import (
	"context"
	"errors"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/internal/kernelcache"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/internal/writeback"
)

// cachedFile is a handle as a kernelcache.File.
type cachedFile struct{ *client.Handle }

func (c cachedFile) Refills() *kernelcache.Refills   { return &c.Handle.Refills().Refills }
func (c cachedFile) LastPage() *kernelcache.LastPage { return &c.Handle.LastPage().LastPage }

// Read reads into the kernel's own buffer.
func (f *FS) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	if n, err := f.readDeferred(cancel, in, buf); err != writeback.ErrNotDeferred {
		return fuse.ReadResultData(buf[:n]), f.code("read", in.NodeId, err)
	}
	h, code := f.file(cancel, &in.InHeader, in.Fh)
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
		if err == nil {
			f.cache.Pages.ShowGrowth(ctx, cachedFile{h}, in.NodeId, kernelcache.HoldsNothing)
		}
	} else {
		ctx.spare.Store(in.Size > pageSize) // Only read-ahead fills several pages.
		ctx.fills.Store(h)
		n, err = f.cache.Pages.Read(ctx, cachedFile{h}, in, buf)
	}
	if err != nil {
		return nil, f.code("read", in.NodeId, err)
	}
	f.c.Untold(h.FID()) // for the access time
	f.counts[opReadBytes].Observe(int64(n))
	return fuse.ReadResultData(buf[:n]), fuse.OK
}

// Write writes one piece.
func (f *FS) Write(cancel <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	return f.Writev(cancel, in, [][]byte{data})
}

// writeKillSuidgid of WriteIn.WriteFlags: the caller's write clears set-uid, set-gid and capabilities.
const writeKillSuidgid = 1 << 2

// Writev writes the pieces of one request.
func (f *FS) Writev(cancel <-chan struct{}, in *fuse.WriteIn, data [][]byte) (uint32, fuse.Status) {
	if err := f.writeDeferred(cancel, in, data); err != writeback.ErrNotDeferred {
		return in.Size, f.code("write", in.NodeId, err)
	}
	h, code := f.file(cancel, &in.InHeader, in.Fh)
	if code != fuse.OK {
		return 0, code
	}
	ctx := f.begin(cancel, in.Pid, opWrite)
	defer f.requests.free(ctx)
	n, err := f.cache.Pages.Write(ctx, cachedFile{h}, in, data, func(plan kernelcache.WritePlan) (done kernelcache.WriteResult, err error) {
		w := client.Write{Data: plan.Data, Thread: in.Pid, Offset: plan.Offset, HasFlags: true, Direct: in.Flags&syscall.O_DIRECT != 0,
			Mapped: plan.Mapped, Paged: plan.Paged, Append: plan.Append, LockEnd: pick[uint64](plan.KeepEnd, pageSize+maxWrite, 0)}
		w.Executed = plan.Executed
		w.IfAlone = plan.IfAlone
		w.End, _ = plan.End.(*lov.EndLock)
		w.Exempt = !w.Mapped && f.callers.exempt(in)       // Nobody knows who has changed a mapping's pages.
		w.Sync = in.Flags&syscall.O_DSYNC != 0 && !w.Paged // RWF_DSYNC. After a write through pages the kernel sends FSYNC.
		if in.WriteFlags&writeKillSuidgid != 0 && !w.Mapped {
			w.KillPriv = f.writer(&in.InHeader)
		}
		ctx.mapped.Store(w.Mapped)
		done.Count, err = h.Write(ctx, &w)
		done.NotAlone = errors.Is(err, client.ErrNotAlone)
		if done.Offset = w.Offset; w.End != nil {
			done.End = w.End
		}
		return done, err
	})
	if err != nil && n == 0 {
		return 0, f.code("write", in.NodeId, err)
	}
	f.counts[opWriteBytes].Observe(int64(n))
	return uint32(n), fuse.OK
}

// Flush is sent for each close(2).
func (f *FS) Flush(cancel <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	deferred := func(_ context.Context, file *writeback.File) error { return file.Flush() }
	if err := f.onDeferred(cancel, &in.InHeader, in.Fh, opFlush, deferred); err != writeback.ErrNotDeferred {
		return f.code("close", in.NodeId, err)
	}
	h, code := f.file(cancel, &in.InHeader, in.Fh)
	if code != fuse.OK {
		return code
	}
	ctx := f.begin(cancel, in.Pid, opFlush)
	defer f.requests.free(ctx)
	ctx.closes.Store(h)
	f.cache.Pages.AwaitRefused(ctx, in.NodeId)
	err := h.FlushFor(ctx, in.Pid)
	if unlockErr := h.Unlock(ctx, in.LockOwner, false); err == nil {
		err = unlockErr
	}
	return f.code("close", in.NodeId, err)
}

// Fsync makes a file durable.
func (f *FS) Fsync(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	deferred := func(ctx context.Context, file *writeback.File) error { return file.Fsync(ctx) }
	if err := f.onDeferred(cancel, &in.InHeader, in.Fh, opFsync, deferred); err != writeback.ErrNotDeferred {
		return f.code("fsync", in.NodeId, err)
	}
	h, code := f.file(cancel, &in.InHeader, in.Fh)
	if code != fuse.OK {
		return code
	}
	ctx := f.begin(cancel, in.Pid, opFsync)
	defer f.requests.free(ctx)
	f.cache.Pages.AwaitRefused(ctx, in.NodeId)
	return f.code("fsync", in.NodeId, h.Fsync(ctx))
}

// Fallocate reserves, punches or zeroes a range.
func (f *FS) Fallocate(cancel <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	h, code := f.file(cancel, &in.InHeader, in.Fh)
	if code != fuse.OK {
		return code
	}
	ctx := f.begin(cancel, in.Pid, opFallocate)
	defer f.requests.free(ctx)
	var who mdc.Caller
	f.caller(&in.InHeader, 0, &who)
	err := f.cache.Attrs.Fallocate(ctx, in, func() error { return h.Fallocate(ctx, &who, in.Mode, in.Offset, in.Length) })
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
	h, code := f.file(cancel, &in.InHeader, in.Fh)
	if code != fuse.OK {
		return code
	}
	ctx := f.begin(cancel, in.Pid, opSeek)
	defer f.requests.free(ctx)
	off, err := h.Seek(ctx, in.Offset, in.Whence == seekHole)
	if err != nil {
		return f.code("lseek", in.NodeId, err)
	}
	f.cache.Pages.ShowGrowth(ctx, cachedFile{h}, in.NodeId, kernelcache.HoldsInode)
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
	if _, deferred := f.deferred.Load(in.FhOut); deferred {
		return 0, fuse.Status(syscall.EOPNOTSUPP) // The kernel then copies by reads and writes.
	}
	src, code := f.file(cancel, &in.InHeader, in.FhIn)
	if code != fuse.OK {
		return 0, code
	}
	dst, code := f.file(cancel, &in.InHeader, in.FhOut)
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
	n, err := f.cache.Pages.Copy(ctx, in, func() (int, error) {
		return src.CopyTo(ctx, &who, dst, in.OffIn, in.OffOut, min(in.Len, copyMax))
	})
	return uint32(n), f.code("copy_file_range", in.NodeId, err)
}
