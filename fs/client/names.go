package client

import (
	"hash/maphash"
	"sync"
)

// Names knows, for folders that this mount made, every name that can be in them, so that a lookup of another name (the
// kernel sends one before each create) is answered without a request. It holds hashes and may say "perhaps" for a name
// that is not there, never "absent" for one that is.
//
// Invariant: a name is added before the request that creates it is sent, and removed after the reply that removed it.
type Names struct {
	seed maphash.Seed
	max  int
	mu   sync.Mutex
	// dirs maps a folder's inode number to the names that can be in it. guarded by mu
	dirs  map[uint64]map[uint64]uint32
	total int
	// folded is a Bloom filter of the names that dirs had no room for, max words long, nil while there are none; foldedCount counts them.
	// guarded by mu
	folded      []uint64
	foldedCount int
}

// foldedPerWord bounds the filter's load. At 8 names to a word it says "perhaps" of one absent name in 30.
const foldedPerWord = 8

// placeLocked is where the filter has a name of a folder: four bits of one word.
func (n *Names) placeLocked(dir, hash uint64) (word *uint64, mask uint64) {
	h := maphash.Comparable(n.seed, [2]uint64{dir, hash})
	return &n.folded[h>>24%uint64(len(n.folded))], 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63) | 1<<(h>>18&63)
}

// foldLocked makes room: all names move to the filter, which they never leave. When that is full, or the folders themselves take the room,
// all is forgotten.
func (n *Names) foldLocked() {
	if n.foldedCount += n.total; n.foldedCount > foldedPerWord*n.max || len(n.dirs) > n.max/2 {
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

func (n *Names) init(limit int) {
	n.seed, n.max, n.dirs = maphash.MakeSeed(), limit, make(map[uint64]map[uint64]uint32)
}

func (n *Names) len() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.total
}

// begin starts knowing an empty folder.
func (n *Names) begin(dir uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.dirs) < n.max && n.dirs[dir] == nil {
		n.dirs[dir] = make(map[uint64]uint32)
		n.total++
	}
}

// reset stops knowing every folder.
func (n *Names) reset() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.resetLocked()
}

func (n *Names) resetLocked() {
	clear(n.dirs)
	n.total, n.folded, n.foldedCount = 0, nil, 0
}

// forget stops knowing a folder.
func (n *Names) forget(dir uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if set, ok := n.dirs[dir]; ok {
		n.total -= len(set) + 1
		delete(n.dirs, dir)
	}
}

// add notes that a name may come to be in a folder. A full memory costs requests only.
func (n *Names) add(dir uint64, name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	set, ok := n.dirs[dir]
	if !ok {
		return
	}
	h := maphash.String(n.seed, name)
	if set[h]++; set[h] == 1 {
		n.total++
	}
	if n.total > n.max {
		n.foldLocked()
	}
}

// remove notes that a name has left a folder.
func (n *Names) remove(dir uint64, name string) {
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

// absent reports whether the folder is known and has no such name.
func (n *Names) absent(dir uint64, name string) bool {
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

// knows reports whether all names of a folder are known: this mount has made it, and nobody else has changed it.
func (n *Names) knows(dir uint64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, ok := n.dirs[dir]
	return ok
}
