package suite

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSELinuxLabelsAreRefusedOnlyByOption(t *testing.T) {
	_, err := unix.Getxattr(sharedCluster(t, layoutProcesses).folder(t), "security.selinux", nil)
	is(t, "a missing label", err, unix.ENODATA)
	dir := newCluster(t, layoutAll, clusterOptions{mount: "noselinux"}).mnt
	_, err = unix.Getxattr(dir, "security.selinux", nil)
	is(t, "a label with noselinux", err, unix.EOPNOTSUPP)
	_, err = unix.Getxattr(dir, "security.other", nil)
	is(t, "another missing attribute", err, unix.ENODATA)
}

// TestLongListing lists a directory that is large enough for pages to be fetched ahead, and in a soak run for the kernel's inodes to be pruned.
func TestLongListing(t *testing.T) {
	m, count := newWriteBackMounts(t), size(7500, 120_000)
	here, there := m.at[1]+"/large", m.at[0]+"/large"
	must(t, os.Mkdir(here, 0o755))
	for i := range count {
		must(t, unix.Mknod(fmt.Sprintf("%s/f%d", here, i), unix.S_IFREG|0o644, 0))
	}
	m.set(t, "client", "llite.*.max_cached_objects_mb=9")
	dir, err := os.Open(there)
	must(t, err)
	defer dir.Close()
	for _, want := range []int{5500, count} { // The first pass leaves a page unused.
		_, err := dir.Seek(0, io.SeekStart)
		must(t, err)
		entries, err := dir.Readdir(want)
		must(t, err)
		names := map[string]bool{}
		for _, e := range entries {
			names[e.Name()] = true
		}
		if len(names) != want {
			t.Fatalf("%d different names, want %d", len(names), want)
		}
	}
	_, err = dir.Readdir(1)
	is(t, "the end", err, io.EOF)
	if soak() && strings.Contains(m.param(t, "client", "llite.*.kernel_features"), "prune: yes") {
		for _, name := range []string{"ldlm.namespaces.*-mdc.lock_count", "llite.*.kernel_inodes"} {
			n, err := strconv.Atoi(strings.TrimSpace(m.param(t, "client", name)))
			if t.Log(name, n); err != nil || n > count/2 {
				t.Errorf("%s is %d after %d files (%v)", name, n, count, err)
			}
		}
	}
}
