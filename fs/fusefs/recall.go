package fusefs

import (
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/client/writeback"
)

// The client finds these by type assertions, so a wrong signature would only turn the feature off.
var (
	_ client.Mover         = (*FS)(nil)
	_ client.NameDropper   = (*FS)(nil)
	_ client.WritePauser   = (*FS)(nil)
	_ client.ProcessViewer = (*FS)(nil)
)

// DropAttr implements client.Kernel.
func (f *FS) DropAttr(g fid.FID, recent bool) { f.cache.Attrs.Drop(g, recent) }

// DropEntries implements client.Kernel.
func (f *FS) DropEntries(child fid.FID, names []client.Entry, believed bool) {
	if !believed {
		return
	}
	for _, e := range names {
		f.cache.Names.Drop(e.Parent, e.Name, child)
	}
}

// TryDropNames implements client.NameDropper.
func (f *FS) TryDropNames(dir fid.FID, names []string, children []fid.FID) bool {
	return f.cache.Names.TryDropMany(dir, names, children)
}

// DropListing makes the kernel ask for the entries of a directory again.
func (f *FS) DropListing(dir fid.FID) { f.cache.Names.DropListing(dir) }

// Unused notes a file that the kernel may free.
func (f *FS) Unused(file fid.FID) { f.cache.Names.Unused(file) }

// Lacks reports whether the kernel has no inode of a file.
func (f *FS) Lacks(file fid.FID, cachedAt time.Time) bool {
	return f.cache.Names.Lacks(file, cachedAt)
}

// MayMove implements client.Mover.
func (f *FS) MayMove(dir fid.FID) { f.cache.Names.MayMove(dir) }

// DropPages implements client.Kernel.
func (f *FS) DropPages(g fid.FID, off, n uint64) { f.cache.Pages.Drop(g, off, n) }

// DropWritten implements client.Kernel.
func (f *FS) DropWritten(g fid.FID, off, n uint64) { f.cache.Pages.DropWritten(g, off, n) }

// PauseWrites implements client.WritePauser.
func (f *FS) PauseWrites(g fid.FID) bool { return f.cache.Attrs.PauseWrites(g) }

// ResumeWrites implements client.WritePauser.
func (f *FS) ResumeWrites(g fid.FID) { f.cache.Attrs.ResumeWrites(g) }

// TruncateBlocksRecall implements client.WritePauser.
func (f *FS) TruncateBlocksRecall(g fid.FID) bool { return f.cache.Attrs.TruncateBlocksRecall(g) }

// Processes implements client.ProcessViewer.
func (f *FS) Processes() client.Processes { return f.callers.proc }

// DropAll implements client.Kernel. The client takes back names and other attributes one by one; pages lie under locks of the OSTs.
func (f *FS) DropAll() {
	f.files.Range(func(_ uint64, file writeback.File) bool {
		f.cache.Attrs.Invalidate(f.number(file.FID()))
		return true
	})
	f.dirs.Range(func(_ uint64, d *client.Dir) bool {
		f.cache.Attrs.Invalidate(f.number(d.FID()))
		return true
	})
	f.cache.Attrs.Invalidate(fuse.FUSE_ROOT_ID)
}
