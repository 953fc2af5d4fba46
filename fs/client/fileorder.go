package client

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
)

// This file finds out in which order a task opens the files of a directory, and which files come next.

// fileOrder is an order in which programs go through a directory.
type fileOrder int

const (
	byListing fileOrder = iota // tar, find, grep -r
	byInode                    // cp -r, and whatever reads files in the order in which they were written
	byName                     // rsync, a shell's *
	fileOrders
)

// fileKey is a file's position in each order.
type fileKey struct {
	cookie, ino uint64
	name        string
}

func (o fileOrder) compare(a, b fileKey) int {
	switch o {
	case byListing:
		return cmp.Compare(a.cookie, b.cookie)
	case byInode:
		return cmp.Compare(a.ino, b.ino)
	}
	return cmp.Compare(a.name, b.name)
}

// key is a node's position; ok is false unless it is a regular file with a cached name.
func (n *node) key() (k fileKey, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.names) == 0 || !n.attr.IsFile() {
		return k, false
	}
	return fileKey{n.cookie.Load(), n.fid.Ino(), n.names[len(n.names)-1].entry.name}, true
}

// walk is the opens of one task that the cache could not serve.
type walk struct {
	thread uint32
	// dir and last are of the newest open.
	dir  uint64
	last fileKey
	// steps counts, for each order, the opens in a row that have followed it. Going to another directory changes no count.
	steps [fileOrders]int
}

// step notes the open of a file in a directory of count cached entries. It returns the task's order and how many files are worth opening ahead,
// 0 if it has no order. A larger directory costs more to sort, and needs more evidence.
func (w *walk) step(dir uint64, file fileKey, count int) (best fileOrder, window int) {
	for o := range fileOrders {
		if dir == w.dir && o.compare(w.last, file) < 0 {
			w.steps[o]++
		} else if dir == w.dir {
			w.steps[o] = 0
		}
		if w.steps[o] > w.steps[best] {
			best = o
		}
	}
	w.dir, w.last = dir, file
	evidence := w.steps[best] - max(2, bits.Len(uint(count))/2)
	if evidence < 0 {
		return best, 0
	}
	return best, aheadWindowMin << min(evidence, 8)
}

// after returns up to most files that follow one in its directory.
func (x *dirIndex) after(dir uint64, order fileOrder, file fileKey, most int) []fileKey {
	files := x.sorted(dir, order)
	if files == nil {
		for _, n := range x.rotate(dir, math.MaxInt) {
			if k, ok := n.key(); ok {
				files = append(files, k)
			}
		}
		slices.SortFunc(files, order.compare)
		x.setSorted(dir, order, files)
	}
	i, found := slices.BinarySearchFunc(files, file, order.compare)
	if found {
		i++
	}
	return files[i:min(i+most, len(files))]
}
