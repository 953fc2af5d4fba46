package metacache

import (
	"sync"

	"github.com/strakefs/strake/fs/mdc"
)

// dirIndex finds the inodes whose names are cached, by directory. An inode with several names is listed under the newest. The index only guides
// what is fetched or given up early, so no reply depends on it. The zero value is empty.
type dirIndex struct {
	mu   sync.Mutex
	dirs map[uint64]*directory // guarded by mu
}

// directory is the cached entries of one directory, one at least. guarded by dirIndex.mu
type directory struct {
	ino uint64
	// first is in a ring of count inodes.
	first *inode
	count int
	// sorted has its files in each order that somebody has read ahead in. It is dropped when an eighth of the entries have changed since.
	sorted  *[FileOrders][]FileKey
	changes int
}

// indexPlace is an inode's place in the index; dir is nil for none. guarded by dirIndex.mu
type indexPlace struct {
	dir        *directory
	prev, next *inode
}

func (d *directory) changed() {
	d.changes++
	if d.changes > d.count/8 {
		d.sorted = nil
	}
}

func (x *dirIndex) add(parent uint64, n *inode) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.removeLocked(n)
	d := x.dirs[parent]
	if d == nil {
		if x.dirs == nil {
			x.dirs = map[uint64]*directory{}
		}
		d = &directory{ino: parent, first: n}
		n.place.prev = n
		x.dirs[parent] = d
	}
	n.place = indexPlace{dir: d, prev: d.first.place.prev, next: d.first}
	n.place.prev.place.next = n
	d.first.place.prev = n
	d.count++
	d.changed()
}

// remove takes an inode out of the index, if it is listed under parent.
func (x *dirIndex) remove(parent uint64, n *inode) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if d := n.place.dir; d != nil && d.ino == parent {
		x.removeLocked(n)
	}
}

func (x *dirIndex) removeLocked(n *inode) {
	p, d := n.place, n.place.dir
	if d == nil {
		return
	}
	p.prev.place.next = p.next
	p.next.place.prev = p.prev
	n.place = (indexPlace{})
	if d.first == n {
		d.first = p.next
	}
	d.count--
	if d.count == 0 {
		delete(x.dirs, d.ino)
	}
	d.changed()
}

// listed notes where a listing has shown an inode, which may be nil.
func (x *dirIndex) listed(n *inode, e *mdc.Dirent) {
	if n == nil || IsDots(e.Name) || n.cookie.Swap(e.Cookie) == e.Cookie {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if d := n.place.dir; d != nil {
		d.changed()
	}
}

// parent is the directory under which an inode is listed, and how many inodes that has; 0 for none.
func (x *dirIndex) parent(n *inode) (ino uint64, count int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if d := n.place.dir; d != nil {
		return d.ino, d.count
	}
	return 0, 0
}

// rotate returns the first inodes of a directory, up to most, and moves them to the end, so that the next call returns others.
func (x *dirIndex) rotate(dir uint64, most int) []*inode {
	x.mu.Lock()
	defer x.mu.Unlock()
	d := x.dirs[dir]
	if d == nil || most <= 0 {
		return nil
	}
	list := make([]*inode, min(most, d.count))
	for i := range list {
		list[i] = d.first
		d.first = d.first.place.next
	}
	return list
}

// sorted returns what setSorted has stored for a directory, nil if that is outdated.
func (x *dirIndex) sorted(dir uint64, order FileOrder) []FileKey {
	x.mu.Lock()
	defer x.mu.Unlock()
	if d := x.dirs[dir]; d != nil && d.sorted != nil {
		return d.sorted[order]
	}
	return nil
}

func (x *dirIndex) setSorted(dir uint64, order FileOrder, files []FileKey) {
	x.mu.Lock()
	defer x.mu.Unlock()
	d := x.dirs[dir]
	if d == nil {
		return
	}
	if d.sorted == nil {
		d.sorted = new([FileOrders][]FileKey)
		d.changes = 0
	}
	d.sorted[order] = files
}
