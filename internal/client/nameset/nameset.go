// Package nameset knows which names directories certainly lack, in bounded memory.
package nameset

import (
	"hash/maphash"
	"sync"
)

// Set knows, for some directories, every name that can be in them, so that a lookup of another name (the
// kernel sends one before each create) is answered without a request. It holds hashes and may say "perhaps" for a name
// that is not there, never "absent" for one that is.
//
// Invariant: a name is added before the request that creates it is sent, and removed after the reply that removed it. A name whose
// request was under way during Fill is added before its caller returns.
type Set struct {
	seed maphash.Seed
	max  int
	mu   sync.Mutex
	// dirs maps a directory's inode number to the names that can be in it. guarded by mu
	dirs  map[uint64]map[uint64]uint32
	total int
	// folded is a Bloom filter of the names that dirs had no room for, max words long, nil while there are none; foldedCount counts them.
	// guarded by mu
	folded      []uint64
	foldedCount int
}

// foldedPerWord bounds the filter's load. At 8 names to a word it says "perhaps" of one absent name in 30.
const foldedPerWord = 8

// placeLocked is where the filter has a name of a directory: four bits of one word.
func (n *Set) placeLocked(dir, hash uint64) (word *uint64, mask uint64) {
	h := maphash.Comparable(n.seed, [2]uint64{dir, hash})
	return &n.folded[h>>24%uint64(len(n.folded))], 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63) | 1<<(h>>18&63)
}

// foldLocked makes room: all names move to the filter, which they never leave. When that is full, or the directories themselves take the room,
// all is forgotten.
func (n *Set) foldLocked() {
	n.foldedCount += n.total
	if n.foldedCount > foldedPerWord*n.max || len(n.dirs) > n.max/2 {
		n.resetLocked()
		return
	}
	if n.folded == nil {
		n.folded = make([]uint64, n.max)
	}
	for dir, set := range n.dirs {
		for hash := range set {
			word, mask := n.placeLocked(dir, hash)
			*word |= mask
		}
		n.dirs[dir] = make(map[uint64]uint32)
	}
	n.total = len(n.dirs)
}

// New returns a set that has up to limit names exactly, and several times as many with a few wrong "perhaps".
func New(limit int) *Set {
	return &Set{seed: maphash.MakeSeed(), max: limit, dirs: make(map[uint64]map[uint64]uint32)}
}

// Len is how many names and directories the set has exactly.
func (n *Set) Len() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.total
}

// Begin starts knowing an empty directory.
func (n *Set) Begin(dir uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.dirs) < n.max && n.dirs[dir] == nil {
		n.dirs[dir] = make(map[uint64]uint32)
		n.total++
	}
}

// Fill starts knowing a directory that has these names, unless it is known already or there is no room.
func (n *Set) Fill(dir uint64, names []string) {
	set := make(map[uint64]uint32, len(names))
	for _, name := range names {
		set[maphash.String(n.seed, name)]++
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.total+len(set) < n.max && n.dirs[dir] == nil {
		n.dirs[dir] = set
		n.total += len(set) + 1
	}
}

// ForgetIf stops knowing each directory for which lost reports true.
func (n *Set) ForgetIf(lost func(dir uint64) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for dir := range n.dirs {
		if lost(dir) {
			n.forgetLocked(dir)
		}
	}
	if len(n.dirs) == 0 {
		n.resetLocked()
	}
}

func (n *Set) resetLocked() {
	clear(n.dirs)
	n.total = 0
	n.folded = nil
	n.foldedCount = 0
}

// Forget stops knowing a directory.
func (n *Set) Forget(dir uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.forgetLocked(dir)
}

func (n *Set) forgetLocked(dir uint64) {
	if set, ok := n.dirs[dir]; ok {
		n.total -= len(set) + 1
		delete(n.dirs, dir)
	}
}

// Add notes that a name may come to be in a directory. A full memory costs requests only.
func (n *Set) Add(dir uint64, name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	set, ok := n.dirs[dir]
	if !ok {
		return
	}
	h := maphash.String(n.seed, name)
	set[h]++
	if set[h] == 1 {
		n.total++
	}
	if n.total > n.max {
		n.foldLocked()
	}
}

// Remove notes that a name has left a directory.
func (n *Set) Remove(dir uint64, name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	set, ok := n.dirs[dir]
	if !ok {
		return
	}
	h := maphash.String(n.seed, name)
	switch set[h] {
	case 0:
	case 1:
		delete(set, h)
		n.total--
	default:
		set[h]--
	}
}

// Absent reports whether the directory is known and has no such name.
func (n *Set) Absent(dir uint64, name string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	set, ok := n.dirs[dir]
	h := maphash.String(n.seed, name)
	if !ok || set[h] != 0 {
		return false
	}
	if n.folded == nil {
		return true
	}
	word, mask := n.placeLocked(dir, h)
	return *word&mask != mask
}

// Knows reports whether all names of a directory are known.
func (n *Set) Knows(dir uint64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, ok := n.dirs[dir]
	return ok
}
