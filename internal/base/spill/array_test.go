package spill

import (
	"os"
	"path/filepath"
	"testing"
)

func TestArrayKeepsItsItems(t *testing.T) {
	const count = heapBytes // eight times what the heap takes
	for name, k := range map[string]struct {
		subdirectory string
		// failAt is the item before which the file stops working.
		failAt int
		inFile bool
	}{
		"in a file":           {failAt: -1, inFile: true},
		"without a directory": {subdirectory: "missing", failAt: -1},
		"a file that fails":   {failAt: count / 2},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			t.Setenv("TMPDIR", filepath.Join(dir, k.subdirectory))
			a := Array[int64]{Spills: true}
			defer a.Close()
			for i := range count {
				if i == k.failAt {
					if err := a.file.Close(); err != nil {
						t.Fatal(err)
					}
				}
				a.Append(int64(i))
			}
			for i, item := range a.Items {
				if item != int64(i) {
					t.Fatalf("item %d is %d", i, item)
				}
			}
			names, err := os.ReadDir(dir)
			if len(a.Items) != count || (a.mapped != nil) != k.inFile || len(names) > 0 || err != nil {
				t.Errorf("%d items, %d bytes mapped; the directory has %v: %v", len(a.Items), len(a.mapped), names, err)
			}
		})
	}
}
