package fusefs

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/fusefs/internal/ledger"
	"github.com/strakefs/strake/fs/mdc"
)

// OpenDir opens a folder.
func (f *FS) OpenDir(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	ctx := f.begin(cancel, in.Pid, opOpen)
	defer f.requests.free(ctx)
	var who mdc.Caller
	f.caller(&in.InHeader, 0, &who)
	d, err := f.c.OpenDir(ctx, &who, f.node(in.NodeId), in.Flags)
	if err != nil {
		return f.code("opendir", in.NodeId, err)
	}
	fh := f.numbers.add(&in.InHeader, ledger.Handle{Node: in.NodeId, Flags: in.Flags, Dir: true})
	*out = fuse.OpenOut{Fh: fh, OpenFlags: fuse.FOPEN_KEEP_CACHE} // Otherwise the kernel drops the pages that another handle is filling.
	if d.CacheInKernel(func() bool { return f.callers.proc.TakesWideOffsets(in.Pid) }) {
		out.OpenFlags |= fuse.FOPEN_CACHE_DIR
		f.callers.removers.Listed(in.Pid, d.FID().Ino()) // No READDIR may follow to tell that.
	}
	f.dirs.Store(fh, d)
	return fuse.OK
}

// ReleaseDir closes a folder.
func (f *FS) ReleaseDir(in *fuse.ReleaseIn) {
	f.numbers.remove(in.Fh)
	if d, ok := f.dirs.LoadAndDelete(in.Fh); ok {
		f.counts[opClose].Inc()
		d.Release()
	}
}

// ReadDir lists names.
func (f *FS) ReadDir(cancel <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	return f.readDir(cancel, in, false, func(e *mdc.Dirent, _ bool) bool {
		return out.AddDirEntry(fuse.DirEntry{Mode: e.Mode, Name: string(e.Name), Ino: f.number(e.FID), Off: e.Cookie})
	})
}

// ReadDirPlus lists names with attributes, which the kernel keeps as if it had looked each name up. An entry whose
// attributes no lock covers goes out without them.
func (f *FS) ReadDirPlus(cancel <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	f.cache.Names.Prune()
	return f.readDir(cancel, in, true, func(e *mdc.Dirent, whole bool) bool {
		name := string(e.Name)
		o := out.AddDirLookupEntry(fuse.DirEntry{Mode: e.Mode, Name: name, Ino: f.number(e.FID), Off: e.Cookie})
		if o != nil && whole {
			if may := f.cache.Names.ReplyListed(&in.InHeader, name, &e.Attr); may.Attr {
				f.fillEntry(&e.Attr, &in.InHeader, name, may, o)
			}
		}
		return o != nil
	})
}

func (f *FS) readDir(cancel <-chan struct{}, in *fuse.ReadIn, plus bool, fn func(*mdc.Dirent, bool) bool) fuse.Status {
	d, ok := f.dirs.Load(in.Fh)
	if !ok {
		return f.numbers.unknown(in.Fh)
	}
	ctx := f.begin(cancel, in.Pid, opReaddir)
	defer f.requests.free(ctx)
	if in.Offset == 0 {
		f.callers.removers.Listed(in.Pid, f.node(in.NodeId).Ino())
	}
	if err := f.c.BeforeListing(ctx, d); err != nil {
		return f.code("readdir", in.NodeId, err)
	}
	if d.Wide(func() bool { return f.callers.proc.TakesWideOffsets(in.Pid) }) {
		return f.code("readdir", in.NodeId, d.Read(ctx, in.Offset, plus, fn))
	}
	return f.code("readdir", in.NodeId, d.ReadNarrow(ctx, in.Offset, plus, fn))
}

// FsyncDir makes a folder's entries durable.
func (f *FS) FsyncDir(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	ctx := f.begin(cancel, in.Pid, opFsync)
	defer f.requests.free(ctx)
	return f.code("fsync", in.NodeId, f.c.SyncDir(ctx, f.node(in.NodeId)))
}

var _ fuse.RawFileSystem = (*FS)(nil)
