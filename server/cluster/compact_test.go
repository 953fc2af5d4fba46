package cluster_test

import (
	"context"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/stats"
	"golang.org/x/sys/unix"
)

// order sets a parameter of the MDS that begins some work, and returns what it says when that is complete.
func (s *cluster) order(name, value string) (text string) {
	s.t.Helper()
	err := s.stats.Walk(name, func(e stats.Entry) error {
		err := e.Set(value)
		for text = e.Text(); strings.HasPrefix(text, "state: running"); text = e.Text() {
			time.Sleep(10 * time.Millisecond)
		}
		return err
	})
	if err != nil || !strings.HasPrefix(text, "state: complete") {
		s.t.Errorf("%s=%s: %v\n%s", name, value, err, text)
	}
	return strings.ReplaceAll(text, "\n", ", ")
}

// createAndClose makes an empty file in the root. A handle that stayed open would keep its memory, and the inode after an unlink.
func (m *mount) createAndClose(name string) error {
	h, err := m.Create(bg, &root, fid.Root, name, &mdc.Creation{Mode: attr.TypeFile | 0o644}, new(attr.Attr))
	if err != nil {
		return err
	}
	h.Release()
	return nil
}

// eachName makes or removes so many files in the root, eight at a time, and waits for the disk.
func (m *mount) eachName(prefix string, count int, create bool) {
	var wg sync.WaitGroup
	for first := range 8 {
		wg.Go(func() {
			for i := first; i < count; i += 8 {
				var err error
				if name := prefix + strconv.Itoa(i); create {
					err = m.createAndClose(name)
				} else {
					err = m.Unlink(bg, &root, fid.Root, name, false)
				}
				if err != nil {
					m.t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	if err := m.SyncDir(bg, fid.Root); err != nil {
		m.t.Error(err)
	}
}

// TestDatabaseAfterAMassDelete (case 52): the pages of removed files are used again, backups beside a churn do not make the database
// grow, and a compaction under load gives the rest back to the disk. With STRAKE_SOAK=1: two million files, ten minutes of churn.
func TestDatabaseAfterAMassDelete(t *testing.T) {
	files, churnTime := 4000, time.Duration(0)
	if os.Getenv("STRAKE_SOAK") == "1" {
		files, churnTime = 2_000_000, 10*time.Minute
	}
	s := newCluster(t, clusterOptions{})
	m, began := s.mount(false), time.Now()
	size := func(when string) (pages, disk int64) {
		err := s.stats.Walk("osd-strake.*.database_bytes", func(e stats.Entry) error {
			pages, _ = e.Value()
			disk = writtenBytes(t, s.mds.Config.Targets[0].Dir+"/meta.db")
			return nil
		})
		if t.Logf("%v, %s: %d bytes of pages, %d on disk", time.Since(began).Round(time.Second), when, pages, disk); err != nil {
			t.Fatal(err)
		}
		return pages, disk
	}
	churning := func(during func()) {
		ctx, stop := context.WithCancel(bg)
		var wg sync.WaitGroup
		wg.Go(func() {
			for more := true; more; more = ctx.Err() == nil {
				m.eachName("churn", files/200, true)
				m.eachName("churn", files/200, false)
			}
		})
		during()
		stop()
		wg.Wait()
	}
	compact := func() { t.Log(s.order("osd-strake.*.compact", "start")) }
	m.eachName("f", files, true)
	size("created")
	churning(compact)
	m.eachName("f", files, false) // None is missing.
	emptied, before := size("removed")
	churning(func() {
		for end, file, more := time.Now().Add(churnTime), t.TempDir()+"/backup", true; more; more = time.Now().Before(end) {
			s.order("mdt.*.backup", file)
		}
	})
	if pages, _ := size("churned"); pages > emptied+emptied/10 {
		t.Error("free pages are not used again")
	}
	if err := m.close(bg); err != nil {
		t.Fatal(err)
	}
	s.mds.stop()
	stopped := time.Now()
	s.mds.start()
	t.Logf("a start takes %v", time.Since(stopped))
	m = s.mount(false)
	churning(compact)
	if pages, disk := size("compacted"); pages > emptied/2 || disk > before/2 {
		t.Error("free pages were not given back")
	}
}

// writtenBytes is the space of a file without what is only allocated, as the reserve behind a database is.
func writtenBytes(t *testing.T, path string) (n int64) {
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	for hole := int64(0); ; {
		data, err := f.Seek(hole, unix.SEEK_DATA)
		if err != nil {
			return n
		}
		hole, err = f.Seek(data, unix.SEEK_HOLE)
		must(t, err)
		n += hole - data
	}
}
