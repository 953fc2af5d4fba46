package treecopy

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/fs/virtual"
)

// mountRootIno is the inode number of the root of each strake mount, whichever directory that shows.
const mountRootIno = 1

// isWithin reports whether a directory is ancestor or lies below it, also if the two are reached by different mounts.
// It misses other mounts that lie below ancestor, and directories that the user may not search: checkApart meets those.
func isWithin(dir, ancestor *handle) bool {
	return hasParent(dir, ancestor) || ancestor.reaches(dir, dir.pathInFileSystem(ancestor))
}

// hasParent follows ".." from a directory, and reports whether it meets ancestor.
func hasParent(dir, ancestor *handle) bool {
	if sameInode(dir, ancestor) {
		return true
	}
	parent, err := dir.open("..", forAttributes)
	if err != nil {
		return false
	}
	defer parent.close()
	return parent.id() != dir.id() && hasParent(parent, ancestor)
}

// pathInFileSystem returns a directory's path with the part that a fileset or a bind mount hides, or "". Only a mount
// of strake that shows more than the fileset may know that part, so the mount of other is asked.
func (h *handle) pathInFileSystem(other *handle) string {
	if id, err := h.xattr(virtual.FID); err == nil {
		paths, _ := other.xattr(virtual.PathsOf + id)
		return strings.TrimSuffix(paths, "\x00")
	}
	path, _ := os.Readlink(h.procPath())
	var innermost mounttab.Entry
	for _, mount := range mounttab.All() {
		if strings.HasPrefix(path+"/", mount.Dir+"/") && len(mount.Dir) >= len(innermost.Dir) {
			innermost = mount
		}
	}
	return filepath.Join(innermost.Subdir, strings.TrimPrefix(path, innermost.Dir))
}

// reaches reports whether a path, or the path without some of its first names, leads from a directory to target.
func (h *handle) reaches(target *handle, path string) bool {
	for ; path != ""; _, path, _ = strings.Cut(path, "/") {
		found, err := h.openBelow(path)
		isTarget := err == nil && sameInode(found, target)
		found.close()
		if isTarget {
			return true
		}
	}
	return false
}

// checkApart fails if a directory of one tree is the top of the other.
func checkApart(dir, otherTop *handle) error {
	if dir.fd != noDescriptor && otherTop.fd != noDescriptor && sameInode(dir, otherTop) {
		return dir.refusal("left out", "it is "+otherTop.path+" under another name: choose trees that do not overlap")
	}
	return nil
}

// sameInode also recognises an inode through two mounts of one strake file system, whose device numbers differ. Two
// file systems can have the same FID too, but not with the same ctime. A snapshot has FIDs of its own.
func sameInode(a, b *handle) bool {
	if a.id() == b.id() {
		return true
	}
	mayBeSame := a.stat.Ino == b.stat.Ino || a.stat.Ino == mountRootIno || b.stat.Ino == mountRootIno
	if a.stat.Dev == b.stat.Dev || !mayBeSame || !sameFID(a, b) {
		return false
	}
	before := a.currentCtime()
	between := b.currentCtime()
	after := a.currentCtime() // The inode may be changing.
	return before <= between && between <= after
}

func sameFID(a, b *handle) bool {
	first, err := a.xattr(virtual.FID)
	if err != nil {
		return false
	}
	second, err := b.xattr(virtual.FID)
	return err == nil && first == second
}

func (h *handle) currentCtime() int64 {
	now := *h         // Other goroutines read the stat of a top directory.
	_ = now.refresh() // The earlier ctime then stands.
	return now.stat.Ctim.Nano()
}
