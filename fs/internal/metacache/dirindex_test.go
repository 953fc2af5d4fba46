package metacache

import (
	"slices"
	"testing"
)

func TestDirIndexRing(t *testing.T) {
	// Each case begins with the nodes 0, 1 and 2 in directory 1, and want is what that has afterwards.
	for name, c := range map[string]struct {
		change func(x *dirIndex, n []*inode)
		want   []int
	}{
		"as added":              {func(*dirIndex, []*inode) {}, []int{0, 1, 2}},
		"next goes on":          {func(x *dirIndex, _ []*inode) { x.rotate(1, 2) }, []int{2, 0, 1}},
		"first removed":         {func(x *dirIndex, n []*inode) { x.remove(1, n[0]) }, []int{1, 2}},
		"last removed twice":    {func(x *dirIndex, n []*inode) { x.remove(1, n[2]); x.remove(1, n[2]) }, []int{0, 1}},
		"another link removed":  {func(x *dirIndex, n []*inode) { x.remove(2, n[1]) }, []int{0, 1, 2}},
		"added again":           {func(x *dirIndex, n []*inode) { x.add(1, n[1]) }, []int{0, 2, 1}},
		"moved away":            {func(x *dirIndex, n []*inode) { x.add(2, n[1]) }, []int{0, 2}},
		"only node added again": {func(x *dirIndex, n []*inode) { x.remove(1, n[0]); x.remove(1, n[1]); x.add(1, n[2]) }, []int{2}},
		"all removed":           {func(x *dirIndex, n []*inode) { x.remove(1, n[1]); x.remove(1, n[0]); x.remove(1, n[2]) }, nil},
	} {
		var x dirIndex
		all := []*inode{{}, {}, {}}
		for _, n := range all {
			x.add(1, n)
		}
		c.change(&x, all)
		var got []int
		for _, n := range slices.Concat(x.rotate(1, 10), x.rotate(1, 10)) {
			got = append(got, slices.Index(all, n))
			if dir, count := x.parent(n); dir != 1 || count != len(c.want) {
				t.Errorf("%s: a node is one of %d in directory %d", name, count, dir)
			}
		}
		if _, kept := x.dirs[1]; !slices.Equal(got, slices.Repeat(c.want, 2)) || kept != (c.want != nil) {
			t.Errorf("%s: two rounds give %v, want %v twice; the directory is kept: %v", name, got, c.want, kept)
		}
	}
}
