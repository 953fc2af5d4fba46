package boltdev

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/strakefs/strake/fs/huge"
	"golang.org/x/sys/unix"
)

// A stream falls back on the page cache without a word, so nothing else would tell that it never reaches the disk directly.
func TestDirectTransferWorksAndDoesNotAllocate(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "object"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	h, b := &handle{f: &file{fd: int(f.Fd())}}, new(huge.Source).Make(4096)
	if !h.takesDirect(b, 0) {
		t.Skip("the temporary folder is not on ext4 or XFS")
	}
	allocs := testing.AllocsPerRun(10, func() {
		if n, err := h.direct(unix.O_WRONLY, unix.Pwrite, b, 0); err != nil || n != len(b) {
			t.Fatalf("%d bytes, %v", n, err)
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}
