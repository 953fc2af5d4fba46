package suite

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/strakefs/strake/internal/redundancy"
)

func newMirroredMounts(t *testing.T) *mounts {
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2,
		extra: map[string]string{"mds": "--copies 2", "oss0": "--failure-domain a", "oss1": "--failure-domain b"}})
	return &mounts{cluster: c, at: c.dirs()}
}

// The open for writing of a settled file recalls the opener's own layout lock. Its handle must still hear of later changes.
func TestOpenThatRecallsItsOwnLayout(t *testing.T) {
	m := newMirroredMounts(t)
	path := filepath.Join(m.at[0], "f")
	m.setstripe(t, filepath.Join(m.at[1], "f"), 1, "64K")
	awaitHealed(t, m.mnt, func() redundancy.Status { return m.rebuildStatus(t, m.node(t, "mds")) }, true)
	_, err := os.Stat(path)
	must(t, err)
	fd, err := syscall.Open(path, syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	must(t, err)
	defer syscall.Close(fd)
	must(t, os.WriteFile(filepath.Join(m.at[1], "f"), []byte("theirs"), 0o644))
	if got, err := readAll(fd); string(got) != "theirs" || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
}
