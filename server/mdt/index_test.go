package mdt

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/store"
)

// indexDevice counts the inodes that are read and the steps for the index. It can fail the scans of a table.
type indexDevice struct {
	store.Device
	inodes, steps atomic.Int64
	damaged       atomic.Pointer[store.Table]
	// beforeThrottle, if set, runs before each transaction of a build or of other background work, with the context of that work.
	beforeThrottle atomic.Pointer[func(context.Context)]
}

func (d *indexDevice) Get(e *env.Env, t store.Table, key []byte) ([]byte, error) {
	if t == TablesAt(2).Inode {
		d.inodes.Add(1)
	}
	return d.Device.Get(e, t, key)
}

func (d *indexDevice) Scan(e *env.Env, t store.Table, from, to []byte, fn func(key, value []byte) bool) error {
	if damaged := d.damaged.Load(); damaged != nil && *damaged == t {
		return &store.Damage{Cause: "test"}
	}
	return d.Device.Scan(e, t, from, to, func(key, value []byte) bool {
		if t == TablesAt(2).Inode {
			d.inodes.Add(1)
		}
		return fn(key, value)
	})
}

func (d *indexDevice) Throttle(ctx context.Context, reserve bool) error {
	if fn := d.beforeThrottle.Load(); fn != nil {
		(*fn)(ctx)
	}
	return d.Device.Throttle(ctx, reserve)
}

func (d *indexDevice) Publish(tx *store.Tx) (store.Transno, error) {
	for _, s := range tx.Steps {
		if s.Table == TablesAt(2).OSTIndex || s.Table == TablesAt(2).Shapes {
			d.steps.Add(1)
		}
	}
	return d.Device.Publish(tx)
}

// indexed is a cluster on an indexDevice.
type indexed struct {
	*cluster
	d  *indexDevice
	cl *client
}

func newIndexed(t *testing.T, opts ...func(*cluster)) *indexed {
	x := &indexed{d: &indexDevice{}}
	x.cluster = newCluster(t, append(opts, func(c *cluster) {
		c.wrap = func(dev store.Device) store.Device {
			x.d.Device = dev
			return x.d
		}
	})...)
	x.cl = x.client()
	return x
}

// onOST returns the template of one stripe on an OST.
func onOST(ost layout.OSTIndex) []byte {
	l := layout.Plain(1, 1<<20)
	l.Components[0].StripeOffset = int32(ost)
	return l.Append(nil)
}

// fill makes count files in turns on OSTs 0 and 1, and returns those of OST 1.
func (x *indexed) fill(prefix string, count int) (second []fid.FID) {
	for i := range count {
		f := x.cl.laidOut(fmt.Sprint(prefix, i), onOST(layout.OSTIndex(i%2)))
		if i%2 == 1 {
			second = append(second, f)
		}
	}
	return second
}

func (x *indexed) discard() {
	x.t.Helper()
	if !got(x.h.ns.Index.Discard())(x.t) {
		x.t.Fatal("there was no index")
	}
}

func (x *indexed) build() {
	x.t.Helper()
	succeeds(x.t, x.h.healing.BuildIndex(x.t.Context()))
	x.wantComplete(true)
	for _, p := range problemsOf(x.t.(*testing.T), x.kv, TablesAt(2), nil) {
		x.t.Errorf("%s %v: %s", p.Kind, p.FID, p.Detail)
	}
}

func (x *indexed) wantComplete(want bool) {
	x.t.Helper()
	if x.h.ns.Index.Complete() != want {
		x.t.Fatalf("complete: %v", !want)
	}
}

func (x *indexed) wantUsers(ost layout.OSTIndex, want ...fid.FID) {
	x.t.Helper()
	var users []fid.FID
	succeeds(x.t, x.h.IndexedUsersOf(x.t.Context(), ost, fid.FID{}, func(u User) bool {
		users = append(users, u.FID)
		return true
	}))
	if !slices.Equal(users, want) {
		x.t.Errorf("OST %d has the users %v, want %v", ost, users, want)
	}
}

// objectCounter counts objects by OST.
type objectCounter map[layout.OSTIndex]int64

func (c objectCounter) Change(was, now *layout.Layout, files int64) {
	for l, n := range map[*layout.Layout]int64{was: -files, now: files} {
		if l == nil {
			continue
		}
		for o := range l.Objects {
			c[o.OST] += n
		}
	}
}

func (x *indexed) count() (c objectCounter) {
	succeeds(x.t, x.h.healing.Count(x.t.Context(), func() heal.Counter {
		c = objectCounter{}
		return c
	}))
	return c
}

func (x *indexed) wantCount(want objectCounter) {
	x.t.Helper()
	if c := x.count(); !maps.Equal(c, want) {
		x.t.Errorf("objects by OST: %v, want %v", c, want)
	}
}

func TestIndexSparesTheInodesOfOtherOSTs(t *testing.T) {
	x := newIndexed(t)
	const each = 2*mdd.InodeScanSlice + 10
	second := x.fill("f", 2*each)
	x.restart(false)
	x.d.inodes.Store(0)
	x.wantCount(objectCounter{0: each, 1: each})
	if n := x.d.inodes.Load(); n != 0 {
		t.Errorf("counting has read %d inodes", n)
	}
	x.wantUsers(1, second...)
	if n := x.d.inodes.Load(); n != each {
		t.Errorf("%d inodes were read for an OST with %d files", n, each)
	}
	var both []fid.FID
	succeeds(t, x.h.healing.ScanOSTs(t.Context(), []layout.OSTIndex{1, 0}, func(f *heal.File) bool {
		both = append(both, f.FID)
		return true
	}))
	if !slices.IsSortedFunc(both, fid.FID.Compare) || len(both) != 2*each || len(slices.Compact(both)) != 2*each {
		t.Errorf("two OSTs have %d files, want %d in order", len(both), 2*each)
	}
}

func TestIndexHasWhatAsksForAnOST(t *testing.T) {
	x := newIndexed(t)
	later := layout.Default()
	later.Components[1].StripeOffset = 1
	setDefault := func(f fid.FID, template []byte) {
		succeeds(t, x.cl.do(wire.OpSetLayout, &wirepb.LayoutRequest{Caller: root.pb(), Seq: uint64(f.Seq), Oid: f.OID, Layout: template}, nil))
	}
	parent := x.cl.must(fid.Root, "parent", dir|0o755)
	setDefault(parent, onOST(1))
	heir := x.cl.must(parent, "heir", dir|0o755)
	small := x.cl.laidOut("small", later.Append(nil))
	x.wantUsers(1, parent, heir, small)
	x.discard()
	x.build()
	x.wantUsers(1, parent, heir, small)
	setDefault(parent, nil)
	succeeds(t, errorOf(x.cl.unlink(root, parent, "heir", true)), errorOf(x.cl.unlink(root, fid.Root, "small", false)))
	x.wantUsers(1)
	x.build()
}

func TestIndexWaitsForTheFormat(t *testing.T) {
	x := newIndexed(t, func(c *cluster) { c.format = func() uint64 { return 4 } })
	second := x.fill("f", 4)
	succeeds(t, errorOf(x.cl.unlink(root, fid.Root, "f0", false)), x.h.healing.BuildIndex(t.Context()))
	x.wantComplete(false)
	x.wantUsers(1, second...)
	x.wantCount(objectCounter{0: 1, 1: 2})
	x.stop()
	x.format = nil
	x.start()
	if n := x.d.steps.Load(); n != 0 {
		t.Errorf("%d steps for tables that older replicas lack", n)
	}
	x.build()
	x.wantUsers(1, second...)
}

// Between any two slices of a build, files come and go on both sides of its cursor, and the MDT restarts.
func TestIndexIsBuiltAcrossChangesAndRestarts(t *testing.T) {
	x := newIndexed(t)
	const files = 2*mdd.InodeScanSlice + 100
	second := x.fill("f", files)
	x.discard()
	starts := 0
	for ; !x.h.ns.Index.Complete(); starts++ {
		ctx, stop := context.WithCancel(t.Context())
		slices := 0
		x.d.beforeThrottle.Store(new(func(caller context.Context) {
			if caller != ctx { // The changelog trims itself after each start.
				return
			}
			slices++
			if slices == max(5-3*starts, 2) { // The first start also empties the tables.
				stop()
			}
		}))
		_ = x.h.healing.BuildIndex(ctx) // It is interrupted.
		x.d.beforeThrottle.Store(nil)
		stop()
		for _, i := range []int{2 * starts, files - 2 - 2*starts} {
			succeeds(t, errorOf(x.cl.unlink(root, fid.Root, fmt.Sprint("f", i), false)))
		}
		second = append(second, x.fill(fmt.Sprint("new", starts, "-"), 2)...)
		x.wantUsers(1, second...)
		x.restart(false)
		x.cl = x.client()
	}
	if starts < 3 {
		t.Errorf("the build has taken only %d starts", starts)
	}
	x.build()
	x.wantUsers(1, second...)
}

func TestIndexAndCountsStayExactUnderLoad(t *testing.T) {
	x := newIndexed(t)
	ofItsOwnShape := func(i int) []byte { return withMirrors(oneStripe(), 1, uint16(2+i)) }
	for i := range 2 * mdd.InodeScanSlice {
		x.cl.laidOut(fmt.Sprint("f", i), ofItsOwnShape(i))
	}
	var load sync.WaitGroup
	var done atomic.Bool
	for w := range 2 {
		cl := x.client()
		load.Go(func() {
			for i := w; i < 400; i += 2 {
				_, created := cl.make(root, fid.Root, fmt.Sprint("g", i), reg|0o644, withLayout(ofItsOwnShape(3*i)))
				_, removed := cl.unlink(root, fid.Root, fmt.Sprint("f", i), false)
				if created != nil || removed != nil {
					t.Error(created, removed)
				}
			}
			done.Store(true)
		})
	}
	var counters []objectCounter
	for len(counters) == 0 || (!done.Load() && len(counters) < 20) {
		x.discard()
		succeeds(t, x.h.healing.BuildIndex(t.Context()))
		counters = append(counters, x.count())
	}
	load.Wait()
	x.build()
	x.discard()
	for _, c := range counters {
		x.wantCount(c)
	}
}

func TestDamagedIndexIsNotTrusted(t *testing.T) {
	x := newIndexed(t)
	second := x.fill("f", 4)
	for _, table := range []store.Table{TablesAt(2).OSTIndex, TablesAt(2).Shapes} {
		x.d.damaged.Store(&table)
		x.wantUsers(1, second...)
		x.wantCount(objectCounter{0: 2, 1: 2})
		if err := x.h.healing.BuildIndex(t.Context()); err == nil {
			t.Error("the index is built in a damaged table")
		}
		x.wantComplete(false)
		x.d.damaged.Store(nil)
		x.build()
	}
}

func TestIndexWaitsForADamagedInode(t *testing.T) {
	x := newIndexed(t)
	second := x.fill("f", 4)
	tx := x.kv.Begin(env.New())
	tx.Put(TablesAt(2).Inode, second[0].AppendKey(nil), []byte{record.InodeVersion})
	got(x.kv.Publish(tx))(t)
	x.discard()
	if err := x.h.healing.BuildIndex(t.Context()); !mdd.IsDamaged(err) {
		t.Errorf("the build ends with %v", err)
	}
	x.wantComplete(false)
	succeeds(t, errorOf(x.cl.unlink(root, fid.Root, "f1", false)), x.h.healing.BuildIndex(t.Context()))
	x.wantComplete(true)
	x.wantUsers(1, second[1])
	got(x.h.countUsage(true))(t) // The damaged inode has kept its charge.
}

func TestRestoreDiscardsTheIndex(t *testing.T) {
	x := newIndexed(t)
	x.settled(x.cl.laidOut("f", twoCopies()))
	logs := osp.TablesAt(store.Table(2 + len(Specs())))
	succeeds(t, PrepareRestored(t.Context(), x.kv, TablesAt(2), 0, logs, time.Now()))
	x.restart(false)
	x.wantComplete(false)
	x.build()
}

func TestCheckVerifiesTheIndex(t *testing.T) {
	tables := TablesAt(2)
	for name, damage := range map[string]func(tx *store.Tx, f fid.FID, shapeKey, shape []byte){
		"a missing entry": func(tx *store.Tx, f fid.FID, _, _ []byte) {
			tx.Delete(tables.OSTIndex, record.AppendUserKey(nil, 1, f))
		},
		"an entry for another OST": func(tx *store.Tx, f fid.FID, _, _ []byte) {
			tx.Put(tables.OSTIndex, record.AppendUserKey(nil, 0, f), []byte{record.UserVersion})
		},
		"an entry without an inode": func(tx *store.Tx, f fid.FID, _, _ []byte) {
			tx.Put(tables.OSTIndex, record.AppendUserKey(nil, 1, fid.FID{Seq: f.Seq, OID: f.OID + 9}), []byte{record.UserVersion})
		},
		"a malformed entry": func(tx *store.Tx, _ fid.FID, _, _ []byte) { tx.Put(tables.OSTIndex, []byte{1}, []byte{1}) },
		"a missing count":   func(tx *store.Tx, _ fid.FID, key, _ []byte) { tx.Delete(tables.Shapes, key) },
		"a wrong count": func(tx *store.Tx, _ fid.FID, key, shape []byte) {
			tx.Delta(tables.Shapes, key, record.AppendShapeValue(nil, 1, shape))
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newIndexed(t)
			second := x.fill("f", 4)
			shape := new(record.Shaper).Of(&x.file(second[0]).Layout)
			key := record.KeyOfShape(shape)
			tx := x.kv.Begin(env.New())
			damage(tx, second[0], key[:], shape)
			got(x.kv.Publish(tx))(t)
			problems := problemsOf(t, x.kv, tables, nil)
			if len(problems) != 1 || problems[0].Kind != ProblemIndex {
				t.Fatalf("the check finds %v", problems)
			}
			got(got(NewRepairer(x.kv, tables, checkKey))(t).Fix(t.Context(), problems[0]))(t)
			x.restart(false)
			x.wantComplete(false)
			x.build()
			x.wantUsers(1, second...)
		})
	}
}
