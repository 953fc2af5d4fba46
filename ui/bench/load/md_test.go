package load

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// census counts what is below dir.
func census(t *testing.T, dir string) (n int) {
	t.Helper()
	if err := filepath.WalkDir(dir, func(_ string, _ fs.DirEntry, err error) error { n++; return err }); err != nil {
		t.Fatal(err)
	}
	return n - 1
}

func TestMDDoesWhatItCounts(t *testing.T) {
	for name, c := range map[string]struct {
		md      MD
		folders int
	}{
		"one folder":    {MD{Tasks: 3, Items: 5}, 1},
		"trees, shifts": {MD{Tasks: 3, Items: 5, Unique: true, Shift: 1, Depth: 2, Branch: 2, WriteBytes: 9, ReadBytes: 4}, 21},
	} {
		t.Run(name, func(t *testing.T) {
			c.md.Dirs = []string{t.TempDir()}
			for _, p := range Phases(true, true) {
				rate, err := c.md.Run(t.Context(), p)
				if err != nil || p != TreeCreation && p != TreeRemoval && rate.Count != 15 {
					t.Fatalf("%s: %+v, %v", p, rate, err)
				}
				want, ok := map[Phase]int{TreeCreation: c.folders, DirRemoval: c.folders, FileRemoval: c.folders, TreeRemoval: 0}[p]
				if !ok {
					want = c.folders + 15
				}
				if got := census(t, c.md.Dirs[0]); got != want {
					t.Errorf("after %s: %d names, want %d", p, got, want)
				}
			}
		})
	}
}

// Two folders that are not the same show who looks where.
func TestMDShiftCrossesMounts(t *testing.T) {
	m := MD{Dirs: []string{t.TempDir(), t.TempDir()}, Tasks: 2, Items: 1, Unique: true}
	for _, p := range []Phase{TreeCreation, FileCreation, FileStat} {
		if _, err := m.Run(t.Context(), p); err != nil {
			t.Fatal(err)
		}
	}
	m.Shift = 1
	if _, err := m.Run(t.Context(), FileStat); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("shifted stat: %v", err)
	}
}
