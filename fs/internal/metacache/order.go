package metacache

import (
	"cmp"
	"math"
	"slices"

	"github.com/strakefs/strake/fs/fid"
)

// This file sorts the cached files of a directory, for read-ahead across files.

// FileOrder is an order in which programs go through a directory.
type FileOrder int

// The orders, and their number.
const (
	ByListing FileOrder = iota // tar, find, grep -r
	ByInode                    // cp -r, and whatever reads files in the order in which they were written
	ByName                     // rsync, a shell's *
	FileOrders
)

// FileKey is a file's position in each order.
type FileKey struct {
	Cookie, Ino uint64
	Name        string
}

// Compare is cmp.Compare in this order.
func (o FileOrder) Compare(a, b FileKey) int {
	switch o {
	case ByListing:
		return cmp.Compare(a.Cookie, b.Cookie)
	case ByInode:
		return cmp.Compare(a.Ino, b.Ino)
	}
	return cmp.Compare(a.Name, b.Name)
}

// key is n's position. ok is false unless n is a regular file with a cached name.
func (n *inode) key() (k FileKey, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.names) == 0 || !n.attr.IsFile() {
		return k, false
	}
	return FileKey{n.cookie.Load(), n.fid.Ino(), n.names[len(n.names)-1].entry.name}, true
}

// Position returns a cached file's key, its directory's inode number, and how many entries of that directory are cached.
// All are zero for other inodes.
func (c *Cache) Position(f fid.FID) (key FileKey, dir uint64, siblings int) {
	n := c.inodes.find(f)
	if n == nil {
		return key, 0, 0
	}
	dir, siblings = c.inodes.dirs.parent(n)
	key, _ = n.key()
	return key, dir, siblings
}

// FilesAfter returns up to most cached files that follow one in its directory. The caller must not change the list.
func (c *Cache) FilesAfter(dir uint64, order FileOrder, file FileKey, most int) []FileKey {
	index := &c.inodes.dirs
	files := index.sorted(dir, order)
	if files == nil {
		for _, n := range index.rotate(dir, math.MaxInt) {
			if k, ok := n.key(); ok {
				files = append(files, k)
			}
		}
		slices.SortFunc(files, order.Compare)
		index.setSorted(dir, order, files)
	}
	i, found := slices.BinarySearchFunc(files, file, order.Compare)
	if found {
		i++
	}
	return files[i:min(i+most, len(files))]
}
