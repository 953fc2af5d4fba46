package ost_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
)

// TestDamageIsFoundOnEveryWayOfReading: a flipped bit in data, in a hole or in the last block, or a zeroed page, costs its block and no other.
func TestDamageIsFoundOnEveryWayOfReading(t *testing.T) {
	reg := stats.NewRegistry()
	n := boltNode(t, &socket{Transport: rpc.NewTCP()}, ost.Options{Stats: reg})
	must(n.connect(rpc.KindMDT, 1).precreate(16))
	m := n.mount(10)
	const size = 2<<20 + 100 // The second MiB is a hole.
	want := slices.Concat(noise(1, 1<<20), make([]byte, 1<<20), noise(2, 100))
	uncopied := reg.Counter("obdfilter."+name+".read_bytes_uncopied", "")
	id := uint64(0)
	for _, way := range []string{"buffered", "sendfile", "direct"} {
		for what, at := range map[string]int64{"data": 300_000, "a hole": 1<<20 + 300_000, "the last block": size - 1, "a zeroed page": 80 * block} {
			id++
			must(m.write(id, 0, want[:1<<20]))
			must(m.write(id, 2<<20, want[2<<20:]))
			n.ok(m.sync(id))
			onDisk(t, n.options.Device.Objects(), id, func(h store.Object) error {
				damage := flipAt(at)
				if what == "a zeroed page" {
					damage = func(h store.Object) error { return h.WriteAt(make([]byte, block), at) }
				}
				return errors.Join(damage(h), h.(store.Adviser).Advise(way == "direct", 0, size))
			})
			var lock ldlm.Handle
			if way == "sendfile" {
				_, lock = m.acquire(id, ldlm.PR, 1<<30)
			}
			n.ok(reg.Walk("obdfilter."+name+".read_cache_max_mb", func(e stats.Entry) error { return e.Set(map[bool]string{false: "32", true: "0"}[way == "direct"]) }))
			got, before := make([]byte, 1<<20), uncopied.Load()
			if _, err := m.readUnder(lock, id, uint64(at)&^(1<<20-1), got); status.Of(err) != status.IO {
				t.Fatalf("%s, %s: %v", way, what, err)
			}
			if sent := uncopied.Load() > before; sent != (way == "sendfile" && at < 2<<20) {
				t.Errorf("%s, %s: sendfile %v", way, what, sent)
			}
			start := at &^ (block - 1)
			for _, r := range [][2]int64{{start - 64*block, start}, {min(start+block, size), min(start+65*block, size)}} {
				if k, err := m.readUnder(lock, id, uint64(r[0]), got[:r[1]-r[0]]); err != nil || !bytes.Equal(got[:k], want[r[0]:r[1]]) {
					t.Errorf("%s, %s: the bytes from %d: %v", way, what, r[0], err)
				}
			}
		}
	}
	entries := n.ost.Scrub().Ledger().Entries()
	if e := entries[0]; len(entries) != int(id) || e.Kind != scrub.KindChecksum || e.File != (fid.FID{Seq: 0x200000401, OID: 1}) || e.Object != id1 {
		t.Errorf("the ledger: %+v", entries)
	}
}

// written is an OST whose object 1 holds the result, after a clean restart.
func written(t *testing.T, size int, meanwhile func(*faulty)) (*faulty, []byte) {
	f, data := newFaulty(t, ost.Options{}), noise(1, size)
	must(f.c.write(1, 0, data))
	f.restart(func() { meanwhile(f) })
	return f, data
}

// TestPartialWriteDoesNotCertifyDamage: it succeeds, and the block stays damaged through a crash, until all of it is written anew.
func TestPartialWriteDoesNotCertifyDamage(t *testing.T) {
	for name, damage := range map[string]func(*faulty){
		"a flipped bit":        func(f *faulty) { f.flip(1, block+4000) },
		"an unreadable sector": func(f *faulty) { f.badSector.Store(block + 1) },
	} {
		t.Run(name, func(t *testing.T) {
			f, data := written(t, 3*block, damage)
			copy(data[block-10:], "twenty bytes of text")
			must(f.c.write(1, block-10, data[block-10:][:20]))
			f.c.wantEIO(1, block, 1)
			f.ok(f.device.Objects().Flush(t.Context()))
			f.device.Crash()
			f.restart(nil)
			f.c.wantEIO(1, block, 1)
			f.c.wantBytes(1, 0, data[:block])
			f.wantLedger(scrub.KindChecksum)
			for at := block; at < 2*block; at += 1000 {
				f.c.wantEIO(1, block, 1)
				must(f.c.write(1, uint64(at), data[at:][:1000]))
			}
			f.c.wantBytes(1, 0, data)
			if f.wantLedger(); f.reported() != 1 {
				t.Errorf("%d lines in the log", f.reported())
			}
		})
	}
}

func (p *peer) seek(off uint64, hole bool) error {
	_, err := p.do(wire.OpSeek, &wirepb.SeekRequest{Object: object(1), Offset: off, Hole: hole}, nil, nil)
	return err
}

// TestWhatIsMissingIsNoHole: not for a read, a seek, a stat, a later write, or the rescan after a crash.
func TestWhatIsMissingIsNoHole(t *testing.T) {
	const size, kept = 2<<20 + 5, 1<<20 - 100
	for _, c := range []struct {
		name        string
		kind        scrub.Kind
		crash, old3 bool
	}{
		{"short", scrub.KindShort, false, false}, {"gone", scrub.KindMissing, false, false},
		{"short after a crash", scrub.KindShort, true, false}, {"gone after a crash", scrub.KindMissing, true, false},
		{"short, of format 3", scrub.KindShort, false, true}, {"gone, of format 3", scrub.KindMissing, false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			f, data := newFaulty(t, ost.Options{}), noise(1, size)
			must(f.c.write(1, 0, data))
			if f.ok(f.c.sync(1)); c.crash {
				f.device.Crash()
			}
			f.restart(func() {
				if c.old3 {
					f.toFormat3()
				}
				if c.kind == scrub.KindShort {
					f.onFile(1, func(h store.Object) error { return h.Truncate(kept) })
				} else {
					f.ok(f.device.Objects().Remove(id1))
				}
			})
			for _, end := range []uint64{size, 3<<20 + 3} {
				if got := must(f.c.glimpse(1)).Size; got != end {
					t.Fatalf("size %d, want %d", got, end)
				}
				f.c.wantEIO(1, kept-1, 1)
				f.c.wantEIO(1, 1<<20, block)
				f.c.wantEIO(1, size-1, 1)
				wantKind(t, f.c.seek(1<<20, false), status.IO)
				wantKind(t, f.c.seek(0, true), status.IO)
				if c.kind == scrub.KindShort {
					f.c.wantBytes(1, 0, data[:kept&^(block-1)])
				}
				f.scrub()
				f.wantLedger(c.kind)
				must(f.c.write(1, 3<<20, []byte("new")))
				f.restart(nil)
				f.c.wantBytes(1, 3<<20, []byte("new"))
			}
			f.ok(f.c.truncate(1, 0))
			f.ok(f.c.truncate(1, size))
			f.c.wantBytes(1, 0, make([]byte, size))
			f.wantLedger()
		})
	}
}

func TestPunchedFileIsNoHole(t *testing.T) {
	f, _ := written(t, 4*block, func(f *faulty) {
		f.onFile(1, func(h store.Object) error {
			return h.Fallocate(store.FallocPunchHole|store.FallocKeepSize, block, block)
		})
	})
	wantKind(t, f.c.seek(0, true), status.IO)
	wantKind(t, f.c.seek(block, false), status.IO)
	f.ok(f.c.seek(2*block, true))
}

func TestLongerFileKeepsItsSize(t *testing.T) {
	f, data := written(t, 100, func(f *faulty) { f.onFile(1, func(h store.Object) error { return h.WriteAt(noise(2, 9000), 100) }) })
	if got := must(f.c.read(1, 0, 10_000)); !bytes.Equal(got, data) || must(f.c.glimpse(1)).Size != 100 {
		t.Fatalf("%d bytes", len(got))
	}
	must(f.c.write(1, 9999, []byte{1}))
	f.c.wantBytes(1, 0, slices.Concat(data, make([]byte, 9899), []byte{1}))
}

// TestCrashDoubtsOnlyWhatWasBeingWritten: damage in a fresh object that was synced, before an append, or far from an overwrite is still found.
func TestCrashDoubtsOnlyWhatWasBeingWritten(t *testing.T) {
	f := newFaulty(t, ost.Options{})
	for id := uint64(1); id <= 3; id++ {
		must(f.c.write(id, 0, noise(id, 100)))
	}
	must(f.c.write(3, 20<<20, noise(3, block)))
	f.ok(f.c.sync(0))
	must(f.c.write(2, 100, noise(4, block)))
	must(f.c.write(3, 20<<20, noise(5, 10)))
	f.ok(f.device.Objects().Flush(t.Context()))
	f.device.Crash()
	f.restart(func() { f.flip(1, 7); f.flip(2, 7); f.flip(3, 7) })
	for id := uint64(1); id <= 3; id++ {
		f.c.wantEIO(id, 0, 1)
	}
	f.c.wantBytes(2, block, noise(4, block)[block-100:])
	f.c.wantBytes(3, 20<<20, noise(5, 10))
}

// TestCrashDuringDestroyLosesNoFile: a record never outlives its file, which would look like a loss.
func TestCrashDuringDestroyLosesNoFile(t *testing.T) {
	f, _ := written(t, 100, func(*faulty) {})
	must(f.mdt().destroy(1))
	f.ok(f.device.Objects().Flush(t.Context()))
	f.device.Crash()
	f.restart(nil)
	f.scrub()
	must(f.mdt().destroy(1))
	if f.reported() > 0 || f.rows(tableObjects)+f.rows(tableOf("sums")) > 0 {
		t.Errorf("%d reports, %d records", f.reported(), f.rows(tableObjects))
	}
}

// toFormat3 takes out of the tables what format 3 did not have.
func (f *faulty) toFormat3() {
	f.loseKeys("sums", nil, nil)
	f.forgetDamage()
	tx := f.device.Begin(env.New())
	tx.Delete(tableOf("ost_meta"), []byte("flushed"))
	f.ok(f.device.Scan(env.New(), tableObjects, nil, nil, func(k, v []byte) bool {
		v = bytes.Clone(v)
		clear(v[36:40])
		tx.Put(tableObjects, bytes.Clone(k), v)
		return true
	}))
	must(f.device.Publish(tx))
}

// TestScrubGivesOlderObjectsTheirSums, across a restart, and leaves the object cache alone.
func TestScrubGivesOlderObjectsTheirSums(t *testing.T) {
	f, data := newFaulty(t, ost.Options{}), noise(1, 1<<20)
	for _, off := range []uint64{0, 1, 2, 3, 4, 1 << 10} {
		must(f.c.write(1, off<<20, data))
	}
	f.restart(f.toFormat3)
	cursor, _, err := f.ost.Scrub().Verify(t.Context(), nil)
	f.ok(err)
	if f.restart(nil); !f.urgent() {
		t.Fatal("nothing is urgent")
	}
	for cursor != nil {
		cursor, _, err = f.ost.Scrub().Verify(t.Context(), cursor)
		f.ok(err)
	}
	if _, _, cached := f.ost.ObjectOwner(id1); cached || f.urgent() {
		t.Errorf("cached %v, urgent %v", cached, f.urgent())
	}
	f.restart(func() { f.flip(1, 5); f.flip(1, 1<<29); f.flip(1, 1<<30) })
	for _, off := range []uint64{5, 1 << 29, 1 << 30} {
		f.c.wantEIO(1, off, 1)
	}
	f.c.wantBytes(1, 4<<20, data)
}

// TestScrubBesideWriters raises no alarm, and finds the one damaged block.
func TestScrubBesideWriters(t *testing.T) {
	n := boltNode(t, rpc.NewPipe(), ost.Options{CommitEvery: time.Millisecond})
	must(n.connect(rpc.KindMDT, 1).precreate(4))
	m := n.mount(10)
	_, lock := m.acquire(1, ldlm.PW, extent.EOF)
	must(m.write(2, 0, noise(1, block)))
	onDisk(t, n.options.Device.Objects(), 2, flipAt(9))
	var wg sync.WaitGroup
	var done atomic.Int32
	for w := range uint64(3) {
		wg.Go(func() {
			defer done.Add(1)
			rnd, got := rand.New(rand.NewPCG(w, 1)), make([]byte, 8*block)
			for range 150 {
				off := uint64(rnd.IntN(len(got)))
				_, err := m.do(wire.OpWrite, &wirepb.WriteRequest{Object: object(1), Lock: uint64(lock), Offset: off}, nil, noise(off, 1+rnd.IntN(2*block)))
				if _, bad := m.readUnder(lock, 1, 0, got); err == nil && rnd.IntN(20) == 0 {
					_, err = m.do(wire.OpPunch, &wirepb.PunchRequest{Object: object(1), Lock: uint64(lock), Start: off, End: extent.EOF}, nil, nil)
				} else {
					err = errors.Join(err, bad)
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for done.Load() < 3 {
		n.scrub()
	}
	wg.Wait()
	n.ok(m.sync(0))
	n.scrub()
	if list := n.ost.Scrub().Ledger().Entries(); len(list) != 1 || list[0].Object.ID != 2 {
		t.Errorf("the ledger: %+v", list)
	}
}

func TestScrubFindsARemovedFileThatIsOpen(t *testing.T) {
	n := boltNode(t, rpc.NewPipe(), ost.Options{})
	must(n.connect(rpc.KindMDT, 1).precreate(4))
	c := n.connect(rpc.KindClient, 2)
	must(c.write(1, 0, []byte("x")))
	n.ok(errors.Join(c.sync(0), n.options.Device.Objects().Remove(id1)))
	n.scrub()
	n.wantLedger(scrub.KindMissing)
}

// TestOnlyVerifyingClientsReadNear: an older client would read the files unverified.
func TestOnlyVerifyingClientsReadNear(t *testing.T) {
	n := boltNode(t, rpc.NewPipe(), ost.Options{Near: true})
	for i, features := range []wire.Features{0, wire.FeatureSums} {
		var pass atomic.Bool
		imp := must(rpc.NewImport(rpc.ImportOptions{Transport: n.pipe, Addresses: []string{"oss"}, FSName: "strake", Target: name, UUID: [16]byte{1, byte(i)},
			Kind: rpc.KindClient, Features: features, OnConnect: func(r *wirepb.ConnectReply) { pass.Store(len(r.Near) > 0) }}))
		n.ok(errors.Join(imp.Connect(t.Context()), imp.Close(t.Context())))
		if pass.Load() != (features != 0) {
			t.Errorf("features %#x: a pass %v", features, pass.Load())
		}
	}
}

// TestFailedWriteRaisesNoAlarm: each block has its old or its new bytes, and the sum that belongs to them.
func TestFailedWriteRaisesNoAlarm(t *testing.T) {
	f, data := written(t, 4*block, func(*faulty) {})
	newer := noise(2, 4*block)
	for _, off := range []int{100, 3*block + 100} {
		f.room.Store(2*block - 100)
		_, err := f.c.write(1, uint64(off), newer)
		wantKind(t, err, status.NoSpace)
		data = slices.Concat(data[:off], newer[:2*block-100], data[min(off+2*block-100, len(data)):])
		f.c.wantBytes(1, 0, data)
	}
	f.restart(nil)
	f.c.wantBytes(1, 0, data)
}

// TestScrubSettlesWhatAStartHasNoTimeFor, before it goes on with its pass.
func TestScrubSettlesWhatAStartHasNoTimeFor(t *testing.T) {
	if testing.Short() {
		t.Skip("it reads 300 MiB")
	}
	const last = 300 << 20
	f := newFaulty(t, ost.Options{})
	for off := uint64(0); off <= last; off += 1 << 20 {
		must(f.c.write(2, off, []byte("x")))
	}
	f.ok(f.device.Objects().Flush(t.Context()))
	f.device.Crash()
	f.restart(nil)
	f.c.wantBytes(2, last, []byte("x"))
	cursor, steps := append(fid.ObjectID{ID: 7}.AppendKey(nil), make([]byte, 8)...), 0
	for ; f.urgent() && cursor != nil; steps++ {
		var err error
		cursor, _, err = f.ost.Scrub().Verify(t.Context(), cursor)
		f.ok(err)
	}
	if steps == 0 || f.urgent() || f.reported() > 0 {
		t.Fatalf("%d steps, %d reports", steps, f.reported())
	}
	f.flip(2, last)
	f.c.wantEIO(2, last, 1)
}
