package treecopy

import (
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/internal/base/longlock"
)

// linkTable has the inodes of both trees that have several links.
type linkTable struct {
	mu     sync.Mutex
	groups map[inodeID]*linkGroup // by the source's inode; guarded by mu
	// sources has the source's inode for each old copy with several links that is kept. guarded by mu
	sources map[inodeID]inodeID
}

// linkGroup is the copy of an inode with several links.
type linkGroup struct {
	mu longlock.Mutex
	// dir, from the top, and name say where the copy is. name is empty until there is one. guarded by mu
	dir, name string
	copy      inodeID // guarded by mu
	// mtime is the source's. It tells if the inode was written to, or its number was used again. guarded by mu
	mtime unix.Timespec
}

func newLinkTable() *linkTable {
	return &linkTable{groups: map[inodeID]*linkGroup{}, sources: map[inodeID]inodeID{}}
}

func (t *linkTable) group(source inodeID) *linkGroup {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.groups[source] == nil {
		t.groups[source] = new(linkGroup)
	}
	return t.groups[source]
}

// claim reports whether an old copy may stand for source. Names that the source has separated must not stay linked.
func (t *linkTable) claim(old, source *handle) bool {
	if old.stat.Nlink <= 1 {
		return true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if first, claimed := t.sources[old.id()]; claimed {
		return first == source.id()
	}
	t.sources[old.id()] = source.id()
	return true
}

// placeLink copies the first name of an inode, and links the others to that.
func (c *copier) placeLink(f *file) (err error) {
	g := c.links.group(f.source.id())
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.name == "":
		if g.copy, err = c.placeInode(f); err == nil {
			g.dir = f.dir.relative
			g.name = f.name
			g.mtime = f.source.stat.Mtim
		}
		return err
	case g.mtime != f.source.stat.Mtim:
		return errChanged(f.source)
	case f.old != nil && f.old.id() == g.copy:
		c.report.progress.unchanged.Add(1)
		return nil
	case !c.DryRun:
		if err := c.link(g, f); err != nil {
			return err
		}
	}
	c.report.changed(Link, f.path())
	return nil
}

func (c *copier) link(g *linkGroup, f *file) error {
	first, err := c.ends.destination.openBelow(g.dir + "/" + g.name)
	if err != nil {
		return err
	}
	defer first.close()
	if first.id() != g.copy {
		return errChanged(first)
	}
	name := f.name
	if f.old != nil {
		if err := c.checkJoin(f, first); err != nil {
			return err
		}
		name = temporaryName(f.ino)
		if err := first.fsync(); err != nil { // A small new file is not on disk yet.
			return err
		}
	}
	dir := f.dir.destination
	err = call("linking", f.path(), func() error {
		return unix.Linkat(unix.AT_FDCWD, first.procPath(), dir.fd, name, unix.AT_SYMLINK_FOLLOW)
	})
	if err != nil || name == f.name {
		return err
	}
	return f.publish(name)
}

// checkJoin guards the replacement of f.old by a link to first. If both look current, the source has joined two files
// of one size and mtime, and only the bytes tell which copy is right.
func (c *copier) checkJoin(f *file, first *handle) error {
	looksCurrent := f.old.kind() == unix.S_IFREG && sameVersion(&f.old.stat, &f.source.stat)
	if looksCurrent && !c.Verify && c.data.compare(f.source, first) != nil {
		return f.old.refusal("not linked", "its other name "+first.path+" does not read as the source does: run the command with --verify")
	}
	return nil
}

// openBelow opens a path forAttributes, one name at a time.
func (h *handle) openBelow(path string) (*handle, error) {
	name, rest, more := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	next, err := h.open(name, forAttributes)
	if err != nil || !more {
		return next, err
	}
	defer next.close()
	return next.openBelow(rest)
}
