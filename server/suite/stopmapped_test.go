package suite

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// TestStopWritesBackMappedPages: the client gets SIGTERM while a process keeps dirty pages mapped.
func TestStopWritesBackMappedPages(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{})
	path := filepath.Join(c.mnt, "f")
	want := bytes.Repeat([]byte("m"), 300_000)
	must(t, os.WriteFile(path, make([]byte, len(want)), 0o644))
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	must(t, err)
	mapping, err := unix.Mmap(fd, 0, len(want), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	must(t, unix.Close(fd))
	copy(mapping, want)
	client := c.node(t, "client")
	client.terminate(t)
	must(t, unix.Munmap(mapping))
	client.again(t)
	client.said(t, "strake is up", 1)
	got, err := os.ReadFile(path)
	must(t, err)
	must(t, differ(got, want, 0))
}
