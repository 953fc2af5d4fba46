package fusefs

import (
	"cmp"
	"context"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/internal/writeback"
)

// This file serves opens that the write-back cache has answered. Each is in FS.deferred until a request needs the ordinary handle, and from then on
// in FS.files.

// openedDeferred is opened for such an open. The kernel drops the file's pages, which no lock has covered.
func (f *FS) openedDeferred(file *writeback.File) fuse.OpenOut {
	fh := f.nextFh.Add(1)
	f.deferred.Store(fh, file)
	return fuse.OpenOut{Fh: fh, OpenFlags: pick[uint32](file.Direct(), fuse.FOPEN_DIRECT_IO, 0)}
}

// onDeferred calls fn if fh is such an open. It returns writeback.ErrNotDeferred if the request is for the ordinary handle.
func (f *FS) onDeferred(cancel <-chan struct{}, h *fuse.InHeader, fh uint64, op operation, fn func(context.Context, *writeback.File) error) error {
	if f.c.Cache == nil {
		return writeback.ErrNotDeferred
	}
	file, ok := f.deferred.Load(fh)
	if !ok {
		return writeback.ErrNotDeferred
	}
	ctx := f.requests.begin(cancel, h.Pid)
	defer f.requests.free(ctx)
	err := fn(ctx, file)
	ctx.tally = nil
	if err != writeback.ErrNotDeferred { // Else the request is counted later.
		ctx.tally = f.counts[op]
	}
	return err
}

// file finds the ordinary handle of an open file.
func (f *FS) file(cancel <-chan struct{}, in *fuse.InHeader, fh uint64) (*client.Handle, fuse.Status) {
	err := f.onDeferred(cancel, in, fh, opOpen, func(ctx context.Context, file *writeback.File) error {
		h, err := file.Handle(ctx)
		if err == nil {
			f.files.Store(fh, h)
			f.deferred.Delete(fh)
		}
		return cmp.Or(err, writeback.ErrNotDeferred)
	})
	if err != writeback.ErrNotDeferred {
		return nil, f.code("open", in.NodeId, err)
	}
	h, ok := f.files.Load(fh)
	return h, pick(ok, fuse.OK, fuse.EBADF)
}

func (f *FS) readDeferred(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (n int, err error) {
	err = f.onDeferred(cancel, &in.InHeader, in.Fh, opRead, func(ctx context.Context, file *writeback.File) (err error) {
		if n, err = file.Read(ctx, buf[:min(int(in.Size), len(buf))], in.Offset); err == nil {
			f.counts[opReadBytes].Observe(int64(n))
		}
		return err
	})
	return n, err
}

func (f *FS) writeDeferred(cancel <-chan struct{}, in *fuse.WriteIn, data [][]byte) error {
	if len(data) != 1 || in.WriteFlags&fuse.WRITE_CACHE != 0 || in.Flags&(syscall.O_DIRECT|syscall.O_DSYNC) != 0 {
		return writeback.ErrNotDeferred
	}
	return f.onDeferred(cancel, &in.InHeader, in.Fh, opWrite, func(ctx context.Context, file *writeback.File) error {
		err := file.Write(ctx, data[0], in.Offset)
		if err == nil {
			f.counts[opWriteBytes].Observe(int64(len(data[0])))
		}
		return err
	})
}
