package cluster_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// charged is the blocks that the OSTs' tables charge each uid.
func (s *cluster) charged() map[uint32]int64 {
	t := s.t
	t.Helper()
	ctx, cancel := context.WithTimeout(bg, 20*time.Second)
	defer cancel()
	sum := map[uint32]int64{}
	for i, v := range s.config.Targets {
		if v.Kind != mgc.KindOST {
			continue
		}
		im, err := rpc.NewImport(rpc.ImportOptions{
			Transport: rpc.NewTCP(), Addresses: []string{string(v.Addresses[len(v.Addresses)-1])}, FSName: "strake", Target: string(v.Name),
			UUID: [16]byte{0: 7, 1: byte(i)}, Peer: "test", Kind: rpc.KindTool,
		})
		if err != nil {
			t.Fatal(err)
		}
		r := &target.RemoteRecords{Import: im, Specs: ost.Specs()}
		usage := store.Table(slices.IndexFunc(r.Specs, func(s store.Spec) bool { return s.Name == "usage" }))
		if err = im.Connect(ctx); err == nil {
			err = r.Scan(ctx, usage, nil, func(k, v []byte) bool {
				kind, id, blocks, _, err := ost.DecodeUsage(k, v)
				if err != nil {
					t.Error(err)
				}
				if kind == "uid" {
					sum[id] += blocks
				}
				return true
			})
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := im.Close(ctx); err != nil {
			t.Error(err)
		}
	}
	return sum
}

// wide makes a file over so many OSTs for a user.
func (m *mount) wide(name string, stripes, uid uint32) fid.FID {
	m.t.Helper()
	l := layout.Plain(stripes, layout.MinStripeSize)
	var a attr.Attr
	who := mdc.Caller{Cred: attr.Cred{UID: uid, GID: uid}}
	h, err := m.Create(m.t.Context(), &who, fid.Root, name, &mdc.Creation{Mode: attr.TypeFile | 0o666, Open: true, Flags: syscall.O_RDWR,
		Layout: l.Append(nil)}, &a)
	if err != nil {
		m.t.Fatal(err)
	}
	h.Release()
	return a.FID
}

// alter does something to a file's space.
func (m *mount) alter(rnd *rand.Rand, h *client.Handle) {
	m.t.Helper()
	off, n := rnd.Uint64N(1<<20), 1+rnd.Uint64N(100<<10)
	if rnd.IntN(2) == 0 {
		off, n = off&^4095, n&^4095+4096
	}
	var err error
	switch rnd.IntN(8) {
	case 0:
		var a attr.Attr
		err = m.Setattr(m.t.Context(), &root, h.FID(), &client.Setting{Valid: attr.ValidSize, Attr: attr.Attr{Size: off}, Handle: h}, &a)
	case 1:
		err = h.Fallocate(m.t.Context(), &root, lov.PunchHole|lov.KeepSize, off, n)
	case 2:
		err = h.Fallocate(m.t.Context(), &root, lov.KeepSize, off, n)
	case 3:
		err = h.Fallocate(m.t.Context(), &root, 0, off, n)
	case 4:
		err = h.Fsync(m.t.Context())
	default:
		m.write(h, make([]byte, n), off)
	}
	if err != nil {
		m.t.Fatal(err)
	}
}

// TestBlocksAreWhatIsCharged: when files are closed, the blocks in the MDT's records, and those that each client tells, are what the OSTs
// charge the files' owners.
func TestBlocksAreWhatIsCharged(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rnd := rand.New(rand.NewPCG(seed, 0))
	s := newCluster(t, clusterOptions{osts: 4})
	a := s.mount(false)
	b := s.mount(false)
	const files = 12
	var ids [files]fid.FID
	var at attr.Attr
	if err := a.Setattr(t.Context(), &root, fid.Root, &client.Setting{Valid: attr.ValidMode, Attr: attr.Attr{Mode: attr.TypeDir | 0o777}}, &at); err != nil {
		t.Fatal(err)
	}
	for i := range files {
		ids[i] = a.wide(fmt.Sprintf("f%d", i), uint32(i%2*3+1), 1000+uint32(i)) // each of an owner of its own
	}
	for round := range 6 {
		for i, f := range ids {
			who := []*mount{a, b}
			if i%3 != 0 {
				who = who[(i+round)%2:][:1]
			}
			var open []*client.Handle
			for _, m := range who {
				open = append(open, m.open(f, syscall.O_RDWR))
			}
			for range 6 {
				k := rnd.IntN(len(who))
				who[k].alter(rnd, open[k])
			}
			for _, h := range open {
				h.Release()
			}
		}
		for _, m := range []*mount{a, b} {
			if err := m.data.SyncAll(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		charged := s.charged()
		for i, f := range ids {
			want := charged[1000+uint32(i)]
			if got := a.atMDT(f); got.SizeValid && int64(got.Blocks) != want {
				t.Errorf("round %d, file %d: the MDT says %d blocks, %d are charged", round, i, got.Blocks, want)
			}
			for k, m := range []*mount{a, b} {
				if got := m.stat(f); int64(got.Blocks) != want {
					t.Errorf("round %d, file %d: mount %d says %d blocks, %d are charged", round, i, k, got.Blocks, want)
				}
			}
		}
		if t.Failed() {
			return
		}
	}
}

// fill writes n bytes and makes them durable.
func (m *mount) fill(h *client.Handle, n int, off uint64) {
	m.t.Helper()
	m.write(h, make([]byte, n), off)
	if err := h.Fsync(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
}

// finish closes the last handle of a file's last writer, and returns what the MDT makes of that.
func (m *mount) finish(h *client.Handle) attr.Attr {
	m.t.Helper()
	f := h.FID()
	h.Release()
	until(m.t, "size at the MDT", func() bool { return m.atMDT(f).SizeValid })
	if err := m.mdc.DrainReports(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
	return m.atMDT(f)
}

// recount tells the MDT that the OSTs have counted a file's blocks anew.
func (m *mount) recount(f fid.FID, blocks uint64) {
	m.t.Helper()
	if err := m.mdc.Report(m.t.Context(), &mdc.Report{FID: f, Blocks: blocks, BlocksAt: 1}); err != nil {
		m.t.Fatal(err)
	}
}

// TestIdleWriterOutlivesAnOST: a writer that has the blocks from the OSTs, and changes no object, reports them also after these were started again.
func TestIdleWriterOutlivesAnOST(t *testing.T) {
	for _, stripes := range []uint32{1, 2} {
		t.Run(fmt.Sprint(stripes, " stripes"), func(t *testing.T) {
			s := newCluster(t, clusterOptions{osts: 2})
			m := s.mount(false)
			l := layout.Plain(stripes, layout.MinStripeSize)
			h := m.createBy(l.Append(nil), "f", syscall.O_RDWR)
			f := h.FID()
			m.fill(h, 80<<10, 0)
			m.finish(h)
			m.recount(f, 1) // The MDT has no valid size, as of a file that was open when it was started again.
			if err := m.close(t.Context()); err != nil {
				t.Fatal(err)
			}
			m = s.mount(false)
			h = m.open(f, syscall.O_RDWR)
			defer func() { _ = m.close(t.Context()) }() // before the new OSS ends
			s.oss.stop()
			s.oss.start()
			if err := m.data.SyncAll(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got, want := m.finish(h).Blocks, s.charged()[0]; int64(got) != want {
				t.Errorf("the MDT says %d blocks, %d are charged", got, want)
			}
		})
	}
}

// TestRecountReachesAWriter: a writer on another client gives up the blocks that it has from the MDT when OSTs have counted them anew. The
// MDT remembers the recount only until the writer's close, and the writer may have opened the file again by then.
func TestRecountReachesAWriter(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	a := s.mount(false)
	b := s.mount(false)
	h := a.createOnOST("f", syscall.O_RDWR)
	f := h.FID()
	a.fill(h, 80<<10, 0)
	was := a.finish(h)
	var e mdc.Entry
	if err := a.mdc.Open(t.Context(), &root, f, syscall.O_RDWR, &e); err != nil {
		t.Fatal(err)
	}
	old := mdc.Report{FID: f, Valid: attr.ValidSize, Size: was.Size, Blocks: was.Blocks - 8, Handle: e.Handle, Done: true}
	if err := a.mdc.Report(t.Context(), &old); err != nil {
		t.Fatal(err)
	}
	h = b.open(f, syscall.O_RDWR)
	defer h.Release()
	a.recount(f, was.Blocks)
	if got := b.stat(f).Blocks; got != was.Blocks {
		t.Errorf("the writer says %d blocks, want %d", got, was.Blocks)
	}
}

// TestALockKnowsBetterThanAShare: what a lock knows of an object's blocks replaces its guessed share of the file's, also if a later answer
// than the lock's had been heard before the guess.
func TestALockKnowsBetterThanAShare(t *testing.T) {
	s := newCluster(t, clusterOptions{osts: 2})
	a := s.mount(false)
	b := s.mount(false)
	const stripe = layout.MinStripeSize
	l := layout.Plain(2, stripe)
	h := a.createBy(l.Append(nil), "f", syscall.O_RDWR)
	f := h.FID()
	a.fill(h, stripe, 0)
	a.finish(h)
	other := b.createBy(l.Append(nil), "other", syscall.O_RDWR)
	b.fill(other, 2*stripe, 0) // The OSTs' numbers move on.
	b.finish(other)
	reader := a.open(f, syscall.O_RDONLY)
	defer reader.Release()
	if err := reader.Fsync(t.Context()); err != nil {
		t.Fatal(err)
	}
	h = b.open(f, syscall.O_RDWR)
	b.fill(h, 4096, 2*stripe-4096)
	want := b.finish(h).Blocks
	a.stat(f)
	defer b.open(f, syscall.O_RDWR).Release()
	if got := a.stat(f).Blocks; got != want {
		t.Errorf("%d blocks, want %d", got, want)
	}
}
