package cluster_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/wire"
)

// TestClosedFileNeedsNoRecall: its writer keeps a read lock, which becomes a write lock again with the next open if nobody else has one.
func TestClosedFileNeedsNoRecall(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	writer, reader := s.sharer(t), s.sharer(t)
	f := writer.publish("f", 1, 100)[0]
	wantNoLockTraffic := func(what string) {
		t.Helper()
		if recalls, enqueues := writer.recalls(), writer.sent(wire.OpEnqueue)+reader.sent(wire.OpEnqueue); recalls != 0 || enqueues != 0 {
			t.Fatalf("%s took %d recalls and %d enqueues", what, recalls, enqueues)
		}
	}
	writer.rewrite(&f)
	writer.drain()
	wantNoLockTraffic("writing again")
	must(t, reader.verify(&root, f, syscall.O_NOATIME))
	wantNoLockTraffic("another mount's read")

	h := reader.open(f.fid, syscall.O_NOATIME)
	defer h.Release()
	reader.wantText(h, f)
	writer.rewrite(&f)
	reader.wantText(h, f)
}

// TestRemovalTakesFewRecalls: a mount that is losing a directory's files one by one gives up the rest.
func TestRemovalTakesFewRecalls(t *testing.T) {
	// A pause this long may end the client's series of recalls, and a new series takes some recalls to be noticed.
	const pause, recallsPerPause = 200 * time.Millisecond, 10
	s := newCluster(t, clusterOptions{})
	writer, reader := s.sharer(t), s.sharer(t)
	files := writer.publish("f", 300, 10)
	for _, f := range reader.list(files) {
		must(t, reader.verify(&root, f, syscall.O_RDONLY))
	}
	reader.drain()
	allowed, lastRecall := len(files)/5, time.Now()
	for _, f := range files {
		began, before := time.Now(), reader.recalls()
		writer.remove(f)
		if reader.recalls() == before {
			continue
		}
		until(t, "the return of locks", func() bool { return reader.lockFigure("revoke_queue") == 0 && reader.lockFigure("cancel_queue") == 0 })
		if time.Since(lastRecall) > pause {
			allowed += recallsPerPause
		}
		lastRecall = began
	}
	t.Logf("removing %d files took %d recalls", len(files), reader.recalls())
	if reader.recalls() > allowed {
		t.Errorf("want at most %d recalls", allowed)
	}
	until(t, "the close of all files", func() bool { return s.openFiles() == 0 })
}
