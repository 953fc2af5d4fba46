package cluster_test

import (
	"bytes"
	"context"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin/limit"
	"github.com/strakefs/strake/internal/mountpoint"
)

// TestStopFlushesUnderARateLimit: at the limit's rate, the dirty data would take minutes.
func TestStopFlushesUnderARateLimit(t *testing.T) {
	const files = 200
	s := newCluster(t, clusterOptions{domains: []string{"a"}})
	m := s.mount(false)
	data := bytes.Repeat([]byte("accepted"), 512)
	oneStripe := layout.Plain(1, 0)
	creation := mdc.Creation{Mode: attr.TypeFile | 0o666, Open: true, Flags: syscall.O_WRONLY, Layout: oneStripe.Append(nil)}
	rule := limit.Rule{Name: "slow", Kind: limit.UID, Match: "0", Ops: 1}
	var written []fid.FID
	var writes []func()
	for i := range files {
		var a attr.Attr
		h, err := m.Create(bg, &root, fid.Root, strconv.Itoa(i), &creation, &a)
		must(t, err)
		written = append(written, h.FID())
		m.write(h, []byte("x"), 0) // It takes the lock.
		writes = append(writes, func() { m.write(h, data, 0) })
	}
	must(t, m.data.SyncAll(bg))
	s.oss.Stats.SetPermanent([]stats.Setting{rule.Setting()}, func(_ string, err error) { t.Error(err) })
	for _, write := range writes {
		write()
	}

	ctx, cancel := context.WithTimeout(bg, 30*time.Second)
	defer cancel()
	must(t, m.close(ctx))

	if s.oss.Stats.Counter("obdfilter.strake-OST0000.limit_waits", "").Load() == 0 {
		t.Error("no write was over the limit")
	}
	s.oss.Stats.SetPermanent(nil, func(_ string, err error) { t.Error(err) })
	reader := s.mount(true)
	for i, f := range written {
		h := reader.open(f, syscall.O_RDONLY)
		if !bytes.Equal(reader.read(h, len(data)), data) {
			t.Errorf("file %d lacks its write", i)
		}
		h.Release()
	}
}

// TestStopAfterUmountLeavesTheMountPointAlone: a lookup would make an automounter mount again.
func TestStopAfterUmountLeavesTheMountPointAlone(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	for _, tc := range []struct {
		name  string
		inUse bool
		guard mountpoint.Guard
	}{
		{"idle", false, mountpoint.GuardNever},
		{"idle and guarded", false, mountpoint.GuardAlways},
		{"in use", true, mountpoint.GuardNever},
		{"in use and guarded", true, mountpoint.GuardIfBusy},
	} {
		m := s.kernelMount()
		user, err := unix.Open(m.Dir(), unix.O_PATH|unix.O_CLOEXEC, 0)
		must(t, err)
		must(t, unix.Unmount(m.Dir(), unix.MNT_DETACH))
		if tc.inUse {
			defer unix.Close(user)
		} else {
			must(t, unix.Close(user))
			<-m.Done()
		}
		// The first MNT_EXPIRE marks a mount, any lookup of it clears the mark, and the second one unmounts only what is marked.
		must(t, unix.Mount("none", m.Dir(), "tmpfs", 0, ""))
		if err := unix.Unmount(m.Dir(), unix.MNT_EXPIRE); err != unix.EAGAIN {
			t.Fatalf("%s: marking: %v", tc.name, err)
		}

		must(t, m.Stop(bg, tc.guard))

		if err := unix.Unmount(m.Dir(), unix.MNT_EXPIRE); err != nil {
			t.Errorf("%s: the mount point was looked up: %v", tc.name, err)
		}
	}
}
