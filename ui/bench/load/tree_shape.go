package load

import (
	"fmt"
	"math"
	"math/rand/v2"
)

// The source of Go 1.26 is the model of a Tree.
const (
	modelFiles = 11478
	modelDirs  = 1324
)

// Tree is a generated source tree. Its file sizes, files per directory and depths are distributed like those of Go's source.
// It exists in memory only, and can be unpacked any number of times.
type Tree struct {
	root *treeEntry
}

// treeEntry is a file or a directory.
type treeEntry struct {
	name     string
	content  []byte                // of a file
	children []*treeEntry          // in the order of creation
	byName   map[string]*treeEntry // the same entries; nil for a file
}

func (e *treeEntry) isDir() bool { return e.byName != nil }

// add inserts a child at a random place under a random name: the order of an archive is not that of its names.
func (e *treeEntry) add(child *treeEntry, random *rand.Rand) {
	last := len(e.children)
	child.name = fmt.Sprintf("%08x_%d", random.Uint32(), last)
	e.children = append(e.children, child)
	e.byName[child.name] = child
	at := random.IntN(last + 1)
	e.children[at], e.children[last] = e.children[last], e.children[at]
}

// histogram counts values by class.
type histogram []int

// class returns the class of the index-th smallest of count values, and its position in that class from 0 to 1.
func (h histogram) class(index, count int) (class int, within float64) {
	total := 0
	for _, n := range h {
		total += n
	}
	rank := (float64(index) + 0.5) / float64(count) * float64(total)
	for ; rank >= float64(h[class]); class++ {
		rank -= float64(h[class])
	}
	return class, rank / float64(h[class])
}

// value returns the index-th smallest of count values, where a value's class is its length in bits.
func (h histogram) value(index, count int) int {
	class, within := h.class(index, count)
	return int(math.Exp2(float64(class-1) + within))
}

// NewTree returns a tree of so many files and directories, its root included. The same number gives the same tree.
// Precondition: entries is at least 1.
func NewTree(entries int) Tree {
	sizeBits := histogram{12, 1, 4, 3, 21, 46, 81, 134, 625, 1561, 1952, 1656, 1603, 1362, 1125, 674, 351, 154, 41, 46, 18, 4, 4}
	filesPerDirBits := histogram{134, 374, 357, 199, 135, 74, 28, 13, 4, 4, 2}
	random := rand.New(rand.NewPCG(1, 1))
	files := entries * modelFiles / (modelFiles + modelDirs)
	dirs := treeDirs(entries-files, random)
	var places []*treeEntry // each directory in proportion to its files
	for i, rank := range random.Perm(len(dirs)) {
		for range filesPerDirBits.value(rank, len(dirs)) {
			places = append(places, dirs[i])
		}
	}
	pool := Block(1 << len(sizeBits))
	for i, rank := range random.Perm(files) {
		size := sizeBits.value(rank, files)
		places[i*len(places)/files].add(&treeEntry{content: pool[random.IntN(len(pool)-size):][:size]}, random)
	}
	return Tree{root: dirs[0]}
}

// treeDirs returns count directories that form a tree, the root first.
func treeDirs(count int, random *rand.Rand) []*treeEntry {
	parentDepths := histogram{1981, 2141, 1486, 3440, 1228, 754, 266, 59, 96}
	root := &treeEntry{name: "src", byName: map[string]*treeEntry{}}
	dirs, byDepth := []*treeEntry{root}, map[int][]*treeEntry{0: {root}}
	for i := range count - 1 {
		depth, _ := parentDepths.class(i, count-1)
		depth = min(depth, len(byDepth)-1)
		dir, parents := &treeEntry{byName: map[string]*treeEntry{}}, byDepth[depth]
		parents[random.IntN(len(parents))].add(dir, random)
		dirs = append(dirs, dir)
		byDepth[depth+1] = append(byDepth[depth+1], dir)
	}
	return dirs
}
