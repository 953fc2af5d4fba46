package ost_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

const block = 4096

var id1 = fid.ObjectID{ID: 1}

func tableOf(name string) store.Table {
	return store.Table(slices.IndexFunc(ost.Specs(), func(s store.Spec) bool { return s.Name == name }))
}

func noise(seed uint64, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8), byte(seed >> 16)}).Read(b)
	return b
}

// faulty is a node with 8 objects and a client, on a device with faults.
type faulty struct {
	*node
	c, master *peer
	reports   atomic.Int64 // lines of the ledger

	afterFlush  atomic.Pointer[func()] // runs once
	beforeWrite atomic.Pointer[func()] // runs once, for object 1
	badSector   atomic.Int64           // 1 + the offset of a block of object 1 that cannot be read until it is written whole
	room        atomic.Int64           // if not 0, the next write to object 1 fails after so many bytes
	noMemory    atomic.Bool            // the next read of object 1 fails
	full        atomic.Bool            // the tables have only the reserve left

	mu   sync.Mutex
	lost []store.Range   // absent keys in them are damaged; guarded by mu
	set  map[string]bool // keys that were put or deleted since; guarded by mu
}

func newFaulty(t testing.TB, o ost.Options) *faulty {
	f := &faulty{}
	o.Log = slog.New(slog.NewTextHandler(f, nil))
	f.node = &node{t: t, disk: memdev.NewDisk(), pipe: rpc.NewPipe(), options: o}
	f.options.CommitEvery = cmp.Or(o.CommitEvery, time.Hour)
	f.wrap = func(d store.Device) store.Device { return faultyDevice{d, f} }
	f.start()
	t.Cleanup(f.stop)
	must(f.mdt().precreate(8))
	f.c = f.connect(rpc.KindClient, 2)
	return f
}

func (f *faulty) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("damaged file")) {
		f.reports.Add(1)
	}
	return len(line), nil
}

// mdt is the MDT's connection to this start of the OST.
func (f *faulty) mdt() *peer {
	if f.master == nil || !slices.Contains(f.peers, f.master) {
		f.master = f.connect(rpc.KindMDT, 1)
	}
	return f.master
}

func (f *faulty) reported() int { return int(f.reports.Load()) }

func (n *node) ok(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// offline runs fn with the device of the stopped OST open.
func (f *faulty) offline(fn func()) {
	f.device = must(memdev.Open(f.disk, memdev.Options{Specs: ost.Specs(), CommitInterval: -1}))
	fn()
	f.ok(f.device.Close())
}

// restart stops the OST, cleanly unless its device has crashed, runs meanwhile offline, and starts it.
func (f *faulty) restart(meanwhile func()) {
	f.stop()
	if meanwhile != nil {
		f.offline(meanwhile)
	}
	f.start()
	f.c = f.connect(rpc.KindClient, 2)
}

func (f *faulty) checkData() (found []ost.Damage) {
	f.offline(func() { found = must(ost.CheckData(context.Background(), f.wrap(f.device), nil, nil)) })
	return found
}

// onDisk changes an object's file behind the OST's back.
func onDisk(t testing.TB, objects store.Objects, id uint64, fn func(store.Object) error) {
	t.Helper()
	h := must(objects.Open(fid.ObjectID{ID: id}))
	if err := errors.Join(fn(h), h.Sync(), h.Close()); err != nil {
		t.Fatal(err)
	}
}

func (f *faulty) onFile(id uint64, fn func(store.Object) error) {
	onDisk(f.t, f.device.Objects(), id, fn)
}

func flipAt(off int64) func(store.Object) error {
	return func(h store.Object) error {
		var b [1]byte
		_, err := h.ReadAt(b[:], off)
		b[0] ^= 0x10
		return errors.Join(err, h.WriteAt(b[:], off))
	}
}

func (f *faulty) flip(id uint64, off int64) { f.onFile(id, flipAt(off)) }

// scrub makes a whole pass, and returns how many steps it took.
func (n *node) scrub() (steps int) {
	n.t.Helper()
	for cursor := []byte(nil); ; {
		next, _, err := n.ost.Scrub().Verify(context.Background(), cursor)
		n.ok(err)
		if steps, cursor = steps+1, next; next == nil {
			return steps
		}
	}
}

func (n *node) urgent() bool { return n.ost.Scrub().(interface{ Urgent() bool }).Urgent() }

// wantLedger rechecks the ledger, and holds the kinds of what stays against want.
func (n *node) wantLedger(want ...scrub.Kind) {
	n.t.Helper()
	var got []scrub.Kind
	s := n.ost.Scrub()
	for _, entry := range s.Ledger().Entries() {
		if must(s.Recheck(context.Background(), entry)) {
			got = append(got, entry.Kind)
		} else {
			s.Ledger().Forget(entry.Key)
		}
	}
	if !slices.Equal(got, want) {
		n.t.Fatalf("the ledger has %v, want %v", got, want)
	}
}

func (p *peer) wantBytes(id, off uint64, want []byte) {
	p.n.t.Helper()
	if got, err := p.read(id, off, len(want)); err != nil || !bytes.Equal(got, want) {
		p.n.t.Fatalf("object %d at %d: %d bytes, %v, or others than the %d written", id, off, len(got), err, len(want))
	}
}

func (p *peer) wantEIO(id, off uint64, n int) {
	p.n.t.Helper()
	_, err := p.read(id, off, n)
	wantKind(p.n.t, err, status.IO)
}

// loseKeys removes the records of a range, as a damaged page does.
// Precondition: the OST is stopped and its device is open.
func (f *faulty) loseKeys(table string, from, to []byte) {
	r := store.Range{Table: tableOf(table), From: from, To: to}
	tx := f.device.Begin(env.New())
	f.ok(f.device.Scan(env.New(), r.Table, from, to, func(k, _ []byte) bool { tx.Delete(r.Table, bytes.Clone(k)); return true }))
	must(f.device.Publish(tx))
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lost, f.set = append(f.lost, r), map[string]bool{}
}

func (f *faulty) forgetDamage() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lost = nil
}

// faultyDevice is the device as the OST sees it.
type faultyDevice struct {
	store.Device
	f *faulty
}

func (d faultyDevice) VerifyBytes() int64      { return 0 }
func (d faultyDevice) Damaged() []store.Damage { return nil }

func (d faultyDevice) Verify(context.Context, []byte) ([]byte, int64, error) { return nil, 0, nil }

func (d faultyDevice) Throttle(ctx context.Context, reserve bool) error {
	if d.f.full.Load() && !reserve {
		return store.ErrNoSpace
	}
	return d.Device.Throttle(ctx, reserve)
}

// damage lists the lost ranges that overlap keys.
func (d faultyDevice) damage(keys store.Range) (list []*store.Damage) {
	d.f.mu.Lock()
	defer d.f.mu.Unlock()
	for _, r := range d.f.lost {
		if r.Table == keys.Table && (r.To == nil || bytes.Compare(keys.From, r.To) < 0) && (keys.To == nil || bytes.Compare(r.From, keys.To) < 0) {
			list = append(list, &store.Damage{Table: ost.Specs()[r.Table].Name, From: r.From, To: r.To, Cause: "a test"})
		}
	}
	return list
}

func (d faultyDevice) Get(e *env.Env, t store.Table, key []byte) ([]byte, error) {
	v, err := d.Device.Get(e, t, key)
	if list := d.damage(store.Range{Table: t, From: key, To: append(bytes.Clone(key), 0)}); err == store.ErrNotFound && len(list) > 0 {
		d.f.mu.Lock()
		defer d.f.mu.Unlock()
		if !d.f.set[fmt.Sprint(t, key)] {
			return nil, list[0]
		}
	}
	return v, err
}

func (d faultyDevice) Publish(tx *store.Tx) (store.Transno, error) {
	d.f.mu.Lock()
	for _, s := range tx.Steps {
		if d.f.set != nil && s.Kind != store.Delta {
			d.f.set[fmt.Sprint(s.Table, s.Key)] = true
		}
	}
	d.f.mu.Unlock()
	return d.Device.Publish(tx)
}

func (d faultyDevice) Scan(e *env.Env, t store.Table, from, to []byte, fn func(k, v []byte) bool) (err error) {
	bad := d.ScanReadable(e, store.Range{Table: t, From: from, To: to}, fn, func(d *store.Damage) bool { err = d; return false })
	return cmp.Or(bad, err)
}

func (d faultyDevice) ScanReadable(e *env.Env, keys store.Range, fn func(k, v []byte) bool, damaged func(*store.Damage) bool) error {
	list, more := d.damage(keys), true
	tell := func(upto []byte) {
		for ; more && len(list) > 0 && (upto == nil || bytes.Compare(list[0].From, upto) <= 0); list = list[1:] {
			more = damaged(list[0])
		}
	}
	var rows [][2][]byte
	err := d.Device.Scan(e, keys.Table, keys.From, keys.To, func(k, v []byte) bool {
		rows = append(rows, [2][]byte{bytes.Clone(k), bytes.Clone(v)})
		return true
	})
	for _, row := range rows {
		tell(row[0])
		more = more && fn(row[0], row[1])
	}
	tell(nil)
	return err
}

func (d faultyDevice) Objects() store.Objects { return faultyObjects{d.Device.Objects(), d.f} }

type faultyObjects struct {
	store.Objects
	f *faulty
}

func (o faultyObjects) Flush(ctx context.Context) error {
	err := o.Objects.Flush(ctx)
	if hook := o.f.afterFlush.Swap(nil); hook != nil {
		(*hook)()
	}
	return err
}

func (o faultyObjects) Open(id fid.ObjectID) (store.Object, error) {
	h, err := o.Objects.Open(id)
	if err == nil && id == id1 {
		h = faultyObject{h, o.f}
	}
	return h, err
}

type faultyObject struct {
	store.Object
	f *faulty
}

func (h faultyObject) ReadAt(b []byte, off int64) (int, error) {
	if h.f.noMemory.Swap(false) {
		return 0, syscall.ENOMEM
	}
	if at := h.f.badSector.Load() - 1; at >= 0 && off < at+block && at < off+int64(len(b)) {
		return 0, syscall.EIO
	}
	return h.Object.ReadAt(b, off)
}

func (h faultyObject) WriteAt(b []byte, off int64) error {
	if fn := h.f.beforeWrite.Swap(nil); fn != nil {
		(*fn)()
	}
	if n := h.f.room.Swap(0); n > 0 {
		return cmp.Or(h.Object.WriteAt(b[:n], off), error(syscall.ENOSPC))
	}
	if at := h.f.badSector.Load() - 1; at >= 0 && off < at+block && at < off+int64(len(b)) {
		if off > at || off+int64(len(b)) < at+block {
			return syscall.EIO
		}
		h.f.badSector.Store(0)
	}
	return h.Object.WriteAt(b, off)
}
