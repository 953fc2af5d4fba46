package client

import (
	"math/bits"
	"slices"

	"github.com/strakefs/strake/fs/internal/metacache"
)

// This file finds out in which order a task opens the files of a directory.

// stepsLeast is the fewest opens in a row that show an order.
const stepsLeast = 2

// walk is the opens of one task that the cache could not serve.
type walk struct {
	thread uint32
	// dir and last are of the newest open.
	dir  uint64
	last metacache.FileKey
	// steps counts, for each order, the opens in a row that have followed it. Going to another directory changes no
	// count.
	steps [metacache.FileOrders]int
}

// step notes the open of a file in a directory of count cached entries. It returns the task's order and how many files
// are worth opening ahead, 0 if it has no order. A larger directory costs more to sort, and needs more evidence.
func (w *walk) step(dir uint64, file metacache.FileKey, count int) (best metacache.FileOrder, window int) {
	for o := range metacache.FileOrders {
		if dir == w.dir && o.Compare(w.last, file) < 0 {
			w.steps[o]++
		} else if dir == w.dir {
			w.steps[o] = 0
		}
		if w.steps[o] > w.steps[best] {
			best = o
		}
	}
	w.dir = dir
	w.last = file
	evidence := w.steps[best] - max(stepsLeast, bits.Len(uint(count))/2)
	if evidence < 0 {
		return best, 0
	}
	return best, aheadWindowMin << min(evidence, 8)
}

// neighboursMax is the largest directory for favourNeighbours, which sorts it in each order.
const neighboursMax = 1024

// favourNeighbours comes before step, and counts the open twice for each order in which the file directly follows the
// last one. A shell opens numbered files as 1, 10, 11, which ascend both by name and by inode, but are neighbours only
// by name. after lists the file that follows the last one.
func (w *walk) favourNeighbours(file metacache.FileKey, after func(metacache.FileOrder) []metacache.FileKey) {
	for o := range metacache.FileOrders {
		if o.Compare(w.last, file) < 0 && slices.Contains(after(o), file) {
			w.steps[o]++
		}
	}
}
