package cluster_test

import (
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
)

// TestSizeOfAFileOpenedWhileNoLockIsUsed: a file is opened and grows while its mount does not rely on the MDT's locks. What the open was
// told of the size is not what others are told afterwards.
func TestSizeOfAFileOpenedWhileNoLockIsUsed(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	var over atomic.Bool
	s.lease = func() time.Time {
		if over.Load() {
			return time.Unix(1, 0)
		}
		return time.Now().Add(time.Hour)
	}
	m := s.mount(false)
	h := m.create("f", syscall.O_RDWR)
	f := h.FID()
	m.write(h, make([]byte, 100), 0)
	h.Release()
	until(t, "the size at the MDT", func() bool { a := m.atMDT(f); return a.SizeValid && a.Size == 100 })
	used := func() bool {
		m.stat(fid.Root)
		g, ok := m.locks.Match(&ldlm.Wanted{Res: ldlm.InodeRes(fid.Root), Modes: ldlm.PR, Bits: ldlm.Update})
		if ok {
			m.locks.Unpin(g.Handle)
		}
		return ok
	}
	until(t, "a lock", used)
	over.Store(true)
	until(t, "no lock is used", func() bool { return !used() })
	h = m.open(f, syscall.O_RDWR)
	defer h.Release()
	over.Store(false)
	until(t, "locks are used again", used)
	m.write(h, make([]byte, 50), 200)
	for range 3 {
		if a := m.stat(f); a.Size != 250 {
			t.Errorf("stat tells %d bytes, 250 were written", a.Size)
		}
	}
	if b := m.read(h, 1000); len(b) != 250 {
		t.Errorf("%d bytes are read", len(b))
	}
}
