package writeback

import (
	"cmp"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/client/nameset"
)

// state is how far the release of an inode has come.
type state uint8

const (
	held state = iota
	// flushing: no change is deferred any more, and the kernel may cache nothing new.
	flushing
	// opening: the inode is clean, and package client may cache it. Its opens are being sent.
	opening
	released
)

// entry is a name in a directory.
type entry struct {
	dir  uint64
	name string
}

func (e entry) forClient() client.Entry {
	return client.Entry{Parent: fid.FromIno(e.dir), Name: e.name}
}

// inode is a held inode. It has one name, or none and a link count of 0. Cache.mu guards it.
type inode struct {
	attr attr.Attr
	at   entry
	// renamedFrom is its name before a rename whose call waits or has failed, and else nil.
	renamedFrom *entry
	// template is the default layout of its tree. layout is a file's own.
	template string
	layout   []byte
	// data is a symlink's target or a file's bytes. It only grows, so changes share it. That of a clean file may go after its last close: see kept.go.
	data   []byte
	xattrs []xattr
	files  []*deferredOpen
	// entries counts a directory's names, and others those of them whose inodes are not held.
	entries, others uint64
	// changed numbers its newest change. listed is the newest that a listing has to see, hidden that a lookup has to; appendTo may take more bytes.
	changed, listed, hidden, appendTo uint64
	// defined numbers the change that has made it, or has last set its attributes.
	defined uint64
	// large says that the MDT has the inode without a name, or is making it: see large.go.
	large bool
	// leased says that it is a directory under an exclusive lease. Only changes of its entries are deferred: see exclusive.go.
	leased bool
	// wasRead says that the kernel may have a page of which only a part was written.
	wasRead bool
	// keptBytes is what the inode counts for among keptData, 0 if it is not there.
	keptBytes int
	// lost is why the MDT may not have it as it is here.
	lost  error
	state state
	// kernelHasName and kernelHasAttr say what the kernel may have cached. A name is cached only once it was looked up: most new ones are never used again,
	// and to take one back costs more than a deferred create. Under Options.UntilClose the create counts as a lookup.
	kernelHasName, kernelHasAttr, lookedUp bool
}

func (n *inode) ino() uint64 { return n.attr.FID.Ino() }

// touch moves ctime, which never goes back.
func (n *inode) touch(now attr.Time) { n.attr.Ctime = now.Later(n.attr.Ctime) }

// tree finds held inodes.
type tree struct {
	inodes map[uint64]*inode
	names  map[entry]*inode
	// others has the names in held directories that lead to inodes which are not held.
	others *nameset.Set
}

func newTree() tree {
	return tree{inodes: map[uint64]*inode{}, names: map[entry]*inode{}, others: nameset.New(namesMax)}
}

// absent reports whether a held directory certainly lacks a name.
func (t *tree) absent(dir *inode, name string) bool {
	return t.names[entry{dir.ino(), name}] == nil && (dir.others == 0 || t.others.Absent(dir.ino(), name))
}

// addTop begins to hold a directory that the MDT has.
func (t *tree) addTop(n *inode) {
	t.inodes[n.ino()] = n
	t.names[n.at] = n
	if dir := t.inodes[n.at.dir]; dir != nil {
		t.countOther(dir, n.at.name, -1)
	}
}

// link gives n a name in a held directory, and unlink takes it away.
func (t *tree) link(dir, n *inode, name string, now attr.Time) {
	n.at = entry{dir.ino(), name}
	t.names[n.at] = n
	dir.count(n, 1, now)
}

func (t *tree) unlink(dir, n *inode, now attr.Time) {
	delete(t.names, n.at)
	dir.count(n, -1, now)
	n.touch(now)
}

func (n *inode) count(child *inode, delta int, now attr.Time) {
	if child.attr.IsDir() {
		n.attr.Nlink += uint32(delta)
	}
	n.entries += uint64(delta)
	n.attr.Size = attr.DirSize(n.entries)
	n.attr.Mtime = now
	n.touch(now)
}

// countOther notes that the name of an inode which is not held has come to a held directory (1), or has left it (-1).
func (t *tree) countOther(dir *inode, name string, delta int) {
	switch dir.others += uint64(delta); {
	case dir.others == 0:
		t.others.Forget(dir.ino())
	case delta > 0:
		if dir.others == 1 {
			t.others.Begin(dir.ino())
		}
		t.others.Add(dir.ino(), name)
	case delta < 0:
		t.others.Remove(dir.ino(), name)
	}
}

// path is that of n, which may be nil, behind the FID of the first directory that is not held.
func (t *tree) path(n *inode) string {
	if n == nil {
		return ""
	}
	return cmp.Or(t.path(t.inodes[n.at.dir]), fid.FromIno(n.at.dir).String()) + "/" + n.at.name
}

// drop takes n out of the tree.
func (t *tree) drop(n *inode) {
	n.state = released
	n.data = nil
	delete(t.inodes, n.ino())
	if n.others > 0 {
		t.others.Forget(n.ino())
	}
	if t.names[n.at] != n {
		return
	}
	delete(t.names, n.at)
	if dir := t.inodes[n.at.dir]; dir != nil {
		t.countOther(dir, n.at.name, 1)
	}
}

// Holds implements client.Deferrer.
func (c *Cache) Holds(f fid.FID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.tree.inodes[f.Ino()]
	return (n != nil && n.state < opening) || c.rights.making[f.Ino()]
}

// Entered implements client.Deferrer. No change of the directory has been deferred during the request, because the kernel keeps it locked.
func (c *Cache) Entered(a attr.Attr, name string, delta int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if dir := c.tree.inodes[a.FID.Ino()]; dir != nil {
		dir.attr.Mtime = a.Mtime
		dir.attr.Ctime = a.Ctime
		dir.attr.Nlink = a.Nlink
		dir.attr.Size = a.Size
		dir.entries += uint64(delta)
		c.tree.countOther(dir, name, delta)
	}
}

// Listed implements client.ListingDeferrer.
func (c *Cache) Listed(f fid.FID, a *attr.Attr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.tree.inodes[f.Ino()]
	if n == nil || n.state != held || n.lost != nil || n.attr.Nlink == 0 {
		return false
	}
	*a = n.attr
	n.lookedUp = true
	return true
}
