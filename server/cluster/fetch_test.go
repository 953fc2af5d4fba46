package cluster_test

import (
	"bytes"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// wantDrained moves a file of one copy from OST 0 to OST 1, and checks how much of it has passed through the MDS.
func (s *healCluster) wantDrained(size, relayed int, before func()) {
	s.t.Helper()
	data := healBytes(size)
	f := s.file("f", 1, data)
	before()
	if text := s.drain(0); !strings.Contains(text, "files_done: 1,") {
		s.t.Fatal(text)
	}
	if c := s.copies(f); len(c) != 1 || c[0].OST != 1 {
		s.t.Errorf("the copies are %+v", c)
	}
	h := s.m.open(f, syscall.O_RDONLY) // The move has recalled what the mount had cached.
	defer h.Release()
	if !bytes.Equal(s.m.read(h, size), data) {
		s.t.Error("the file has other bytes")
	}
	s.wantCounter("bytes_copied", size)
	s.wantCounter("bytes_relayed", relayed)
	s.wantCounter("retries", 0)
}

const threeRanges = 8<<20 + 100

func TestOSTsFetchFromEachOther(t *testing.T) {
	newHealCluster(t, "a", "b").wantDrained(threeRanges, 0, func() {})
}

func TestOSTsOfOneProcessFetchFromEachOther(t *testing.T) {
	t.Parallel()
	s := &healCluster{cluster: newCluster(t, clusterOptions{osts: 2})}
	s.remount()
	s.wantDrained(9000, 0, func() {})
}

func TestMDSRelaysWhenToldTo(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	s.wantDrained(threeRanges, threeRanges, func() { s.set("direct", 0) })
}

func TestMDSRelaysForAnUnreachableSource(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	fail := failpoint.New()
	s.unmount()
	s.osses[0].stop()
	s.osses[0].FailPoints = fail
	s.startOST(0)
	s.remount()
	s.wantDrained(threeRanges, threeRanges, func() { must(t, fail.Arm("drop_request", "0", "op:connect")) })
}

// Each OST is the source of one stripe and the target of both others, all in one step.
func TestMoverCopiesAllStripesOfAFile(t *testing.T) {
	s := newHealCluster(t, "a", "b", "c")
	data, l := healBytes(3<<20), layout.Plain(3, 1<<20)
	h := s.m.createBy(l.Append(nil), "f", syscall.O_RDWR)
	defer h.Release()
	s.m.write(h, data, 0)
	must(t, h.Fsync(bg))
	f := h.FID()
	l.Components[0].Mirrors = layout.NewMirrors(3)
	extend := &wirepb.MirrorRequest{Seq: uint64(f.Seq), Oid: f.OID, Verb: wirepb.MirrorRequest_SET, Layout: l.Append(nil)}
	must(t, s.m.mdc.ManageMirrors(bg, &root, extend, &wirepb.MirrorReply{}))
	if _, problem := s.mirror(f, wirepb.MirrorRequest_RESYNC); problem != "" {
		t.Fatal(problem)
	}
	copies := s.copies(f)
	for _, c := range copies {
		got, err := os.ReadFile(s.path(c))
		if err != nil || c.State != layout.InSync || !bytes.Equal(got, data[int(c.Index)<<20:][:1<<20]) {
			t.Errorf("copy %+v has %d bytes, or others than its stripe: %v", c, len(got), err)
		}
	}
	if len(copies) != 9 {
		t.Errorf("%d copies of 3 stripes", len(copies))
	}
	s.wantCounter("bytes_copied", 2*len(data))
	s.wantCounter("bytes_relayed", 0)
}
