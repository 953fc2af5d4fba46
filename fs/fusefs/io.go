package fusefs

import (
	"cmp"
	"errors"
	"os"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fusefs/internal/coherence"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/internal/client/writeback"
)

// cachedFile is a handle as a coherence.File.
type cachedFile struct{ *client.Handle }

func (c cachedFile) Refills() *coherence.Refills   { return &c.Handle.Refills().Refills }
func (c cachedFile) LastPage() *coherence.LastPage { return &c.Handle.LastPage().LastPage }

// Read reads into the kernel's own buffer.
func (f *FS) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	file, ok := f.files.Load(in.Fh)
	if !ok {
		return nil, f.numbers.unknown(in.Fh)
	}
	ctx := f.begin(cancel, in.Pid, opRead)
	defer f.requests.free(ctx)
	if !f.cache.Pages.Observes(&in.InHeader) { // It may have inherited a deferred open, whose READs package coherence would not see.
		if _, err := file.Handle(ctx); err != nil {
			return nil, f.code("read", in.NodeId, err)
		}
	}
	buf = buf[:min(int(in.Size), len(buf))]
	n, err := file.Read(ctx, buf, in.Offset, func(h *client.Handle) (int, error) { return f.read(ctx, h, in, buf) })
	if err != nil {
		return nil, f.code("read", in.NodeId, err)
	}
	f.counts[opReadBytes].Observe(int64(n))
	return fuse.ReadResultData(buf[:n]), fuse.OK
}

// read serves a READ of an ordinary file.
func (f *FS) read(ctx *requestContext, h *client.Handle, in *fuse.ReadIn, buf []byte) (n int, err error) {
	if in.ReadFlags&fuse.READ_LOCKOWNER != 0 { // read(2) past the cache names its owner; who fills pages does not
		n, err = h.ReadPast(ctx, buf, in.Offset)
		if err == nil {
			f.cache.Pages.ShowGrowthAfterRead(ctx, cachedFile{h}, in.NodeId, coherence.HoldsNothing)
		}
	} else {
		ctx.spare.Store(int(in.Size) > os.Getpagesize()) // Only read-ahead fills several pages.
		ctx.fills.Store(h)
		n, err = f.cache.Pages.Read(ctx, cachedFile{h}, in, buf)
	}
	if err == nil {
		f.c.Untold(h.FID()) // for the access time
		f.countRead(h, in, n)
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
	file, ok := f.files.Load(in.Fh)
	if !ok {
		f.takeover().RefuseWrite(in)
		return 0, f.numbers.unknown(in.Fh)
	}
	ctx := f.begin(cancel, in.Pid, opWrite)
	defer f.requests.free(ctx)
	n, err := f.writeFile(ctx, file, in, data)
	if err != nil && n == 0 {
		return 0, f.code("write", in.NodeId, err)
	}
	f.counts[opWriteBytes].Observe(int64(n))
	return uint32(n), fuse.OK
}

// writeFile offers a plain write to the write-back cache, and makes the file ordinary for any other.
func (f *FS) writeFile(ctx *requestContext, file writeback.File, in *fuse.WriteIn, data [][]byte) (int, error) {
	ordinary := func(h *client.Handle) (int, error) { return f.write(ctx, h, in, data) }
	switch plain := in.WriteFlags&fuse.WRITE_CACHE == 0 && in.Flags&(syscall.O_DIRECT|syscall.O_DSYNC) == 0; {
	case plain && len(data) == 1:
		return file.Write(ctx, data[0], in.Offset, in.Pid, ordinary)
	case plain:
		return file.WriteUncached(ctx, in.Offset, uint64(in.Size), ordinary)
	}
	h, err := file.Handle(ctx)
	if err != nil {
		return 0, err
	}
	return ordinary(h)
}

// write serves a WRITE of an ordinary file.
func (f *FS) write(ctx *requestContext, h *client.Handle, in *fuse.WriteIn, data [][]byte) (int, error) {
	return f.cache.Pages.Write(ctx, cachedFile{h}, in, data, func(plan coherence.WritePlan) (done coherence.WriteResult, err error) {
		w := client.Write{Data: plan.Data, Thread: in.Pid, Offset: plan.Offset, HasFlags: true, Direct: in.Flags&syscall.O_DIRECT != 0,
			Mapped: plan.Mapped, Paged: plan.Paged, Append: plan.Append, LockEnd: pick[uint64](plan.KeepEnd, uint64(os.Getpagesize())+maxWrite, 0)}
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
}

// Flush is sent for each close(2).
func (f *FS) Flush(cancel <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	file, ok := f.files.Load(in.Fh)
	if !ok {
		return f.numbers.unknown(in.Fh)
	}
	ctx := f.begin(cancel, in.Pid, opFlush)
	defer f.requests.free(ctx)
	if file.Ordinary() == nil {
		ctx.sends.Store(f.c.Cache.Of(f.node(in.NodeId)))
	}
	err := file.Flush(ctx, in.Pid, func(h *client.Handle) error {
		ctx.closes.Store(h)
		f.cache.Pages.AwaitRefused(ctx, in.NodeId)
		flushErr := h.FlushFor(ctx, in.Pid)
		unlockErr := h.Unlock(ctx, in.LockOwner, false)
		return cmp.Or(flushErr, unlockErr)
	})
	return f.code("close", in.NodeId, err)
}

// Fsync makes a file durable.
func (f *FS) Fsync(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	file, ok := f.files.Load(in.Fh)
	if !ok {
		return f.numbers.unknown(in.Fh)
	}
	ctx := f.begin(cancel, in.Pid, opFsync)
	defer f.requests.free(ctx)
	err := file.Fsync(ctx, func(h *client.Handle) error {
		f.cache.Pages.AwaitRefused(ctx, in.NodeId)
		return h.Fsync(ctx)
	})
	return f.code("fsync", in.NodeId, err)
}

// Fallocate reserves, punches or zeroes a range.
func (f *FS) Fallocate(cancel <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	ctx := f.begin(cancel, in.Pid, opFallocate)
	defer f.requests.free(ctx)
	h, code := f.handle(ctx, &in.InHeader, in.Fh)
	if code != fuse.OK {
		return code
	}
	var who mdc.Caller
	f.caller(&in.InHeader, 0, &who)
	err := f.cache.Attrs.Fallocate(ctx, in, func() error { return h.Fallocate(ctx, &who, in.Mode, in.Offset, in.Length) })
	return f.code("fallocate", in.NodeId, err)
}

// Values of lseek(2).
// copyMax bounds what one request copies, so that a copy of any size can be interrupted and answers in time.
const copyMax = 64 << 20

// CopyFileRange copies between two open files of the mount.
func (f *FS) CopyFileRange(cancel <-chan struct{}, in *fuse.CopyFileRangeIn) (uint32, fuse.Status) {
	if in.Flags != 0 {
		return 0, fuse.EINVAL
	}
	if file, ok := f.files.Load(in.FhOut); ok && file.Ordinary() == nil {
		return 0, fuse.Status(syscall.EOPNOTSUPP) // The kernel then copies by reads and writes.
	}
	ctx := f.begin(cancel, in.Pid, opCopy)
	defer f.requests.free(ctx)
	src, code := f.handle(ctx, &in.InHeader, in.FhIn)
	if code != fuse.OK {
		return 0, code
	}
	dst, code := f.handle(ctx, &in.InHeader, in.FhOut)
	if code != fuse.OK {
		return 0, code
	}
	if src.FID() == dst.FID() && in.OffIn < in.OffOut+in.Len && in.OffOut < in.OffIn+in.Len {
		return 0, fuse.EINVAL
	}
	var who mdc.Caller
	f.caller(&in.InHeader, 0, &who)
	n, err := f.cache.Pages.Copy(ctx, in, func() (int, error) {
		return src.CopyTo(ctx, &who, dst, in.OffIn, in.OffOut, min(in.Len, copyMax))
	})
	return uint32(n), f.code("copy_file_range", in.NodeId, err)
}
