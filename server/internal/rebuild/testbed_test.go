package rebuild

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/mdt"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

const testMDT = "strake-MDT0000"

// testbed is an MDT and three OSTs in memory, each a failure domain, without a Healer. Nothing heals unless the test
// calls a part. It needs a synctest bubble.
type testbed struct {
	t          *testing.T
	net        *rpc.Pipe
	log        eventLog
	ostDevices []*memdev.Device
	// proving is nil unless the MDT is to keep the positions of the OSTs.
	proving *osp.Proving

	// These are of the present start of the MDT.
	starts  byte
	device  *memdev.Device
	stopMDT func()
	files   *heal.Files
	objects *osp.Set
	osts    *ostTable
	copier  *copier
	jobs    *fenceRecorder
}

// fenceRecorder stands in for the job queue.
type fenceRecorder struct{ fence uint32 }

func (*fenceRecorder) writerWaitsFor(fid.FID) bool         { return false }
func (r *fenceRecorder) noteFence(_ fid.FID, fence uint32) { r.fence = fence }

func noEpochs() []fid.Epoch { return nil }

func mdtSpecs() []store.Spec {
	return slices.Concat(target.Specs(), []store.Spec{Spec()}, osp.Specs(), mdt.Specs())
}

func newTestbed(t *testing.T) *testbed { return newProvingTestbed(t, nil) }

func newProvingTestbed(t *testing.T, proving *osp.Proving) *testbed {
	b := &testbed{t: t, net: rpc.NewPipe(), log: eventLog{slog.New(slog.DiscardHandler), stats.NewRegistry()}, proving: proving}
	for i := range layout.OSTIndex(3) {
		device := b.newDevice(ost.Specs())
		name := osp.TargetName("strake", i)
		o, err := ost.New(t.Context(), ost.Options{Name: name, FSName: "strake", Device: device, Log: b.log.Logger})
		b.must(err)
		b.serveDamaged(o, device)
		server := b.serve(name, o)
		t.Cleanup(func() { b.close(server.Close, o.Close) })
		b.ostDevices = append(b.ostDevices, device)
	}
	b.startMDT(b.newDevice(mdtSpecs()))
	return b
}

func (b *testbed) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *testbed) close(all ...func(context.Context) error) {
	for _, fn := range all {
		if err := fn(context.Background()); err != nil {
			b.t.Error(err)
		}
	}
}

func (b *testbed) newDevice(specs []store.Spec) *memdev.Device {
	device, err := memdev.Open(memdev.NewDisk(), memdev.Options{Specs: specs})
	b.must(err)
	b.t.Cleanup(func() { _ = device.Close() })
	return device
}

func (b *testbed) serve(address string, t rpc.Target) *rpc.Server {
	server := rpc.NewServer(rpc.ServerOptions{Find: func(string) (rpc.Target, error) { return t, nil }})
	l, err := b.net.Listen(address)
	b.must(err)
	go func() { _ = server.Serve(l) }()
	return server
}

// intactDatabase is enough for a scrubber that makes no pass.
type intactDatabase struct {
	store.KV
	store.Verifier
}

func (intactDatabase) Damaged() []store.Damage { return nil }

// serveDamaged lets an OST list its damaged files.
func (b *testbed) serveDamaged(o *ost.OST, device store.KV) {
	s, err := scrub.New(scrub.Options{
		Target: o.Scrub(), Database: intactDatabase{KV: device}, Table: o.ScrubTable(),
		Load: o.Target().Requests, Recovering: o.Target().Recovering, Log: b.log.Logger,
	})
	b.must(err)
	o.Target().ServeDamaged(s.Serve)
}

func (b *testbed) startMDT(device *memdev.Device) {
	ctx := b.t.Context()
	b.starts++
	b.device = device
	journal := &Journal{Device: device, Table: store.Table(len(target.Specs())), Writable: func() bool { return true }}
	objects := osp.New(osp.Options{
		Device: device, Tables: osp.TablesAt(journal.Table + 1), FSName: "strake", Name: testMDT,
		Transport: b.net, UUID: [16]byte{1, b.starts}, Peer: "mds", Log: b.log.Logger, Proving: b.proving,
	})
	m, err := mdt.New(mdt.Options{
		Name: testMDT, FSName: "strake", Device: device, Clients: 0, Slots: 1,
		Tables: mdt.TablesAt(journal.Table + 1 + store.Table(len(osp.Specs()))),
		Key:    []byte("0123456789abcdef"), Objects: objects, Recovered: objects.RecoveryEnded, Log: b.log.Logger,
	})
	b.must(err)
	server := b.serve(testMDT, m.Target())
	b.stopMDT = sync.OnceFunc(func() { b.close(m.Close, server.Close, objects.Close) })
	b.t.Cleanup(b.stopMDT)
	for i := range layout.OSTIndex(len(b.ostDevices)) {
		name := osp.TargetName("strake", i)
		objects.SetLocation(i, osp.Location{Host: name})
		b.must(objects.SetOST(i, []string{name}, true))
	}
	objects.Configured()
	b.must(objects.Ready(ctx))
	synctest.Wait()

	b.files = m.Mirrored()
	b.objects = objects
	b.jobs = new(fenceRecorder)
	pace := newPacer(defaultThreads)
	b.osts = newOSTTable(ctx, objects, journal, newSignal(), pace.noteLoad)
	b.copier = newCopier(copierOptions{
		files: b.files, osts: b.osts, jobs: b.jobs, pace: pace, epochs: noEpochs, storesPositions: objects.StoresPositions,
		log: b.log, counters: newCopyCounters(stats.NewRegistry(), "test."),
	})
	for index := range b.osts.refresh().osts { // An OST is ready from its first reply on.
		_, _, err := b.osts.link(index).heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_STATE})
		b.must(err)
	}
}

// backup returns a device with the MDT's present records.
func (b *testbed) backup() *memdev.Device {
	device := b.newDevice(mdtSpecs())
	tx := device.Begin(env.New())
	for table := range store.Table(len(mdtSpecs())) {
		b.must(b.device.Scan(env.New(), table, nil, nil, func(key, value []byte) bool {
			tx.Put(table, bytes.Clone(key), bytes.Clone(value))
			return true
		}))
	}
	_, err := device.Publish(tx)
	b.must(err)
	return device
}

// mirrored is a template with one stripe.
func mirrored(mirrors int) layout.Layout {
	l := layout.Plain(1, 1<<20)
	l.InheritMirrors(layout.NewMirrors(mirrors))
	return l
}

// stripeData is what create stores in each copy of a stripe.
func stripeData(index layout.StripeIndex) []byte {
	return bytes.Repeat([]byte{1, 2, 3 + byte(index)}, 3000)
}

// create makes a file with data, which no client has open.
func (b *testbed) create(template layout.Layout) fid.FID {
	ctx := b.t.Context()
	client, err := rpc.NewImport(rpc.ImportOptions{
		Transport: b.net, Addresses: []string{testMDT}, FSName: "strake", Target: testMDT, UUID: [16]byte{2},
		Peer: "client", Kind: rpc.KindClient, Features: wire.FeatureData | wire.FeatureMirror | wire.FeatureErasure,
	})
	b.must(err)
	defer b.close(client.Close)
	b.must(client.Connect(ctx))
	var seq wirepb.SeqReply
	b.must(client.Do(ctx, &rpc.Request{Op: wire.OpSeq, Reply: &seq}))
	f := fid.FID{Seq: fid.Seq(seq.First), OID: 1}
	b.must(client.Do(ctx, &rpc.Request{Op: wire.OpCreate, Reply: new(wirepb.EntryReply), Body: &wirepb.CreateRequest{
		Caller: new(wirepb.Caller), ParentSeq: uint64(fid.Root.Seq), ParentOid: fid.Root.OID, Name: []byte(f.String()),
		Seq: seq.First, Oid: f.OID, Mode: syscall.S_IFREG | 0o644, Layout: template.Append(nil),
	}}))
	for _, c := range b.copies(f) {
		b.write(f, c, 0, stripeData(c.Index))
	}
	return f
}

func (b *testbed) file(f fid.FID) *heal.File {
	file, err := b.files.File(f)
	b.must(err)
	return file
}

func (b *testbed) copies(f fid.FID) []layout.Copy { return slices.Collect(b.file(f).Layout.Objects) }

func (b *testbed) change(f fid.FID, edit func(*layout.Component)) *heal.File {
	file, err := b.files.Change(b.t.Context(), f, func(file *heal.File) error {
		edit(&file.Layout.Components[0])
		return nil
	})
	b.must(err)
	return file
}

// write changes one copy alone.
func (b *testbed) write(f fid.FID, c layout.Copy, offset uint64, data []byte) {
	p := b.copier.newPass(passRepair, b.file(f), []layout.Copy{c})
	b.must(p.holdWhole(b.t.Context(), p.members[0], 0, func(h hold) error {
		body := &wirepb.WriteRequest{Object: h.object, Lock: h.number, Offset: offset, MtimeSec: 1}
		return h.link.do(&rpc.Request{Op: wire.OpWrite, Body: body, Bulk: [][]byte{data}})
	}))
}

// stored reads an object from its OST's device.
func (b *testbed) stored(c layout.Copy) []byte {
	h, err := b.ostDevices[c.OST].Objects().Open(c.Object)
	b.must(err)
	defer h.Close()
	state, err := b.copier.stat(new(heal.File), c)
	b.must(err)
	data := make([]byte, state.size)
	_, err = h.ReadAt(data, 0)
	b.must(err)
	return data
}

// wantIntact checks that a file has so many objects, all in sync, and that those of stripes have the data of create.
func (b *testbed) wantIntact(f fid.FID, objects int) {
	b.t.Helper()
	copies := b.copies(f)
	if len(copies) != objects {
		b.t.Fatalf("its objects are %+v, want %d", copies, objects)
	}
	for _, c := range copies {
		hasData := b.file(f).Layout.Components[0].IsParity(c.Index) || bytes.Equal(b.stored(c), stripeData(c.Index))
		if !inSync(c) || !hasData {
			b.t.Errorf("%+v: has its data: %t", c, hasData)
		}
	}
}

// work returns a run of a step, which the file must need in situation x.
func (b *testbed) work(f fid.FID, s step, x situation) work {
	b.t.Helper()
	x.view = b.osts.refresh()
	x.file = b.file(f)
	if p := x.plan(); !p.needs[s] {
		b.t.Fatalf("the plan %+v lacks the step %v", p, s)
	}
	return work{files: b.files, view: b.osts.view.Load, x: x, expect: func(uint64) {}}
}

func (b *testbed) newMirrorer() *mirrorer {
	return &mirrorer{
		ctx: b.t.Context(), files: b.files, osts: b.osts, copier: b.copier, placer: &placer{objects: b.objects, osts: b.osts},
		epochs: noEpochs, log: b.log.Logger, counters: newMirrorCounters(stats.NewRegistry(), "test."),
	}
}

// move moves a copy to another OST.
func (b *testbed) move(f fid.FID, c layout.Copy) {
	b.must(b.newMirrorer().copy(b.t.Context(), b.work(f, stepCopy, situation{departures: departures{c.Stripe: nil}})))
}
