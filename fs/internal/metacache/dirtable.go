package metacache

import (
	"cmp"
	"container/list"
	"math"
	"slices"
	"sort"
	"unsafe"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire"
)

// TableEntry is one name of a directory. Mode has the inode's type.
type TableEntry struct {
	Cookie, Ino uint64
	Name        string
	Mode        uint32
}

// Added is the change that gives an inode a name, at the cookie that the MDT has told.
func Added(name string, a *attr.Attr, cookie uint64) TableEntry {
	return TableEntry{Cookie: cookie, Ino: a.FID.Ino(), Name: name, Mode: a.Type()}
}

// Removed is the change that takes a name away.
func Removed(name string) TableEntry { return TableEntry{Name: name} }

// lacksCookie reports whether a change adds a name whose place the MDT has not told.
func (e TableEntry) lacksCookie() bool { return e.Ino != 0 && e.Cookie == 0 }

func (e TableEntry) bytes() int64 { return int64(unsafe.Sizeof(e)) + int64(len(e.Name)) }

const (
	// tableBytes is what a table costs besides its entries.
	tableBytes = 256
	// wholeDirectory is dirTable.end once the table has all names.
	wholeDirectory = math.MaxUint64
	// removalsBeforeMerge is how many removals a table gathers at least.
	removalsBeforeMerge = 64
)

// dirTable is the names of one directory in the order of a listing, from the start up to some cookie. DirTables.mu guards it.
type dirTable struct {
	dir fid.FID
	// epoch is that of the cached directory, or 0 for one that write-back holds. It does not change.
	epoch uint32
	// entries has every name with a cookie up to end, once changes are merged.
	entries []TableEntry
	end     uint64
	// changes are this client's since the last merge, oldest first, so that a create costs one append. removals counts those of that kind.
	changes  []TableEntry
	removals int
	// transno is that of the newest change.
	transno wire.Transno
	// listed says that somebody has listed all of the directory since its last change.
	listed bool
	// bytes is its memory, and counted what DirTables.bytes has of that.
	bytes, counted int64
	// place is nil once the table is dropped.
	place *list.Element
}

// change adds or removes a name.
func (t *dirTable) change(e TableEntry) {
	t.changes = append(t.changes, e)
	t.bytes += e.bytes()
	if e.Ino == 0 {
		t.removals++
	}
	if t.removals > removalsBeforeMerge+(len(t.entries)+len(t.changes))/4 {
		t.merge()
	}
}

// merge brings entries up to date.
func (t *dirTable) merge() {
	if len(t.changes) == 0 {
		return
	}
	newest := make(map[string]int, len(t.changes))
	for i, e := range t.changes {
		newest[e.Name] = i
	}
	t.entries = slices.DeleteFunc(t.entries, func(e TableEntry) bool {
		_, changed := newest[e.Name]
		return changed
	})
	for _, i := range newest {
		if e := t.changes[i]; e.Ino != 0 && e.Cookie <= t.end {
			t.entries = append(t.entries, e)
		}
	}
	slices.SortFunc(t.entries, func(a, b TableEntry) int { return cmp.Compare(a.Cookie, b.Cookie) })
	if len(t.entries) < cap(t.entries)/2 {
		t.entries = slices.Clone(t.entries)
	}
	t.changes = nil
	t.removals = 0
	t.bytes = tableBytes
	for _, e := range t.entries {
		t.bytes += e.bytes()
	}
}

// extend adds a page that the MDT has sent. Precondition: the page begins at end or before.
func (t *dirTable) extend(page []TableEntry, eof bool) {
	t.merge()
	for _, e := range page {
		if e.Cookie > t.end {
			t.entries = append(t.entries, e)
			t.end = e.Cookie
			t.bytes += e.bytes()
		}
	}
	if eof {
		t.end = wholeDirectory
	}
}

// after returns the entries behind a cookie. The next change invalidates the slice.
func (t *dirTable) after(cookie uint64) []TableEntry {
	t.merge()
	first := sort.Search(len(t.entries), func(i int) bool { return t.entries[i].Cookie > cookie })
	return t.entries[first:]
}
