package suite

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// TestMappingsCountAsDataForSeeks: cp and lfs copy skip what SEEK_DATA calls a hole, so that must not cover a store into a mapping.
func TestMappingsCountAsDataForSeeks(t *testing.T) {
	const stored, size = 2 << 20, 4 << 20
	c := newCluster(t, layoutProcesses, clusterOptions{})
	for _, whence := range []int{unix.SEEK_DATA, unix.SEEK_HOLE} {
		path := fmt.Sprint(c.mnt, "/f", whence)
		shell(t, "", fmt.Sprint("truncate -s ", size, " ", path))
		// A close writes mapped pages back, so both stay open, and no process is started meanwhile.
		writer, reader := openForTest(t, path, os.O_RDWR), openForTest(t, path, os.O_RDONLY)
		mapping, err := unix.Mmap(int(writer.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		must(t, err)
		mapping[stored] = 1
		if whence == unix.SEEK_DATA {
			if at, err := reader.Seek(0, whence); err != nil || at > stored {
				t.Errorf("SEEK_DATA gives %d, %v, and there is a byte at %d", at, err, stored)
			}
		} else if at, err := reader.Seek(stored, whence); err != nil || at == stored || at == size {
			t.Errorf("SEEK_HOLE from the byte at %d gives %d, %v", stored, at, err)
		}
		must(t, unix.Munmap(mapping))
	}
}
