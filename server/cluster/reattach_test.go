package cluster_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/server"
)

func (s *healCluster) backup() string {
	path := filepath.Join(s.t.TempDir(), "backup")
	s.order("mdt.strake-MDT0000.backup", path)
	return path
}

// restore replaces the MDT by a backup. meanwhile runs while there is none.
func (s *healCluster) restore(backup string, meanwhile func()) {
	s.unmount()
	s.mds.stop()
	meanwhile()
	dir := s.mds.Config.Targets[0].Dir
	must(s.t, os.RemoveAll(dir))
	_, err := server.Restore(backup, dir, nil)
	must(s.t, err)
	s.stats = stats.NewRegistry()
	s.mds.Stats = s.stats
	s.mds.start()
}

// decide does what lctl restored does, and returns what is said afterwards.
func (s *healCluster) decide(word string) (text string) {
	restored := statsEntry(s.t, s.stats, "mdt.*.restored")
	until(s.t, "all OSTs", func() bool { return restored.Set(word) == nil })
	until(s.t, "the decision", func() bool {
		text = restored.Text() + statsEntry(s.t, s.stats, "mdt.*.orphan_objects").Text()
		return !strings.Contains(text, "settling")
	})
	return text
}

func (s *healCluster) awaitDestroyed(c layout.Copy) {
	until(s.t, "the end of the old object", func() bool {
		_, err := os.Stat(s.path(c))
		return err != nil
	})
}

// The OST is newer than the backup, and appears only after the administrator has had the orphans destroyed.
func TestReattachFromLateOST(t *testing.T) {
	s := newHealCluster(t, "a")
	data := healBytes(9000)
	f := s.file("moved", 1, data)
	old := s.copies(f)[0]
	backup := s.backup()
	unknown := s.file("unknown", 1, data)
	s.addOST("a")
	s.drain(0)
	s.awaitDestroyed(old)
	orphan := s.copies(unknown)[0]
	s.restore(backup, func() { s.stopOST(1) })
	s.decide("destroy")
	s.findings(t, true) // It makes the missing object anew.
	s.startOST(1)
	s.await("the orphan", func(st redundancy.Status) bool { return st.OrphanObjects == 1 })
	s.restartMDT()
	s.await("the orphan after a restart", func(st redundancy.Status) bool { return st.OrphanObjects == 1 })
	if found := s.findings(t, false); len(found) > 0 {
		t.Errorf("%+v", found)
	}
	if text := s.decide("destroy"); text != "" {
		t.Error(text)
	}
	s.awaitDestroyed(orphan)
	s.wantCopies(f, data, 1)
	s.wantData(f, data)
}

func TestRestoreOfBackupMadeDuringDrain(t *testing.T) {
	s := newHealCluster(t, "a", "a")
	data := healBytes(slowBytes)
	f := s.file("f", 1, data)
	old := s.copies(f)[0]
	var backup string
	s.midway(func() { s.drain(0) }, func() { backup = s.backup() })
	s.awaitDestroyed(old)
	s.restore(backup, func() {})
	s.remount()
	until(t, "the end of the move", func() bool { return len(s.copies(f)) == 1 })
	s.wantCopies(f, data, 1)
}

// The source is lost with the MDT, while the mover has filled only part of the new object.
func TestPartialCopyIsNeitherReattachedNorDestroyed(t *testing.T) {
	s := newHealCluster(t, "a", "a")
	f := s.file("f", 1, healBytes(slowBytes))
	old := s.copies(f)[0]
	backup := s.backup()
	s.midway(func() { must(t, statsEntry(t, s.stats, "mgs.MGS.drain.strake-OST0000").Set("move")) }, func() {
		s.restore(backup, func() { s.stopOST(0) })
	})
	must(t, os.Remove(s.path(old)))
	s.startOST(0)
	if text := s.decide("destroy"); !strings.Contains(text, "last copies of 1 files, such as /f") {
		t.Error(text)
	}
	s.remount()
	if now := s.copies(f); !slices.Equal(now, []layout.Copy{old}) {
		t.Errorf("the file has %+v", now)
	}
}

// The backup's primary has failed since, and has the newest mtime and half of the newest bytes.
func TestRestorePassesOverAHalfResyncedCopy(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	h := s.begin("f", 2, healBytes(slowBytes-1))
	backup, f, data := s.backup(), h.FID(), healBytes(slowBytes)
	s.stopOST(0)
	// The write that finds the OST down is still delivered when the OST returns. Only later writes leave the copy out.
	for _, part := range [][]byte{data[:1], data} {
		s.m.write(h, part, 0)
		must(t, h.Fsync(bg))
	}
	h.Release()
	s.awaitDegraded(1)
	s.midway(func() { s.startOST(0) }, func() { s.restore(backup, func() {}) })
	s.await("the resync", func(st redundancy.Status) bool { return st.UnsettledFiles == 0 && st.FilesByCopies[2] == 1 })
	s.remount()
	s.wantCopies(f, data, 0, 1)
}
