package cluster_test

import (
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// TestMtimeOfALostWriter: the time of a write that only the OST has heard of is told by a mount that has the file open to write as by any other.
func TestMtimeOfALostWriter(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	var m [3]*mount
	for i := range m {
		m[i] = s.mount(false)
	}
	a, b, lost := m[0], m[1], m[2]
	h := lost.createOnOST("f", syscall.O_RDWR)
	f := h.FID()
	lost.write(h, []byte("data"), 0)
	want := lost.stat(f).Mtime
	if err := lost.data.SyncAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := lost.mdt.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	until(t, "the end of the writer", func() bool { return s.openFiles() == 0 })
	defer a.open(f, syscall.O_RDWR).Release()
	if open, closed := a.stat(f).Mtime, b.stat(f).Mtime; open != want || closed != want {
		t.Errorf("mtime is %v where the file is open and %v elsewhere, want %v", open, closed, want)
	}
}

func (s *cluster) threeMounts() (a, b, c *mount) {
	var m [3]*mount
	for i := range m {
		m[i] = s.mount(false)
	}
	return m[0], m[1], m[2]
}

func (m *mount) touch(f fid.FID) (a attr.Attr) {
	m.t.Helper()
	must(m.t, m.Setattr(m.t.Context(), &root, f, &client.Setting{Valid: attr.ValidAtimeNow | attr.ValidMtimeNow}, &a))
	return a
}

// allTell checks size and times on some mounts.
func allTell(t *testing.T, want attr.Attr, mounts ...*mount) {
	t.Helper()
	for i, m := range mounts {
		if a := m.stat(want.FID); a.Size != want.Size || a.Mtime != want.Mtime || a.Ctime != want.Ctime {
			t.Errorf("mount %d tells size, mtime, ctime %d %v %v, want %d %v %v", i, a.Size, a.Mtime, a.Ctime, want.Size, want.Mtime, want.Ctime)
		}
	}
}

// TestMtimeOfALaterWriter: a mount's own write does not hide a later one that the MDT has been told of.
func TestMtimeOfALaterWriter(t *testing.T) {
	a, b, c := newCluster(t, clusterOptions{}).threeMounts()
	ha := a.createOnOST("f", syscall.O_RDWR)
	defer ha.Release()
	hb := b.open(ha.FID(), syscall.O_RDWR)
	defer hb.Release()
	a.write(ha, []byte("a"), 0)
	b.write(hb, []byte("b"), 1)
	must(t, hb.Fsync(t.Context()))
	allTell(t, c.stat(ha.FID()), a, b)
}

// TestMtimeOfAWriteAfterATouch: the close keeps the time of a write that came after another mount's touch.
func TestMtimeOfAWriteAfterATouch(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	a, b, c := s.threeMounts()
	h := a.createOnOST("f", syscall.O_RDWR)
	b.touch(h.FID())
	a.write(h, []byte("a"), 0)
	want := c.stat(h.FID())
	h.Release()
	until(t, "the report", func() bool { return c.atMDT(want.FID).SizeValid })
	allTell(t, want, a, b, c)
}

// TestMtimeOfAWriteAroundATouch: a write that began before a touch and ended after it does not move mtime back.
func TestMtimeOfAWriteAroundATouch(t *testing.T) {
	a, b, _ := newCluster(t, clusterOptions{}).threeMounts()
	h := a.createOnOST("f", syscall.O_RDWR)
	defer h.Release()
	began := now()
	want := a.touch(h.FID())
	must(t, a.mdc.Report(t.Context(), &mdc.Report{FID: want.FID, SetattrGen: want.SetattrGen, Valid: attr.ValidMtime, Mtime: began}))
	allTell(t, want, a, b)
}

// TestMtimeAfterIdleWriters: the time of a lost writer's write stays when others settle the size without writing.
func TestMtimeAfterIdleWriters(t *testing.T) {
	for name, count := range map[string]int{"one": 1, "two": 2} {
		t.Run(name, func(t *testing.T) {
			s := newCluster(t, clusterOptions{})
			a, b, lost := s.threeMounts()
			h := lost.createOnOST("f", syscall.O_RDWR)
			lost.write(h, []byte("data"), 0)
			want := lost.stat(h.FID())
			must(t, lost.data.SyncAll(t.Context()))
			must(t, lost.mdt.Close(t.Context()))
			until(t, "the end of the writer", func() bool { return s.openFiles() == 0 })
			var idle []*client.Handle
			for _, m := range []*mount{a, b}[:count] {
				idle = append(idle, m.open(want.FID, syscall.O_RDWR))
			}
			for _, h := range idle {
				h.Release()
			}
			until(t, "the reports", func() bool { return b.atMDT(want.FID).SizeValid })
			allTell(t, want, a, b)
		})
	}
}

// TestMtimeOfLostBytes: what a writer has answered to a glimpse and never sent goes with it, though another client waits for a lock.
func TestMtimeOfLostBytes(t *testing.T) {
	d := newData(t, overPipe, 1, osc.Options{})
	tr := d.oss.tr
	var o *osc.OSC
	var deaf, called atomic.Bool
	imp, err := rpc.NewImport(rpc.ImportOptions{
		Transport: tr, Addresses: []string{d.oss.addr}, FSName: "strake", Target: "strake-OST0000", UUID: [16]byte{4}, Peer: "lost",
		Kind: rpc.KindClient, Bulk: true, OnConnect: func(r *wirepb.ConnectReply) { o.Connected(r) },
		Callback: func(e *env.Env, c *rpc.Call) error {
			if deaf.Load() {
				called.Store(true)
				return nil
			}
			return o.Callback(e, c)
		},
	})
	must(t, err)
	o = osc.New(osc.Options{Import: imp, Cache: osc.NewCache(32 << 20), MaxAge: time.Hour, Locks: &osc.LockOptions{Seed: 2}})
	t.Cleanup(func() { _ = o.Close(t.Context()) }) // It has no OST any more.
	must(t, imp.Connect(bg))
	lost := &data{set: lov.NewSet(), oss: d.oss}
	lost.set.Add(o)
	w, r := lost.open(t, 1, 1, layout.MinStripeSize), d.newClient(t, tr, 1, osc.Options{}).open(t, 1, 1, layout.MinStripeSize)
	defer w.Discard()
	write(t, w, []byte("kept"), 0, false)
	must(t, w.Sync(bg))
	want, err := r.Glimpse(bg)
	must(t, err)
	write(t, w, []byte("lost"), 4, false)
	if s, err := r.Glimpse(bg); err != nil || s.Size != 8 {
		t.Fatalf("size %d with the writer: %v", s.Size, err)
	}
	deaf.Store(true)
	read := make(chan error, 1)
	go func() {
		_, err := r.ReadAt(bg, make([]byte, 4), 0)
		read <- err
	}()
	until(t, "the blocking AST", called.Load)
	must(t, imp.Close(bg))
	must(t, <-read)
	if s, err := r.Glimpse(bg); err != nil || s.Size != want.Size || s.Mtime != want.Mtime {
		t.Errorf("size %d, mtime %v, want %d, %v: %v", s.Size, s.Mtime, want.Size, want.Mtime, err)
	}
}
