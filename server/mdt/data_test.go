package mdt

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
	bolt "go.etcd.io/bbolt"
)

const smallEnd = 64 << 10

// onMDT is the template of lfs setstripe -E end -L mdt -E -1.
func onMDT(end uint64) []byte {
	l := layout.Layout{Components: []layout.Component{
		{Extent: extent.Extent{End: end}, Pattern: layout.OnMDT, StripeOffset: layout.OffsetAny},
		{Extent: extent.Extent{Start: end, End: extent.EOF}, Pattern: layout.RAID0, StripeOffset: layout.OffsetAny},
	}}
	return l.Append(nil)
}

func got[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// small makes a file with a component on the MDT, open for write.
func (cl *client) small(name string, end uint64) (f fid.FID, handle uint64) {
	cl.t.Helper()
	r := got(cl.make(root, fid.Root, name, reg|0o644, withLayout(onMDT(end)), withOpen(posix.ORdwr)))(cl.t)
	return fidOf(r.Attr), r.Handle
}

func bytesAt(offset uint64, size int, b byte) *wirepb.DataExtent {
	return &wirepb.DataExtent{Offset: offset, Bytes: bytes.Repeat([]byte{b}, size)}
}

// dataOf is a report of data alone.
func dataOf(f fid.FID, x ...*wirepb.DataExtent) *wirepb.SizeReport {
	return &wirepb.SizeReport{Seq: uint64(f.Seq), Oid: f.OID, Data: x}
}

// lastOf is a report with data that closes the file.
func lastOf(f fid.FID, handle uint64, x ...*wirepb.DataExtent) *wirepb.SizeReport {
	r := dataOf(f, x...)
	r.Handle, r.Done = handle, true
	return r
}

func (cl *client) bring(reports ...*wirepb.SizeReport) ([]*wirepb.Data, error) {
	r := &wirepb.ReportReply{}
	err := cl.do(wire.OpReportSizes, &wirepb.ReportSizesRequest{Reports: reports}, r)
	return r.Data, err
}

func (cl *client) readData(w who, f fid.FID, offset uint64, length uint32) ([]byte, error) {
	q := rpc.Request{Op: wire.OpReadData, Reply: &wirepb.ReadDataReply{}, Into: make([]byte, min(length, mib)),
		Body: &wirepb.ReadDataRequest{Caller: w.pb(), Seq: uint64(f.Seq), Oid: f.OID, Offset: offset, Length: length}}
	err := cl.send(&q)
	return q.Into[:q.N], err
}

func (cl *client) wantData(f fid.FID, want []byte) {
	cl.t.Helper()
	if b := got(cl.readData(root, f, 0, mib))(cl.t); !bytes.Equal(b, want) {
		cl.t.Fatalf("%v has %d bytes, %.20q; want %d, %.20q", f, len(b), b, len(want), want)
	}
}

// openData opens a file and asks for DOM and bytes.
func (cl *client) openData(w who, f fid.FID, flags, room uint32) (*wirepb.EntryReply, []byte) {
	cl.t.Helper()
	r := &wirepb.EntryReply{}
	q := rpc.Request{Op: wire.OpOpen, Reply: r, Into: make([]byte, room), Body: &wirepb.OpenRequest{Caller: w.pb(), Seq: uint64(f.Seq), Oid: f.OID,
		Flags: flags, DataRoom: room, Want: &wirepb.LockWant{Mode: uint32(ldlm.PR), TryBits: uint32(ldlm.DOM)}}}
	if err := cl.send(&q); err != nil {
		cl.t.Fatal(err)
	}
	cl.h.take(r.Locks)
	return r, q.Into[:q.N]
}

func (c *cluster) pieces() (n int) {
	if err := c.kv.Scan(env.New(), c.h.tables.Data, nil, nil, func(_, _ []byte) bool { n++; return true }); err != nil {
		c.t.Fatal(err)
	}
	return n
}

func (c *cluster) account(uid uint32) *quota.Account {
	return c.h.usage.Account(quota.ID{Kind: quota.User, Num: uid})
}

func (c *cluster) entry(path string) (found *stats.Entry) {
	got(0, c.stats.Walk(path, func(e stats.Entry) error { found = &e; return nil }))(c.t)
	return found
}

// randomExtent is a change within end, often at the borders of blocks and pieces.
func randomExtent(rnd *rand.Rand, end int) *wirepb.DataExtent {
	point := func() int {
		at := rnd.IntN(end + wire.DataBlock)
		return min(end, max(0, []int{at, at &^ (wire.DataBlock - 1), record.PieceStart(record.PieceAt(at)) + rnd.IntN(3) - 1, rnd.IntN(200)}[rnd.IntN(4)]))
	}
	a, b := point(), point()
	x, length := &wirepb.DataExtent{Offset: uint64(min(a, b))}, max(a, b)-min(a, b)
	switch rnd.IntN(6) {
	case 0:
		x.Offset, x.Cut = uint64(a), true
	case 1:
		x.Zeros = uint64(length)
	default:
		x.Bytes = make([]byte, min(length, 48<<10))
		for i := range x.Bytes {
			x.Bytes[i] = byte(rnd.IntN(4))
		}
	}
	return x
}

// dataModel is a component on the MDT as the contract has it.
type dataModel struct {
	bytes   []byte
	present [mib / wire.DataBlock / 8]byte
}

func (m *dataModel) apply(x *wirepb.DataExtent) {
	from, to := int(x.Offset), int(x.Offset+x.Zeros)+len(x.Bytes)
	if x.Cut || len(x.Bytes) > 0 && to > len(m.bytes) {
		m.bytes = append(m.bytes, make([]byte, max(0, to-len(m.bytes)))...)[:to]
	}
	part := m.bytes[min(from, len(m.bytes)):min(to, len(m.bytes))]
	clear(part)
	copy(part, x.Bytes)
	for i := range 8 * len(m.present) {
		switch start, end := i*wire.DataBlock, min((i+1)*wire.DataBlock, len(m.bytes)); {
		case start >= end, x.Zeros > 0 && from <= start && end <= to:
			m.present[i/8] &^= 1 << (i % 8)
		case len(x.Bytes) > 0 && from < end && start < to:
			m.present[i/8] |= 1 << (i % 8)
		}
	}
}

// TestDataFollowsAModel: random writes, holes and cuts; now and then a commit, and a crash, which leaves exactly what was committed.
func TestDataFollowsAModel(t *testing.T) {
	steps := 400
	if testing.Short() {
		steps = 80
	}
	for _, end := range []int{smallEnd, mib} {
		seed := uint64(time.Now().UnixNano())
		t.Run(fmt.Sprintf("%d bytes, seed %d", end, seed), func(t *testing.T) {
			c, rnd := newCluster(t, seldom), rand.New(rand.NewPCG(seed, 1))
			cl := c.client()
			f, _ := cl.small("f", uint64(end))
			var m, durable dataModel
			version := uint64(0)
			for i := range steps {
				switch i % 50 {
				case 0, 40:
					got(0, c.dev.Commit())(t)
					durable = dataModel{bytes.Clone(m.bytes), m.present}
				case 45:
					c.restart(true)
					checkDevice(t, c.dev)
					cl, m = c.client(), durable
					got(cl.open(root, f, posix.ORdwr))(t)
				}
				r := dataOf(f)
				for range 1 + rnd.IntN(4) {
					r.Data = append(r.Data, randomExtent(rnd, end))
					m.apply(r.Data[len(r.Data)-1])
				}
				d := got(cl.bring(r))(t)[0]
				if d.Size != uint64(len(m.bytes)) || !bytes.Equal(d.Present, trimZeros(m.present[:])) || d.Version <= version || d.Gather != uint64(end) {
					t.Fatalf("step %d: %v; want size %d, blocks %x, a version above %d", i, d, len(m.bytes), m.present, version)
				}
				version = d.Version
				cl.wantData(f, m.bytes)
				at, length := rnd.IntN(end), rnd.IntN(9000)
				if b := got(cl.readData(root, f, uint64(at), uint32(length)))(t); !bytes.Equal(b, m.bytes[min(at, len(m.bytes)):min(at+length, len(m.bytes))]) {
					t.Fatalf("step %d: %d bytes at %d differ", i, length, at)
				}
			}
		})
	}
}

// TestLifeOfASmallFile: from a create without objects, over one report and an open that brings the bytes, to the last close after the unlink.
func TestLifeOfASmallFile(t *testing.T) {
	c := newCluster(t)
	a, b := c.client(), c.holding(func(h *holder) { h.bits = 0 })
	f, handle := a.small("f", smallEnd)
	x := bytesAt(0, 5000, 'a')
	last := lastOf(f, handle, x)
	last.DataMtime = 77
	got(a.bring(last))(t)
	got(a.setattr(root, f, attr.ValidUID|attr.ValidMode, &wirepb.Attr{Uid: 7, Mode: 0o622}, 0))(t)
	if was, is := c.account(0).Bytes.Load(), c.account(7).Bytes.Load(); was != 0 || is != 8192 {
		t.Errorf("the old owner is charged %d bytes, the new one %d", was, is)
	}
	r, bulk := b.openData(root, f, 0, 5000)
	var l layout.Layout
	if l.Decode(r.Layout) != nil || l.HasObjects() || !r.Attr.SizeValid || r.Attr.Size != 5000 || r.Attr.Blocks != 16 || r.Data.Mtime != 77 || !bytes.Equal(bulk, x.Bytes) {
		t.Errorf("open: %v with %d bytes", r, len(bulk))
	}
	tight, bulk := b.openData(root, f, 0, 4999)
	blind, secret := b.openData(who{uid: 8, gid: 8}, f, posix.OWronly, smallEnd)
	if len(bulk)+len(secret) != 0 {
		t.Errorf("%d bytes without room for all, %d for who may not read", len(bulk), len(secret))
	}
	got(a.unlink(root, fid.Root, "f", false))(t)
	got(b.bring(lastOf(f, r.Handle)))(t)
	got(b.bring(lastOf(f, tight.Handle)))(t)
	b.wantData(f, x.Bytes)
	got(b.bring(lastOf(f, blind.Handle, bytesAt(20000, 100, 'b'))))(t)
	if d := got(b.bring(dataOf(f, x)))(t); len(d) != 1 || d[0].Size != 0 || c.pieces() != 0 || c.account(7).Bytes.Load() != 0 {
		t.Errorf("of a file that is gone: %v, %d records, %d bytes charged", d, c.pieces(), c.account(7).Bytes.Load())
	}
	checkDevice(t, c.dev)
}

// TestRefusedData: a request that is refused has neither written nor closed anything.
func TestRefusedData(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	good, handle := cl.small("good", mib)
	f, _ := cl.small("f", smallEnd)
	foreign, _ := c.client().small("foreign", smallEnd)
	plain := cl.must(fid.Root, "plain", reg|0o644, withLayout(threeParts()), withOpen(posix.ORdwr))
	many := dataOf(f)
	for range wire.DataExtentsMax {
		many.Data = append(many.Data, bytesAt(0, 1, 1))
	}
	for name, k := range map[string]struct {
		r    *wirepb.SizeReport
		kind status.Kind
	}{
		"across the end":  {dataOf(f, bytesAt(smallEnd-1, 2, 1)), status.Invalid},
		"offset wraps":    {dataOf(f, bytesAt(math.MaxUint64, 2, 1)), status.Invalid},
		"zeros wrap":      {dataOf(f, &wirepb.DataExtent{Offset: 2, Zeros: math.MaxUint64}), status.Invalid},
		"cut behind":      {dataOf(f, &wirepb.DataExtent{Offset: smallEnd + 1, Cut: true}), status.Invalid},
		"bytes and zeros": {dataOf(f, &wirepb.DataExtent{Bytes: []byte{1}, Zeros: 1}), status.Invalid},
		"no component":    {dataOf(plain, &wirepb.DataExtent{Cut: true}), status.Invalid},
		"no writer":       {dataOf(foreign, bytesAt(0, 1, 1)), status.BadHandle},
		"a folder":        {dataOf(fid.Root, bytesAt(0, 1, 1)), status.BadHandle},
		"twice":           {dataOf(good, bytesAt(0, 1, 1)), status.Protocol},
		"too much":        {dataOf(f, bytesAt(0, wire.DataMax, 1)), status.TooBig},
		"too many":        {many, status.TooBig},
	} {
		_, err := cl.bring(lastOf(good, handle, bytesAt(0, 5000, 1)), k.r)
		wantKind(t, name, err, k.kind)
		if c.pieces() != 0 || c.h.opens.count(good) != 1 || c.account(0).Bytes.Load() != 0 {
			t.Fatalf("%s has changed something", name)
		}
	}
	got(cl.bring(dataOf(f, bytesAt(0, 10, 1))))(t)
	got(cl.setattr(root, f, attr.ValidMode, &wirepb.Attr{Mode: 0o600}, 0))(t)
	_, err := cl.readData(who{uid: 1, gid: 1}, f, 0, 1)
	wantKind(t, "a read without permission", err, status.Access)
	_, err = cl.readData(root, f, 0, math.MaxUint32)
	wantKind(t, "a read of 4 GiB", err, status.Invalid)
	if b := got(cl.readData(root, f, math.MaxUint64, 10))(t); len(b) != 0 {
		t.Errorf("%d bytes at the last offset", len(b))
	}
	old := c.client(func(o *rpc.ImportOptions) { o.Features = 0 })
	_, err = old.open(root, f, 0)
	wantKind(t, "an open by an old client", err, status.NotSupport)
	_, err = old.setattr(root, f, attr.ValidSize, &wirepb.Attr{}, 0)
	wantKind(t, "its truncate", err, status.NotSupport)
	_, err = old.make(root, fid.Root, "old", reg|0o644, withLayout(onMDT(smallEnd)))
	wantKind(t, "its create", err, status.NotSupport)
}

// TestDataLocks: DOM goes with an open where it is free, in the open's mode, is waited for by ENQUEUE, and is called back when the file has ended.
func TestDataLocks(t *testing.T) {
	c := newCluster(t)
	a, b := c.holding(func(h *holder) { h.bits = allBits | ldlm.DOM }), c.holding(func(h *holder) { h.bits, h.never = 0, true })
	made := got(a.make(root, fid.Root, "f", reg|0o644, withLayout(onMDT(smallEnd)), withOpen(posix.ORdwr)))(t)
	f := fidOf(made.Attr)
	if l := made.Locks; len(l) != 2 || l[0].Bits != uint32(allBits) || l[1].Bits != uint32(ldlm.DOM) || l[1].Mode != uint32(ldlm.PW) {
		t.Fatalf("locks of the create: %v", l)
	}
	first, _ := b.openData(root, f, 0, 0)
	if len(first.Locks) != 0 || a.h.holds(f)&ldlm.DOM == 0 {
		t.Fatalf("beside a PW an open gets %v", first.Locks)
	}
	enqueue := func(f fid.FID, m ldlm.Mode, bits ldlm.Bits) error {
		id := ldlm.InodeRes(f)
		return b.do(wire.OpEnqueue, &wirepb.EnqueueRequest{Own: 1, ResSeq: id.Seq, ResOid: id.OID, ResType: uint32(id.Type), Mode: uint32(m), Bits: uint32(bits)}, &wirepb.EnqueueReply{})
	}
	wantKind(t, "of a folder", enqueue(fid.Root, ldlm.PR, ldlm.DOM), status.Invalid)
	wantKind(t, "with other bits", enqueue(f, ldlm.PW, ldlm.DOM|ldlm.Layout), status.Invalid)
	if err := enqueue(f, ldlm.PR, ldlm.DOM); err != nil || a.h.holds(f) != allBits {
		t.Fatalf("enqueue: %v, and the writer keeps %v", err, a.h.holds(f))
	}
	second, _ := b.openData(root, f, 0, 0)
	if len(second.Locks) != 1 || second.Locks[0].Mode != uint32(ldlm.PR) {
		t.Fatalf("beside a PR an open gets %v", second.Locks)
	}
	got(b.bring(lastOf(f, first.Handle)))(t)
	got(b.bring(lastOf(f, second.Handle)))(t)
	got(a.bring(lastOf(f, made.Handle)))(t)
	called := b.h.next()
	inTime(t, 10*time.Second, func() {
		if _, err := a.unlink(root, fid.Root, "f", false); err != nil {
			t.Error(err)
		}
		<-called
	})
}

// TestDataWaitsForNoClient: an operation waits for a client's lock, and that client may be waiting for the bytes.
func TestDataWaitsForNoClient(t *testing.T) {
	c := newCluster(t)
	writer, slow, other := c.client(), c.holding(func(h *holder) { h.never = true }), c.client()
	f, handle := writer.small("f", smallEnd)
	g := writer.must(fid.Root, "g", reg|0o644)
	got(slow.getattr(f))(t)
	got(slow.getattr(g))(t)
	called, done := slow.h.next(), make(chan error)
	go func() { _, err := other.unlink(root, fid.Root, "f", false); done <- err }()
	<-called
	inTime(t, 10*time.Second, func() {
		_, err := writer.bring(dataOf(f, bytesAt(0, 3, 'a')))
		wantKind(t, "data alone", err, status.OK)
		_, err = writer.bring(lastOf(f, handle, bytesAt(0, 3, 'b')), lastOf(g, 0))
		wantKind(t, "data with a report that needs a client's lock", err, status.Busy)
	})
	writer.wantData(f, []byte("aaa"))
	slow.h.giveBack(slow.h.lockOf(f, ldlm.Layout))
	got(0, <-done)(t)
}

// TestSwapOfData: what a client sends when DOM is called back is exchanged too, versions grow, and later bytes wait until the exchange is on disk.
func TestSwapOfData(t *testing.T) {
	c := newCluster(t, seldom)
	a, b := c.holding(func(h *holder) { h.bits, h.never = 0, true }), c.client()
	g, _ := b.small("g", mib)
	long, short := bytesAt(0, 100<<10, 'g'), bytesAt(0, 5000, 'f')
	before := got(b.bring(dataOf(g, long)))(t)[0].Version
	f := a.must(fid.Root, "f", reg|0o644, withLayout(onMDT(smallEnd)))
	a.openData(root, f, posix.ORdwr, 0)
	called, done := a.h.next(), make(chan error)
	go func() { _, err := a.swap(root, f, g); done <- err }()
	<-called
	got(a.bring(dataOf(f, short)))(t)
	a.h.giveBack(a.h.lockOf(f, ldlm.DOM))
	got(0, <-done)(t)
	a.wantData(f, long.Bytes)
	a.wantData(g, short.Bytes)
	swapped := c.dev.Last()
	now := got(b.bring(dataOf(g, short)))(t)[0].Version
	if c.dev.Committed() < swapped {
		t.Error("bytes were taken that rest on another client's exchange, which is not on disk")
	}
	plain := a.must(fid.Root, "plain", reg|0o644, withLayout(threeParts()))
	_, err := a.swap(root, g, plain, func(m *wirepb.SwapLayoutsRequest) { m.Check, m.Version = true, before })
	wantKind(t, "an old version", err, status.Again)
	if r := got(a.swap(root, g, plain, func(m *wirepb.SwapLayoutsRequest) { m.Check, m.Version = true, now }))(t); r.Data != nil || r.Attr.Blocks != 0 {
		t.Errorf("without the component: %v", r)
	}
	a.wantData(g, nil)
	a.wantData(plain, short.Bytes)
	if r := got(a.swap(root, g, f))(t); r.Data.Version <= now {
		t.Errorf("version %d after %d", r.Data.Version, now)
	}
	checkDevice(t, c.dev)
}

// TestReplayOfDataWithoutAClient: what one client has written comes back though another one, which wrote before it, does not.
func TestReplayOfDataWithoutAClient(t *testing.T) {
	c := newCluster(t, windowed, func(c *cluster) { c.window, c.shares = 300*time.Millisecond, true })
	a, b := c.keeper(), c.keeper()
	f, handle := a.small("f", smallEnd)
	r := got(b.open(root, f, posix.ORdwr))(t)
	got(b.bring(lastOf(f, r.Handle, bytesAt(0, 9000, 'b'))))(t)
	got(a.bring(dataOf(f, bytesAt(1, 3, 'a'))))(t)
	got(a.bring(lastOf(f, handle, bytesAt(2, 1, 'c'))))(t)
	c.restart(true)
	recoverAll(t, a)
	cl := c.client()
	cl.wantData(f, []byte("\x00aca"))
	if r := got(cl.getattr(f))(t); r.Attr.Size != 4 || r.Attr.Blocks != 8 {
		t.Errorf("after the replay: %v", r.Attr)
	}
	checkDevice(t, c.dev)
}

// changeData makes or finds a file, and writes to it if it has a component on the MDT.
func changeData(cl *client, rnd *rand.Rand, p fid.FID, name string) {
	r, err := cl.make(root, p, name, reg|0o644, withLayout(onMDT(smallEnd)), withOpen(posix.ORdwr))
	if err != nil {
		return
	}
	f := fidOf(r.Attr)
	_, _ = cl.bring(dataOf(f, randomExtent(rnd, smallEnd), randomExtent(rnd, smallEnd)))
	if rnd.IntN(4) == 0 {
		_, _ = cl.intent(root, f, 0, mib)
	}
	if _, err := cl.bring(lastOf(f, r.Handle, randomExtent(rnd, smallEnd))); err != nil {
		_, _ = cl.bring(lastOf(f, r.Handle))
	}
}

// TestWhatNewFilesKeepOnTheMDT: dom_stripesize, dom_threshold_free_mb, a full device, and a client that knows nothing of it.
func TestWhatNewFilesKeepOnTheMDT(t *testing.T) {
	c := newCluster(t, func(c *cluster) { c.stats = stats.NewRegistry() })
	cl, old := c.client(), c.client(func(o *rpc.ImportOptions) { o.Features = 0 })
	p := cl.must(fid.Root, "p", dir|0o755, withLayout(onMDT(mib)))
	f, _ := cl.small("f", smallEnd)
	set := func(name, value string) error { return c.entry("lod." + testMDT + "-mdtlov." + name).Set(value) }
	for i, k := range []struct {
		cl              *client
		size, threshold string
		want            uint64
	}{{cl, "1M", "0", mib}, {old, "1M", "0", 0}, {cl, "128k", "0", 128 << 10}, {cl, "0", "0", 0}, {cl, "65536", "1000000000", 0}} {
		got(0, set("dom_stripesize", k.size))(t)
		got(0, set("dom_threshold_free_mb", k.threshold))(t)
		var l layout.Layout
		if err := l.Decode(got(k.cl.make(root, p, fmt.Sprint(i), reg|0o644))(t).Layout); err != nil || l.OnMDT() != k.want || l.HasObjects() != (k.want == 0) {
			t.Errorf("case %d: %+v (%v)", i, l, err)
		}
	}
	for _, bad := range []string{"", "-1", "4K", "2M", "1G"} {
		if set("dom_stripesize", bad) == nil {
			t.Errorf("dom_stripesize takes %q", bad)
		}
	}
	c.dev.SetFull(true)
	r := dataOf(f, bytesAt(0, 10, 1))
	if d := got(cl.bring(r))(t)[0]; d.Gather != 0 {
		t.Errorf("an MDT that is short of space promises %d bytes", d.Gather)
	}
	r.Check, r.Exempt = true, true
	got(cl.bring(r))(t)
	r.Data[0].Offset = wire.DataBlock
	_, err := cl.bring(r)
	wantKind(t, "a new block on a full device", err, status.NoSpace)
}

// TestDataIsCounted: bytes in the target's figures and in those of the job.
func TestDataIsCounted(t *testing.T) {
	c := newCluster(t, func(c *cluster) { c.stats = stats.NewRegistry() })
	cl := c.client()
	f, _ := cl.small("f", smallEnd)
	r := dataOf(f, bytesAt(0, 4321, 1))
	r.Job = []byte("cp.0")
	got(cl.bring(r))(t)
	got(cl.readData(root, f, 4000, 1000))(t)
	if read, written := c.h.stats.readBytes.Load(), c.h.stats.writeBytes.Load(); read != 321 || written != 4321 {
		t.Errorf("%d bytes read, %d written", read, written)
	}
	if text := c.entry("mdt." + testMDT + ".job_stats").Text(); !strings.Contains(text, "cp.0") || !strings.Contains(text, " 4321") {
		t.Errorf("job_stats:\n%s", text)
	}
}

// TestDataFillsPages: files of 4 KiB take hardly more than that in the table data.
func TestDataFillsPages(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "dev")
	c := newCluster(t, func(c *cluster) {
		c.open = func() store.Device {
			return got(boltdev.Open(boltdev.Options{Dir: folder, Specs: testSpecs(), Label: store.Label{FSName: testFS, Kind: store.KindMDT}}))(t)
		}
	})
	cl := c.client()
	const files = 1000
	for i := range files {
		f, handle := cl.small(fmt.Sprint(i), smallEnd)
		got(cl.bring(lastOf(f, handle, bytesAt(0, 4096, 1))))(t)
		if i%77 == 0 {
			got(0, c.kv.WaitCommitted(context.Background(), c.kv.Last()))(t)
		}
	}
	c.stop()
	db := got(bolt.Open(got(filepath.Glob(folder + "/*.db"))(t)[0], 0, &bolt.Options{ReadOnly: true}))(t)
	defer db.Close()
	var s bolt.BucketStats
	got(0, db.View(func(tx *bolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bolt.Bucket) error {
			if bytes.HasSuffix(name, []byte("data")) {
				s = b.Stats()
			}
			return nil
		})
	}))(t)
	each := (s.LeafAlloc + s.BranchAlloc) / files
	if t.Logf("%d records, %d bytes a file", s.KeyN, each); s.KeyN != files || each > 4200 {
		t.Fail()
	}
}

// batchOf makes files that stay open, and returns the request that writes 4 KiB to each.
func batchOf(cl *client, files int) *wirepb.ReportSizesRequest {
	m := &wirepb.ReportSizesRequest{}
	for i := range files {
		f, _ := cl.small(fmt.Sprint(i), smallEnd)
		r := lastOf(f, 0, bytesAt(0, 4096, 1))
		r.Valid, r.Size = uint32(attr.ValidSize), 4096
		m.Reports = append(m.Reports, r)
	}
	return m
}

// BenchmarkReportsWithData is one request with 4 KiB for each of 48 files.
func BenchmarkReportsWithData(b *testing.B) {
	c := newCluster(b, onBolt(b))
	cl := c.client()
	m, d := batchOf(cl, wire.DataMax/4096), newDirect(c, cl)
	b.ReportAllocs()
	b.SetBytes(wire.DataMax)
	for b.Loop() {
		if err := d.do(wire.OpReportSizes, m); err != nil {
			b.Fatal(err)
		}
	}
}

func trimZeros(b []byte) []byte { return bytes.TrimRight(b, "\x00") }
