package load

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"
)

// filesBelow returns the paths and sizes of the files in e, which is in dir.
func filesBelow(dir string, e *treeEntry) (paths []string, sizes []int) {
	if !e.isDir() {
		return []string{dir + "/" + e.name}, []int{len(e.content)}
	}
	for _, child := range e.children {
		p, s := filesBelow(dir+"/"+e.name, child)
		paths, sizes = append(paths, p...), append(sizes, s...)
	}
	return paths, sizes
}

func TestTreeResemblesItsModel(t *testing.T) {
	const modelBytes, modelMedianBytes = 127562029, 1766
	_, sizes := filesBelow("", NewTree(modelFiles+modelDirs).root)
	slices.Sort(sizes)
	total, middle := 0, sizes[len(sizes)/2]
	for _, size := range sizes {
		total += size
	}
	near := func(got, want int) bool { return max(got-want, want-got) < want/10 }
	if len(sizes) != modelFiles || !near(total, modelBytes) || !near(middle, modelMedianBytes) {
		t.Errorf("%d files, %d bytes, median %d", len(sizes), total, middle)
	}
}

func TestTreePhasesCountEveryEntry(t *testing.T) {
	for _, entries := range []int{1, 2, 150} {
		dir, tree := t.TempDir(), NewTree(entries)
		for i, phase := range []func(context.Context, string) (Rate, error){NewTree(entries).Unpack, tree.Read, tree.Remove} {
			if rate, err := phase(t.Context(), dir); err != nil || rate.Count != int64(entries) {
				t.Fatalf("%d entries, phase %d: %+v, %v", entries, i, rate, err)
			}
		}
		if err := os.Remove(dir); err != nil {
			t.Error(err)
		}
	}
}

func TestTreeReadFindsDamage(t *testing.T) {
	tree := NewTree(20)
	for name, damage := range map[string]func(path string, size int) error{
		"missing":     func(path string, _ int) error { return os.Remove(path) },
		"renamed":     func(path string, _ int) error { return os.Rename(path, path+"x") },
		"short":       func(path string, size int) error { return os.Truncate(path, int64(size-1)) },
		"long":        func(path string, size int) error { return os.Truncate(path, int64(size+1)) },
		"other bytes": func(path string, size int) error { return os.WriteFile(path, make([]byte, size), 0o644) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			paths, sizes := filesBelow(dir, tree.root)
			_, err := tree.Unpack(t.Context(), dir)
			if err := errors.Join(err, damage(paths[0], sizes[0])); err != nil {
				t.Fatal(err)
			}
			if _, err := tree.Read(t.Context(), dir); !errors.Is(err, ErrContent) {
				t.Errorf("got %v", err)
			}
		})
	}
}
