package lfs

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"strings"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/snapshots"
	"golang.org/x/sys/unix"
)

// pathChange is one line of a diff. kind is the d_type in the new snapshot, or in the old one for a removal.
type pathChange struct {
	change snapshots.Change
	kind   uint8
}

// snapshotDiff completes the MDT's list of changes, in which an added directory is one entry, by reading the snapshots.
type snapshotDiff struct {
	s *session
	// oldTop and newTop are the paths of the directory in the snapshots. The other paths are relative to them.
	oldTop, newTop string
	changes        map[string]pathChange
	// linked has one name of each file with several that lies in an added directory, by live inode number.
	linked map[uint64]linkedFile
	// unnamed has the live inode numbers of the modified files whose names only a search can find.
	unnamed map[uint64]bool
	denied  int
}

type linkedFile struct {
	path string
	kind uint8
	// missing counts the names that were not found in added directories.
	missing, links uint64
}

// diffSnapshots finds what differs below a live directory. Paths that it cannot read are reported to the session.
func diffSnapshots(s *session, dir string, q snapshots.DiffQuery) (*snapshotDiff, error) {
	if dir == "" {
		return nil, unix.ENOENT
	}
	list := dir + "/" + fid.SnapshotsName
	d := &snapshotDiff{
		s: s, oldTop: list + "/" + q.Old, newTop: list + "/" + q.New,
		changes: map[string]pathChange{}, linked: map[uint64]linkedFile{}, unnamed: map[uint64]bool{},
	}
	if f, err := getFID(dir + "/."); err == nil && f.IsAlias() {
		return nil, errors.New("it is part of a snapshot: name the live directory")
	}
	entries, epochs, err := d.readPages(dir, q)
	if err != nil {
		return nil, err
	}
	if f, err := getFID(list); err != nil {
		return nil, err
	} else if f.Slot() != fid.SlotList {
		return nil, fmt.Errorf("its own entry %s hides the snapshots: rename that, or name the directory above", fid.SnapshotsName)
	}
	d.expand(entries)
	d.addOtherNames()
	if len(d.unnamed) > 0 {
		d.searchUnnamed(".")
	}
	// The walks have found the snapshots by their names.
	page, err := getDiffPage(dir, q)
	if err == nil && page.Epochs != epochs {
		err = errSnapshotReplaced
	}
	return d, err
}

// readPages returns all entries of the MDT, and the epochs of the two snapshots.
func (d *snapshotDiff) readPages(dir string, q snapshots.DiffQuery) (entries []snapshots.DiffEntry, epochs [2]uint32, err error) {
	for first := true; ; first = false {
		page, err := getDiffPage(dir, q)
		if err != nil {
			return nil, epochs, err
		}
		if !first && page.Epochs != epochs {
			return nil, epochs, errSnapshotReplaced
		}
		epochs = page.Epochs
		entries = append(entries, page.Entries...)
		d.s.looked.Add(int64(len(page.Entries)))
		d.denied += page.Denied
		for _, ino := range page.Unnamed {
			d.unnamed[ino] = true
		}
		if page.Next == nil {
			return entries, epochs, nil
		}
		q.Cursor = *page.Next
	}
}

// expand enters the MDT's entries, and what lies in the directories that they add.
func (d *snapshotDiff) expand(entries []snapshots.DiffEntry) {
	removed, added := map[string]uint8{}, map[string]uint8{}
	for _, e := range entries {
		switch name := string(e.Path); e.Change {
		case snapshots.Removed:
			removed[name] = e.Kind
		case snapshots.Added:
			added[name] = e.Kind
		default:
			d.changes[name] = pathChange{snapshots.Modified, e.Kind}
		}
	}
	for name, kind := range removed {
		d.changes[name] = pathChange{snapshots.Removed, kind}
	}
	for name, kind := range added {
		oldKind, replaced := removed[name]
		d.add(name, kind, replaced)
		// The MDT has listed the changes in a directory that was moved away and back.
		if kind == unix.DT_DIR && (oldKind != unix.DT_DIR || !d.isSameInode(name)) {
			d.addContents(name, oldKind == unix.DT_DIR)
		}
	}
}

func (d *snapshotDiff) add(name string, kind uint8, replaced bool) {
	change := snapshots.Added
	if replaced {
		change = snapshots.Modified
	}
	d.changes[name] = pathChange{change, kind}
}

func (d *snapshotDiff) isSameInode(name string) bool {
	was, errOld := getFID(d.oldTop + "/" + name)
	now, errNew := getFID(d.newTop + "/" + name)
	return errOld == nil && errNew == nil && was.Live() == now.Live()
}

// listedInode is what a diff needs of a directory's entry.
type listedInode struct {
	kind uint8
	// ino is the live inode number.
	ino, links uint64
}

// list returns the entries of a directory below a top, by their paths. It reports what it cannot read.
func (d *snapshotDiff) list(top, dir string) map[string]listedInode {
	short, done, err := shorten(top + "/" + dir)
	if err != nil {
		d.s.fail(top+"/"+dir, err)
		return nil
	}
	defer done()
	entries, err := os.ReadDir(short)
	if err != nil {
		d.s.fail(top+"/"+dir, err)
	}
	found := make(map[string]listedInode, len(entries))
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		var st unix.Stat_t
		if err := again(func() error { return unix.Lstat(short+"/"+e.Name(), &st) }); err != nil {
			d.s.fail(top+"/"+name, err)
			continue
		}
		found[name] = listedInode{kind: uint8(st.Mode >> 12), ino: fid.FromIno(st.Ino).Live().Ino(), links: uint64(st.Nlink)}
	}
	d.s.looked.Add(int64(len(found)))
	return found
}

// addContents enters all that lies in a directory of the new snapshot. If replaced, the old one has another directory there.
func (d *snapshotDiff) addContents(dir string, replaced bool) {
	var before map[string]listedInode
	if replaced {
		before = d.list(d.oldTop, dir)
	}
	for name, was := range before {
		d.changes[name] = pathChange{snapshots.Removed, was.kind}
	}
	for name, now := range d.list(d.newTop, dir) {
		was, existed := before[name]
		d.add(name, now.kind, existed)
		switch {
		case now.kind == unix.DT_DIR:
			d.addContents(name, was.kind == unix.DT_DIR)
		case now.links > 1:
			file, known := d.linked[now.ino]
			if !known {
				file = linkedFile{path: name, kind: now.kind, missing: now.links, links: now.links}
			}
			file.missing--
			d.linked[now.ino] = file
		}
	}
}

// addOtherNames enters the other names of the files in moved directories as modified, as the MDT does for a file that has
// itself been moved. A copy can keep hard links only if it gets all of them.
func (d *snapshotDiff) addOtherNames() {
	maps.DeleteFunc(d.linked, func(_ uint64, file linkedFile) bool { return file.missing == 0 })
	if len(d.linked) == 0 {
		return
	}
	tops := pathsOrNone(d.newTop)
	for ino, file := range d.linked {
		names := pathsOrNone(d.newTop + "/" + file.path)
		if len(tops) != 1 || uint64(len(names)) < file.links {
			d.unnamed[ino] = true
			continue
		}
		for _, name := range names {
			if name, inside := strings.CutPrefix(name, tops[0]+"/"); inside {
				d.addModified(name, file.kind)
			}
		}
	}
}

// pathsOrNone returns the paths of an inode from the root of the file system, as far as the MDT tells them to this user.
func pathsOrNone(name string) []string {
	value, err := get(name, virtual.Paths)
	if err != nil {
		return nil
	}
	return strings.FieldsFunc(string(value), func(r rune) bool { return r == 0 })
}

// addModified enters a path as modified, unless it is entered already.
func (d *snapshotDiff) addModified(name string, kind uint8) {
	if _, entered := d.changes[name]; !entered {
		d.changes[name] = pathChange{snapshots.Modified, kind}
	}
}

// searchUnnamed enters the names of the unnamed files below a directory.
func (d *snapshotDiff) searchUnnamed(dir string) {
	for name, now := range d.list(d.newTop, dir) {
		if now.kind == unix.DT_DIR {
			d.searchUnnamed(name)
		} else if d.unnamed[now.ino] {
			d.addModified(name, now.kind)
		}
	}
}
