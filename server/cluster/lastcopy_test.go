package cluster_test

import (
	"bytes"
	"errors"
	"math"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/redundancy"
)

func (s *healCluster) layout(f fid.FID) (l layout.Layout) {
	b, err := s.m.GetVirtual(bg, &root, f, virtual.Layout, nil)
	must(s.t, errors.Join(err, l.Decode(b)))
	return l
}

// removeMirror deletes a mirror, or splits it into a file that is not zero.
func (s *healCluster) removeMirror(f fid.FID, id uint16, into fid.FID) error {
	l := s.layout(f)
	rest := l.Template()
	c := &rest.Components[0]
	c.Mirrors = slices.DeleteFunc(c.Mirrors, func(m layout.Mirror) bool { return m.ID == id })
	request := &wirepb.MirrorRequest{Seq: uint64(f.Seq), Oid: f.OID, Verb: wirepb.MirrorRequest_SET, Layout: rest.Append(nil)}
	if !into.IsZero() {
		request.Verb = wirepb.MirrorRequest_SPLIT
		request.OtherSeq, request.OtherOid = uint64(into.Seq), into.OID
	}
	return s.m.mdc.ManageMirrors(bg, &root, request, &wirepb.MirrorReply{})
}

// wantData reads a file with one call.
func (s *healCluster) wantData(f fid.FID, data []byte) {
	s.t.Helper()
	h := s.m.open(f, syscall.O_RDONLY)
	defer h.Release()
	if got := s.m.read(h, len(data)+1); !bytes.Equal(got, data) {
		s.t.Errorf("%v has %d bytes that are not the %d expected", f, len(got), len(data))
	}
}

// shorten truncates one copy alone, and leaves its checksums right.
func (s *healCluster) shorten(c layout.Copy, size uint64) {
	object := &wirepb.Object{Id: c.Object.ID, LayoutGen: math.MaxUint32}
	request := &rpc.Request{Op: wire.OpPunch, Body: &wirepb.PunchRequest{Object: object, Start: size, End: extent.EOF}}
	must(s.t, s.send(c.OST, wire.FeatureMirror, request))
}

func TestLastGoodCopyIsKept(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(20000)
	cases := []struct {
		name  string
		spoil func(layout.Copy)
	}{
		{"missing", func(c layout.Copy) { must(t, os.Remove(s.path(c))) }},
		{"cut on the host", func(c layout.Copy) { must(t, os.Truncate(s.path(c), 5000)) }},
		{"short", func(c layout.Copy) { s.shorten(c, 8192) }},
		{"damaged", func(c layout.Copy) { s.damage(c, 17000) }},
		{"different", func(c layout.Copy) { s.diverge(c, 0, []byte("other")) }},
		{"down", func(c layout.Copy) { s.stopOST(c.OST) }},
	}
	empty := s.m.createOnOST("empty", syscall.O_RDWR)
	defer empty.Release()
	files := map[string]fid.FID{}
	for _, c := range cases {
		for _, verb := range []string{"delete", "split"} {
			files[verb+c.name] = s.file(verb+c.name, 2, data)
		}
	}
	s.awaitSettled()
	for _, c := range cases {
		for verb, into := range map[string]fid.FID{"delete": {}, "split": empty.FID()} {
			f := files[verb+c.name]
			good, bad := s.copies(f)[0], s.copies(f)[1]
			c.spoil(bad)
			if err := s.removeMirror(f, good.Mirror, into); err == nil || !strings.Contains(err.Error(), "last good copy") {
				t.Errorf("%s beside a copy that is %s: %v", verb, c.name, err)
			}
		}
	}
	s.await("the loss of the OST", func(st redundancy.Status) bool { return len(st.Away) == 1 })
	f := files["deletedown"]
	must(t, s.removeMirror(f, s.copies(f)[1].Mirror, fid.FID{}))
	s.wantCopies(f, data, 0)
}

func TestRepairOfCopiesThatDiffer(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(20000)
	short, other := s.file("short", 2, data), s.file("other", 2, data)
	s.awaitSettled()
	s.shorten(s.copies(short)[0], 8192)
	if _, problem := s.mirror(short, wirepb.MirrorRequest_REPAIR); problem != "" {
		t.Error(problem)
	}
	wrong := s.copies(other)[0]
	s.diverge(wrong, 5000, []byte("other"))
	if _, problem := s.mirror(other, wirepb.MirrorRequest_REPAIR); !strings.Contains(problem, "--only") {
		t.Errorf("without a hint which copy is right: %q", problem)
	}
	if _, problem := s.mirror(other, wirepb.MirrorRequest_REPAIR, uint32(wrong.Mirror)); problem != "" {
		t.Error(problem)
	}
	s.awaitDegraded(0)
	s.wantCopies(short, data, 0, 1)
	s.wantCopies(other, data, 0, 1)
}

func TestCheckDistrustsShortPrimary(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(20000)
	f := s.file("f", 2, data)
	s.awaitSettled()
	s.shorten(s.copies(f)[0], 8192)
	if found := s.findings(t, true); kindsOf(found) != "bad-copy" {
		t.Fatalf("%+v", found)
	}
	s.await("the resync", func(st redundancy.Status) bool { return st.FilesDone == 1 })
	s.wantCopies(f, data, 0, 1)
}

func TestDamageInEveryCopy(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(200_000)
	apart, same, gone := s.file("apart", 2, data), s.file("same", 2, data), s.file("gone", 2, data)
	s.awaitSettled()
	s.remount()
	for block := range 40 {
		s.damage(s.copies(apart)[block%2], int64(block)*4096)
	}
	s.wantData(apart, data)
	for i := range 2 {
		s.damage(s.copies(same)[i], 5000)
		must(t, os.Remove(s.path(s.copies(gone)[i])))
	}
	s.mirror(same, wirepb.MirrorRequest_VERIFY)
	s.mirror(gone, wirepb.MirrorRequest_RESYNC)
	s.await("the names of the lost files", func(st redundancy.Status) bool {
		return slices.Equal(st.Unrepairable, []string{"/gone " + gone.String(), "/same " + same.String()}) && s.counter("blocks_repaired") == 40
	})
	s.wantCopies(apart, data, 0, 1)
	h := s.m.open(same, syscall.O_RDWR)
	s.m.write(h, data, 0)
	must(t, h.Fsync(bg))
	h.Release()
	s.await("the end of the overwritten damage", func(st redundancy.Status) bool { return st.UnrepairableFiles == 1 })
}

func TestMoverContinuesAfterRestart(t *testing.T) {
	for name, job := range map[string]struct{ param, order string }{
		"drain":     {"mgs.MGS.drain.strake-OST0000", "move"},
		"rebalance": {"mgs.MGS.rebalance", "start"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newHealCluster(t, "a")
			data := healBytes(slowBytes)
			f := s.file("f", 1, data)
			s.file("g", 1, data)
			s.addOST("a")
			s.midway(func() { must(t, statsEntry(t, s.stats, job.param).Set(job.order)) }, s.restartMDT)
			until(t, "the end of the job", func() bool { return strings.Contains(statsEntry(t, s.stats, job.param).Text(), "state: complete") })
			s.wantCopies(f, data, 1)
			s.restartMDT()
			if text := statsEntry(t, s.stats, job.param).Text(); text != "" {
				t.Errorf("a finished job runs again: %s", text)
			}
		})
	}
}

func TestRebuildDelayAndHalfDrainSurviveRestart(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	s.file("f", 2, healBytes(9000))
	s.drain(1) // There is no room elsewhere.
	s.unmount()
	s.stopOST(0)
	s.await("some downtime", func(st redundancy.Status) bool { return len(st.Away) == 1 && st.Away[0].RebuildInSeconds <= 595 })
	restarted := time.Now()
	s.restartMDT()
	s.await("the earlier downtime", func(st redundancy.Status) bool {
		return len(st.Away) == 1 && st.Away[0].RebuildInSeconds < 600-int64(time.Since(restarted).Seconds())
	})
	s.await("the half-drained OST", func(st redundancy.Status) bool { return slices.Equal(st.HalfDrained, []string{"strake-OST0001"}) })
}
