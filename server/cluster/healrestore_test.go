package cluster_test

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/server"
)

// The backup's primaries miss a later write. Of one file, the backup calls the copy that has it stale.
func TestHealPrefersNewestCopyAfterRestore(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(9000)
	synced, stale := s.begin("synced", 2, data), s.begin("stale", 2, data)
	f, g := synced.FID(), stale.FID()
	write := func(h *client.Handle, text string) {
		copy(data, text)
		s.m.write(h, []byte(text), 0)
		must(t, h.Fsync(bg))
	}
	s.stopOST(1)
	write(stale, "old")
	backup := filepath.Join(t.TempDir(), "backup")
	s.order("mdt.strake-MDT0000.backup", backup)
	s.startOST(1)
	s.awaitDegraded(0)
	s.stopOST(0)
	for _, h := range []*client.Handle{synced, stale} {
		write(h, "new")
		h.Release()
	}
	s.unmount()
	s.mds.stop()
	s.stopOST(1)
	dir := s.mds.Config.Targets[0].Dir
	must(t, os.RemoveAll(dir))
	_, err := server.Restore(backup, dir, nil)
	must(t, err)
	s.stats = stats.NewRegistry()
	s.mds.Stats = s.stats
	s.mds.start()
	s.mds.stop() // The choice is still to be made at the second start.
	s.stats = stats.NewRegistry()
	s.mds.Stats = s.stats
	s.mds.start()
	s.startOST(0)
	s.startOST(1)
	must(t, statsEntry(t, s.osses[0].Stats, "obdfilter.*.abort_recovery").Set("1")) // Its client has gone meanwhile.
	s.await("the resync", func(st redundancy.Status) bool { return st.UnsettledFiles == 0 && st.FilesByCopies[2] == 2 })
	s.remount()
	s.wantCopies(f, data, 0, 1)
	s.wantCopies(g, data, 0, 1)
}

// A writer states a transno that the OST has yet to give, as after the OST's virtual machine was put back with its memory.
func TestWriterExposesAnOSTThatForgotItsReply(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(9000)
	f := s.file("f", 2, data)
	s.awaitSettled()
	var stated atomic.Uint64
	writer, err := rpc.NewImport(rpc.ImportOptions{
		Transport: rpc.NewTCP(), Addresses: []string{s.osses[0].Config.Listen}, FSName: "strake", Target: "strake-OST0000",
		UUID: [16]byte{25}, Peer: "test", Kind: rpc.KindClient, Features: wire.FeatureMirror,
		PrepareConnect: func(r *wirepb.ConnectRequest) {
			if r.LastTransno != 0 {
				stated.Store(r.LastTransno)
				r.LastTransno += 1000
			}
		},
	})
	must(t, err)
	defer writer.Close(bg)
	write := writeToCopy(s.copies(f)[0], math.MaxUint32, 0, data)
	must(t, writer.Connect(bg))
	must(t, writer.Do(bg, write))
	writer.Reconnect()
	until(t, "the end of the rollback", func() bool {
		return slices.ContainsFunc(s.stats.Events(0), func(e stats.Event) bool { return e.Title == "was outdated, and serves again" })
	})
	if stated.Load() != uint64(write.Transno) {
		t.Errorf("the writer has stated transno %#x, want %#x", stated.Load(), write.Transno)
	}
}
