package cluster_test

import (
	"errors"
	"testing"

	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/status"
)

// TestLostDataDoesNotCount: what a mount had accepted and a full OST has refused is not part of the file's size, neither here nor at the MDT
// after the last close.
func TestLostDataDoesNotCount(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	s.oss.stop()
	fail := failpoint.New()
	s.oss.FailPoints = fail
	s.oss.start()
	m := s.mount(false)
	h := m.create("f", 2)
	f, kept := h.FID(), make([]byte, 1<<20)
	m.write(h, kept, 0)
	if err := h.Fsync(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := fail.Arm("no_space", "0", "op:write"); err != nil {
		t.Fatal(err)
	}
	m.write(h, make([]byte, 64<<10), 1<<20)
	if err := h.Fsync(t.Context()); !errors.Is(err, status.NoSpace) {
		t.Fatalf("fsync of what a full OST has refused: %v", err)
	}
	if err := fail.Arm("0", "0", "always"); err != nil {
		t.Fatal(err)
	}
	if a := m.stat(f); a.Size != 1<<20 {
		t.Errorf("the file has %d bytes, 1 MiB is stored", a.Size)
	}
	h.Release()
	until(t, "the MDT knows the size", func() bool { return m.atMDT(f).SizeValid })
	if a := m.atMDT(f); a.Size != 1<<20 {
		t.Errorf("the MDT says %d bytes, 1 MiB is stored", a.Size)
	}
}
