package lfs

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/strakefs/strake/fs/fid"
)

// spaceKey is what a total belongs to.
type spaceKey struct {
	dir string // below the top, which is empty
	uid uint32 // 0 unless totals are divided by user
}

// spaceTotal is what some inodes take: space on the targets, and the sum of their sizes, both in bytes.
type spaceTotal struct{ space, size, inodes uint64 }

func (t spaceTotal) plus(other spaceTotal) spaceTotal {
	return spaceTotal{t.space + other.space, t.size + other.size, t.inodes + other.inodes}
}

type spaceRow struct {
	spaceKey
	spaceTotal
}

// spaceTally adds up the entries of one tree by directory. It is safe for concurrent use.
type spaceTally struct {
	depth  int // of the deepest directories that have totals of their own
	byUser bool

	mu sync.Mutex
	// own has what is in each directory itself, but for the files in linked. guarded by mu
	own map[spaceKey]spaceTotal
	// linked has the files with several links, each in the first of its directories by name, so that the order of the search decides
	// nothing. guarded by mu
	linked map[fid.FID]spaceRow
}

func newSpaceTally(depth int, byUser bool) *spaceTally {
	return &spaceTally{depth: depth, byUser: byUser, own: map[spaceKey]spaceTotal{}, linked: map[fid.FID]spaceRow{}}
}

func (t *spaceTally) add(e *found) {
	dir := e.dir[e.from:]
	if e.IsDir() {
		dir = e.below()
	}
	row := spaceRow{spaceKey{dir: firstNames(strings.TrimLeft(dir, "/"), t.depth)}, spaceTotal{e.Blocks * 512, e.Size, 1}}
	if t.byUser {
		row.uid = e.UID
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if e.IsDir() || e.Nlink <= 1 {
		t.own[row.spaceKey] = t.own[row.spaceKey].plus(row.spaceTotal)
	} else if first, seen := t.linked[e.FID]; !seen || row.dir < first.dir {
		t.linked[e.FID] = row
	}
}

// firstNames cuts a relative path after so many names.
func firstNames(path string, count int) string {
	if count == 0 {
		return ""
	}
	for i := range len(path) {
		if path[i] != '/' {
			continue
		}
		if count--; count == 0 {
			return path[:i]
		}
	}
	return path
}

// rows returns each directory with all that is below it: by name, a directory after its contents, and its largest user first.
// Precondition: the search has ended.
func (t *spaceTally) rows() []spaceRow {
	totals := map[spaceKey]spaceTotal{}
	addUp := func(key spaceKey, total spaceTotal) {
		for {
			totals[key] = totals[key].plus(total)
			if key.dir == "" {
				return
			}
			key.dir = key.dir[:max(strings.LastIndexByte(key.dir, '/'), 0)]
		}
	}
	for key, total := range t.own {
		addUp(key, total)
	}
	for _, row := range t.linked {
		addUp(row.spaceKey, row.spaceTotal)
	}
	rows := make([]spaceRow, 0, len(totals))
	for key, total := range totals {
		rows = append(rows, spaceRow{key, total})
	}
	slices.SortFunc(rows, func(a, b spaceRow) int {
		return cmp.Or(compareContentsFirst(a.dir, b.dir), cmp.Compare(b.space, a.space), cmp.Compare(a.uid, b.uid))
	})
	return rows
}

// compareContentsFirst orders relative paths by their names, and a directory after the paths below it.
func compareContentsFirst(a, b string) int {
	for a != "" && b != "" {
		var nameA, nameB string
		nameA, a, _ = strings.Cut(a, "/")
		nameB, b, _ = strings.Cut(b, "/")
		if nameA != nameB {
			return strings.Compare(nameA, nameB)
		}
	}
	return cmp.Compare(len(b), len(a))
}
