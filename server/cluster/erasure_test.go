package cluster_test

import (
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/redundancy"
)

// codedLayout has one component with the code 2+1.
func codedLayout(stripeSize uint64) layout.Layout {
	l := layout.Plain(0, stripeSize)
	l.Components[0].SetCode(layout.Code{Data: 2, Parity: 1})
	return l
}

func (s *healCluster) code(f fid.FID) {
	s.t.Helper()
	if _, problem := s.mirror(f, wirepb.MirrorRequest_RESYNC); problem != "" {
		s.t.Fatal(problem)
	}
	if l := s.layout(f); l.AwaitsCoding() {
		s.t.Fatalf("%v is not coded: %+v", f, l)
	}
}

func (s *healCluster) codedFile(name string, data []byte) fid.FID {
	l := codedLayout(64 << 10)
	h := s.m.createBy(l.Append(nil), name, syscall.O_RDWR)
	f := h.FID()
	s.m.write(h, data, 0)
	must(s.t, h.Fsync(bg))
	h.Release()
	s.code(f)
	return f
}

// shard returns an object of a file with codedLayout. The parity is number 2.
func (s *healCluster) shard(f fid.FID, index layout.StripeIndex) layout.Copy {
	object, _ := s.layout(f).Components[0].ShardAt(index)
	return object
}

// wantDecodable damages a file's first stripe, and reads the file.
func (s *healCluster) wantDecodable(f fid.FID, data []byte) {
	s.t.Helper()
	s.damage(s.shard(f, 0), 0)
	s.remount()
	s.wantData(f, data)
}

// The parity gets other bytes with valid checksums, as a fault of the code or of memory would make them.
func TestScrubFindsParityThatDoesNotFit(t *testing.T) {
	s := newHealCluster(t, "a", "b", "c")
	data := healBytes(300_000)
	f := s.codedFile("f", data)
	s.codedFile("sound", data)
	s.diverge(s.shard(f, 2), 0, healBytes(100))
	named := func(st redundancy.Status) bool {
		return st.Coding.MismatchFiles == 1 && strings.HasPrefix(st.Coding.Mismatches[0], "/f ")
	}
	must(t, statsEntry(t, s.stats, "osd-strake.*MDT0000.scrub").Set("reset"))
	s.await("mismatch", named)
	s.restartMDT()
	s.await("mismatch after a restart", named)
	if found, _ := s.mirror(f, wirepb.MirrorRequest_VERIFY); len(found) != 1 || !found[0].Parity || found[0].Damaged {
		t.Errorf("VERIFY finds %v", found)
	}
	down := s.shard(f, 0).OST
	s.stopOST(down)
	s.awaitDegraded(2)
	if _, problem := s.mirror(f, wirepb.MirrorRequest_REPAIR); problem == "" || !named(s.mds.running().Redundancy()) {
		t.Errorf("a REPAIR without an OST has ended the finding, or has no problem: %q", problem)
	}
	s.startOST(down)
	s.awaitDegraded(0)

	s.mirror(f, wirepb.MirrorRequest_REPAIR)
	s.restartMDT()
	s.await("end of the mismatch", func(st redundancy.Status) bool { return st.Coding.CodedFiles == 2 && st.Coding.MismatchFiles == 0 })
	s.wantDecodable(f, data)
}

func TestMDSComputesShardsWhenToldTo(t *testing.T) {
	s := newHealCluster(t, "a", "b", "c", "d")
	s.set("direct", 0)
	data := healBytes(threeRanges)
	f := s.codedFile("f", data)
	if s.counter("bytes_relayed") == 0 {
		t.Error("nothing has crossed the MDS")
	}
	lost := s.shard(f, 1)
	must(t, os.Remove(s.path(lost)))
	s.code(f)
	if now := s.shard(f, 1); now.Stripe == lost.Stripe {
		t.Errorf("the file still has %+v", lost)
	}
	s.wantDecodable(f, data)
}

// The new OST shares its failure domain with OST 0, and the others have to keep their shards.
func TestRebalanceKeepsShardsApart(t *testing.T) {
	s := newHealCluster(t, "a", "b", "c")
	data := healBytes(200_000)
	var files []fid.FID
	for _, name := range strings.Fields("a b c d e f") {
		files = append(files, s.codedFile(name, data))
	}
	s.addOST("a")
	s.remount()
	until(t, "a report of each OST", func() bool {
		c, err := s.mds.running().View(bg)
		return err == nil && !slices.ContainsFunc(c.Targets, func(v *wirepb.Target) bool { return v.Disk == 0 })
	})
	text := s.order("mgs.MGS.rebalance", "start")
	var objects [4]int
	for _, f := range files {
		for _, c := range s.copies(f) {
			objects[c.OST]++
		}
	}
	if objects[1] != len(files) || objects[2] != len(files) || objects[3] == 0 {
		t.Errorf("objects by OST: %v; %s", objects, text)
	}
	for _, f := range files {
		s.wantDecodable(f, data)
	}
}

// A migration relies on the version to notice a write.
func TestAWriteBetweenTwoCodingsChangesTheDataVersion(t *testing.T) {
	s := newHealCluster(t, "a", "b", "c")
	f := s.codedFile("f", healBytes(200_000))
	version := func() string {
		b, err := s.m.GetVirtual(bg, &root, f, virtual.Version, nil)
		must(t, err)
		return string(b)
	}
	before := version()
	h := s.m.open(f, syscall.O_RDWR)
	s.m.write(h, healBytes(10), 0)
	must(t, h.Fsync(bg))
	h.Release()
	s.code(f)
	if after := version(); after == before {
		t.Errorf("the version is still %q", after)
	}
}
