package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/server"
	"github.com/strakefs/strake/server/config"
)

// healSite is a file system with one node for each OST, and a mount that knows mirrors.
type healSite struct {
	*system
	node    *server.Node
	m       *mount
	servers []server.Options
	stops   []func()
	// senders counts the calls of send, each of which is another client.
	senders byte
}

// newHealSite starts an OST in each of the failure domains. The test runs in parallel, since it mostly waits.
func newHealSite(t *testing.T, domains ...string) *healSite {
	t.Parallel()
	s := &healSite{system: &system{t: t, stats: stats.NewRegistry()}}
	s.mds = server.Options{Log: slog.New(slog.DiscardHandler), Stats: s.stats, Config: config.Config{
		Insecure: config.InsecureLoopback, FSName: "strake", HostMGS: true, Listen: "127.0.0.1:0", MGSTimeout: 20 * time.Second,
		Targets: []config.Target{{Kind: config.MDT, Dir: filepath.Join(t.TempDir(), "mdt0")}},
	}}
	s.node = s.startMDS()
	for _, domain := range domains {
		s.addOST(domain)
	}
	s.remount()
	return s
}

func (s *healSite) addOST(domain string) {
	i := len(s.servers)
	s.stops, s.servers = append(s.stops, nil), append(s.servers, server.Options{Log: s.mds.Log, Config: config.Config{
		Insecure: config.InsecureLoopback, FSName: "strake", MGS: []string{s.mds.Config.Listen}, Listen: "127.0.0.1:0", MGSTimeout: 20 * time.Second,
		FailureDomain: domain, Targets: []config.Target{{Kind: config.OST, Dir: filepath.Join(s.base(), fmt.Sprint("ost", i))}},
	}})
	s.startOST(layout.OSTIndex(i))
}

func (s *healSite) startOST(i layout.OSTIndex) {
	s.servers[i].Stats = stats.NewRegistry()
	_, s.stops[i] = s.start(s.servers[i])
	until(s.t, "the OST at the MDT", func() (up bool) {
		must(s.t, s.stats.Walk(fmt.Sprintf("osp.strake-OST%04x*.state", i), func(e stats.Entry) error { up = e.Text() != "down"; return nil }))
		return up
	})
	var err error
	s.config, err = s.node.View(bg)
	must(s.t, err)
	for _, v := range s.config.Targets {
		if v.Kind == mgc.KindOST && v.Index == uint32(i) {
			s.servers[i].Config.Listen = string(v.Addresses[len(v.Addresses)-1])
		}
	}
	if s.m != nil {
		s.t.Cleanup(s.unmount) // before the OST stops
	}
}

func (s *healSite) stopOST(i layout.OSTIndex) {
	s.stops[i]()
	s.config = &wirepb.Config{Targets: slices.DeleteFunc(slices.Clone(s.config.Targets), func(v *wirepb.Target) bool {
		return v.Kind == mgc.KindOST && v.Index == uint32(i)
	})}
}

func (s *healSite) unmount() {
	ctx, cancel := context.WithTimeout(bg, 20*time.Second)
	defer cancel()
	must(s.t, s.m.close(ctx))
}

// remount replaces the mount by one without a cache.
func (s *healSite) remount() {
	if s.m != nil {
		s.unmount()
	}
	s.m = s.mount(false)
}

func (s *healSite) restartMDT() {
	s.unmount()
	s.stopMDS()
	s.stats = stats.NewRegistry()
	s.mds.Stats = s.stats
	s.node = s.startMDS()
	s.remount()
}

func (s *healSite) set(name string, n int) {
	must(s.t, statsEntry(s.t, s.stats, "lod.*.rebuild_"+name).Set(strconv.Itoa(n)))
}

func (s *healSite) counter(name string) int { return statsValue(s.t, s.stats, "lod.*.rebuild_"+name) }

func (s *healSite) wantCounter(name string, want int) {
	s.t.Helper()
	if got := s.counter(name); got != want {
		s.t.Errorf("%s is %d, want %d", name, got, want)
	}
}

func (s *healSite) await(what string, ok func(redundancy.Status) bool) {
	s.t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if st := s.node.Redundancy(); st.Counted && ok(st) {
			return
		} else if time.Now().After(end) {
			s.t.Fatalf("no %s: %+v", what, st)
		}
	}
}

func (s *healSite) awaitSettled() {
	s.t.Helper()
	s.await("settling", func(st redundancy.Status) bool { return st.UnsettledFiles == 0 })
}

func (s *healSite) awaitDegraded(n uint64) {
	s.t.Helper()
	s.await(fmt.Sprint(n, " degraded files"), func(st redundancy.Status) bool { return st.DegradedFiles == n })
}

func healBytes(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{byte(n)}).Read(b)
	return b
}

// begin makes a file of one stripe whose primary is on OST 0, and leaves it open.
func (s *healSite) begin(name string, copies int, data []byte) *client.Handle {
	l := layout.Plain(1, 1<<20)
	if l.Components[0].StripeOffset = 0; copies > 1 {
		l.Components[0].Mirrors = layout.NewMirrors(copies)
	}
	h := s.m.createBy(l.Append(nil), name, syscall.O_RDWR)
	s.m.write(h, data, 0)
	must(s.t, h.Fsync(bg))
	return h
}

func (s *healSite) file(name string, copies int, data []byte) fid.FID {
	h := s.begin(name, copies, data)
	f := h.FID()
	h.Release()
	until(s.t, "the size at the MDT", func() bool { return s.m.atMDT(f).SizeValid })
	return f
}

func (s *healSite) copies(f fid.FID) []layout.Copy {
	b, err := s.m.GetVirtual(bg, &root, f, virtual.Layout, nil)
	var l layout.Layout
	must(s.t, errors.Join(err, l.Decode(b)))
	return slices.Collect(l.Objects)
}

func (s *healSite) path(c layout.Copy) string {
	return fmt.Sprintf("%s/ost%d/O/0/d%d/%d", s.base(), c.OST, c.Object.ID%32, c.Object.ID)
}

// wantCopies checks the OSTs of a file's copies, and the bytes on their disks.
func (s *healSite) wantCopies(f fid.FID, data []byte, osts ...layout.OSTIndex) {
	s.t.Helper()
	var on []layout.OSTIndex
	for _, c := range s.copies(f) {
		got, err := os.ReadFile(s.path(c))
		if on = append(on, c.OST); err != nil || c.State != layout.InSync || !bytes.Equal(got, data) {
			s.t.Errorf("copy %+v has %d bytes, want %d; equal: %v; %v", c, len(got), len(data), bytes.Equal(got, data), err)
		}
	}
	if !slices.Equal(on, osts) {
		s.t.Errorf("the copies are on OSTs %v, want %v", on, osts)
	}
}

func (s *healSite) damage(c layout.Copy, offset int64) {
	f, err := os.OpenFile(s.path(c), os.O_WRONLY, 0)
	must(s.t, err)
	_, err = f.WriteAt([]byte("bit rot"), offset)
	must(s.t, errors.Join(err, f.Close()))
}

// send sends one request to an OST, from a peer of its own.
func (s *healSite) send(ost layout.OSTIndex, features wire.Features, r *rpc.Request) error {
	s.senders++
	i, err := rpc.NewImport(rpc.ImportOptions{
		Transport: rpc.NewTCP(), Addresses: []string{s.servers[ost].Config.Listen}, FSName: "strake", Target: fmt.Sprintf("strake-OST%04x", ost),
		UUID: [16]byte{24, s.senders}, Peer: "test", Kind: rpc.KindClient, Features: features,
	})
	must(s.t, err)
	return errors.Join(i.Connect(bg), i.Do(bg, r), i.Close(bg))
}

func writeToCopy(c layout.Copy, gen uint32, offset int, data []byte) *rpc.Request {
	return &rpc.Request{Op: wire.OpWrite, Bulk: [][]byte{data},
		Body: &wirepb.WriteRequest{Object: &wirepb.Object{Id: c.Object.ID, LayoutGen: gen}, Offset: uint64(offset)}}
}

// diverge writes one copy alone, as a client does that dies before the next.
func (s *healSite) diverge(c layout.Copy, offset int, data []byte) {
	must(s.t, s.send(c.OST, wire.FeatureMirror, writeToCopy(c, math.MaxUint32, offset, data)))
}

func (s *healSite) listsDamage(ost layout.OSTIndex) bool {
	var page wirepb.DamagedReply
	must(s.t, s.send(ost, 0, &rpc.Request{Op: wire.OpDamaged, Body: &wirepb.DamagedRequest{After: []byte{0}}, Reply: &page})) // without a recheck
	return len(page.Fids) > 0
}

// mirror runs RESYNC or VERIFY to its end.
func (s *healSite) mirror(f fid.FID, verb wirepb.MirrorRequest_Verb, mirrors ...uint32) (found []*wirepb.MirrorDifference, problem string) {
	for request := (&wirepb.MirrorRequest{Seq: uint64(f.Seq), Oid: f.OID, Verb: verb, Mirrors: mirrors}); ; {
		var reply wirepb.MirrorReply
		must(s.t, s.m.mdc.ManageMirrors(bg, &root, request, &reply))
		if found, request.Cursor = append(found, reply.Differences...), reply.Cursor; len(reply.Cursor) == 0 {
			return found, string(reply.Problem)
		}
	}
}

func (s *healSite) drain(ost layout.OSTIndex) string {
	return s.order(fmt.Sprintf("mgs.MGS.drain.strake-OST%04x", ost), "move")
}

// slowBytes is the size of a file that takes 16 s to copy during midway.
const slowBytes = 16<<20 + 5

// midway runs start, and calls fn when the mover has copied the first range of a file.
func (s *healSite) midway(start, fn func()) {
	s.set("threads", 1)
	s.set("rate_mb", 1)
	var started sync.WaitGroup
	defer started.Wait()
	started.Go(start)
	until(s.t, "the first range", func() bool { return s.counter("bytes_copied") > 0 })
	fn()
	s.set("rate_mb", 0)
}
