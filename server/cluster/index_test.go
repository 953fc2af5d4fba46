package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/server/check"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/mdt"
	"github.com/strakefs/strake/store/boltdev"
)

// soakSize is small, or full in a soak run.
func soakSize(small, full int) int {
	if os.Getenv("STRAKE_SOAK") != "" {
		return full
	}
	return small
}

// plant restarts the MDT with further inodes of two copies, on OSTs i%osts and (i+1)%osts. They have neither names nor objects. The MDT's
// index is left absent, as by a program that has none.
func (s *healCluster) plant(files, osts int) {
	s.unmount()
	s.mds.stop()
	dev, err := boltdev.Open(boltdev.Options{Dir: filepath.Join(s.base, "mdt0"), Specs: check.MDTSpecs()})
	must(s.t, err)
	ns, err := mdd.New(dev, mdd.Tables(mdt.TablesAt(0)), dev.Label().FSKey, dev.Publish)
	must(s.t, err)
	must(s.t, ns.Index.Load(mdd.FormatIndex))
	l := layout.Plain(1, 1<<20)
	c := &l.Components[0]
	c.Flags |= layout.FlagInit
	c.Mirrors = layout.NewMirrors(2)
	txn := ns.NewTxn()
	for i := range files {
		c.Copies = c.Copies[:0]
		for k, m := range c.Mirrors {
			object := layout.Stripe{OST: layout.OSTIndex((i + k) % osts), Object: fid.ObjectID{ID: uint64(1<<40 + i)}}
			c.Copies = append(c.Copies, layout.Copy{Stripe: object, Mirror: m.ID})
		}
		c.Stripes = append(c.Stripes[:0], c.Copies[0].Stripe)
		c.Arrange()
		const perSequence = fid.Width - 1
		n := mdd.BlankInode(fid.FID{Seq: fid.SeqFirst + 1000 + fid.Seq(i/perSequence), OID: uint32(1 + i%perSequence)}, attr.TypeFile, attr.Time{})
		must(s.t, dev.Throttle(bg, false))
		txn.Env.Reset()
		txn.Begin(mdd.Origin{})
		txn.Indexed.Discard()
		txn.SetLayout(&n, txn.EncodeLayout(&l))
		txn.PutNew(&n)
		_, err := txn.Publish()
		must(s.t, err)
	}
	must(s.t, dev.Close())
	s.stats = stats.NewRegistry()
	s.mds.Stats = s.stats
	s.mds.start()
	s.remount()
}

func (s *healCluster) inodesScanned() int { return statsValue(s.t, s.stats, "mdt.*.inodes_scanned") }

func (s *healCluster) awaitIndex() {
	s.t.Helper()
	state := statsEntry(s.t, s.stats, "mdt.*.ost_index")
	for end := time.Now().Add(10 * time.Minute); state.Text() != "complete"; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatal("the index is not built")
		}
	}
}

// With 3,000 files, and 5 million in a soak run: data without an index gets one, and then neither a restart of the MDT nor the loss of an OST
// reads an inode to count the files. A drain reads those of its OST.
func TestCountsNeedNoScan(t *testing.T) {
	files := soakSize(3000, 5_000_000)
	s := newHealCluster(t, "a", "b", "c", "d")
	s.plant(files, 4)
	began := time.Now()
	s.awaitIndex()
	t.Logf("the index of %d files is built in %v", files, time.Since(began))
	s.addOST("e")
	pinned := layout.Plain(1, 1<<20)
	pinned.Components[0].StripeOffset = 4
	s.m.createBy(pinned.Append(nil), "moved", syscall.O_RDWR).Release()

	s.restartMDT()
	s.await("count", func(st redundancy.Status) bool { return st.FilesByCopies == [4]uint64{1: 1, 2: uint64(files)} })
	began = time.Now()
	s.stopOST(0)
	s.awaitDegraded(uint64(files / 2))
	took := time.Since(began)
	t.Logf("%d degraded files are known %v after their OST is told to stop", files/2, took)
	if n := s.inodesScanned(); n != 0 || (soakSize(0, 1) == 1 && took > 5*time.Second) {
		t.Errorf("that has taken %v and %d inodes", took, n)
	}

	s.drain(4)
	s.order("mgs.MGS.drain.strake-OST0004", "count")
	if n := s.inodesScanned(); n != 2 { // One pass counts the bytes, and one moves them.
		t.Errorf("the drain of one file has read %d inodes", n)
	}
}

// With 60 files, and 500,000 in a soak run, which is more than the healer has jobs for.
func TestBacklogHeals(t *testing.T) {
	const writers = 20
	files := soakSize(60, 500_000)
	s := newHealCluster(t, "a", "b")
	l := layout.Plain(1, 1<<20)
	l.Components[0].Mirrors = layout.NewMirrors(2)
	data := healBytes(5000)
	var sampled [writers]fid.FID
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for i := w; i < files; i += writers {
				h := s.m.createBy(l.Append(nil), fmt.Sprint("f", i), syscall.O_RDWR)
				if i+writers >= files {
					s.m.write(h, data, 0)
					sampled[w] = h.FID()
				}
				h.Release()
			}
		})
	}
	all.Wait()
	s.remount()
	s.awaitProgress("settling", func(st redundancy.Status) uint64 { return st.UnsettledFiles })
	s.addOST("c")
	s.stopOST(0)
	s.awaitDegraded(uint64(files))
	began := time.Now()
	s.set("delay", 0)
	s.awaitProgress("healing", func(st redundancy.Status) uint64 { return uint64(files) - st.FilesByCopies[2] })
	t.Logf("%d files have healed in %v", files, time.Since(began))
	for _, f := range sampled {
		s.wantCopies(f, data, 1, 2)
	}
}

// awaitProgress waits until nothing is left, for as long as that falls.
func (s *healCluster) awaitProgress(what string, left func(redundancy.Status) uint64) {
	s.t.Helper()
	for least := ^uint64(0); least > 0; {
		s.await(what, func(st redundancy.Status) bool {
			fell := left(st) < least
			least = min(least, left(st))
			return fell
		})
		time.Sleep(10 * time.Millisecond)
	}
}
