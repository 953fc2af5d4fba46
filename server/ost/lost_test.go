package ost_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
	"github.com/strakefs/strake/store/memdev"
)

// TestLostRecordsCostNoBytes: whichever table is lost, the OST starts, serves its objects, makes and destroys some; and Rebuild gives it whole
// tables again.
func TestLostRecordsCostNoBytes(t *testing.T) {
	all := []string{"objects", "sums", "hot", "groups", "usage", "ost_meta", "limited", "unsummed", "scrub"}
	cases := [][]string{all}
	for _, table := range all[:6] {
		cases = append(cases, []string{table})
	}
	for _, tables := range cases {
		for _, crash := range []bool{false, true} {
			t.Run(fmt.Sprint(tables, " crash ", crash), func(t *testing.T) { loseTables(t, tables, crash) })
		}
	}
}

func loseTables(t *testing.T, tables []string, crash bool) {
	f, data := newFaulty(t, ost.Options{}), noise(1, 3*block+5)
	for id := uint64(1); id <= 3; id++ {
		must(f.c.write(id, 0, data))
	}
	if f.ok(f.c.sync(0)); crash {
		f.device.Crash()
	}
	seen := &wirepb.Position{Incarnation: f.ost.Instance(), Committed: uint64(f.ost.Committed())}
	f.restart(func() {
		for _, table := range tables {
			f.loseKeys(table, nil, nil)
		}
	})
	f.c.wantBytes(1, 0, data)
	if slices.Equal(tables, []string{"sums"}) {
		f.wantLedger(scrub.KindRecord)
	}
	if slices.Contains(tables, "ost_meta") { // A damaged fence is not an absent one.
		_, err := f.connectAs(mdtStart{epoch: 1, uuid: 9, proof: &wirepb.Proof{}})
		wantKind(t, err, status.Refused)
	}
	mdt := must(f.connectAs(mdtStart{uuid: 1, proof: &wirepb.Proof{Ost: seen}}))
	if last := must(mdt.precreate(0)); last != 8 {
		t.Fatalf("the last object is %d", last)
	}
	must(mdt.precreate(10))
	must(mdt.destroy(2))
	must(f.c.write(10, 1<<20, data))
	f.c.wantBytes(10, 1<<20-block, append(make([]byte, block), data...))
	f.restart(func() {
		f.ok(ost.NewRepairer(f.wrap(f.device)).Rebuild(t.Context()))
		f.forgetDamage()
		if found := f.problems(); len(found) > 0 {
			t.Errorf("after the rebuild: %+v", found[0])
		}
	})
	f.c.wantBytes(3, 0, data)
	f.scrub()
	f.wantLedger()
	f.restart(func() { f.flip(3, 0); f.flip(10, 0) })
	f.c.wantEIO(3, 0, 1)
	f.c.wantEIO(10, 0, 1)
	f.c.wantBytes(1, 0, data)
	if must(f.c.glimpse(2)).Exists {
		t.Error("a destroyed object is there")
	}
}

// TestStartFromNothingButFiles: a database that is new does not give the ids of the files again.
func TestStartFromNothingButFiles(t *testing.T) {
	f, data := written(t, 5000, func(f *faulty) {
		for _, spec := range ost.Specs() {
			f.loseKeys(spec.Name, nil, nil)
		}
		f.forgetDamage()
	})
	if last := must(f.mdt().precreate(0)); last != 8 || !f.urgent() {
		t.Errorf("the last object is %d; urgent %v", last, f.urgent())
	}
	f.c.wantBytes(1, 0, data)
	f.scrub()
	f.flip(1, 1)
	f.c.wantEIO(1, 0, 1)
}

// rolledBack is a device whose database is older than its files.
type rolledBack struct {
	*boltdev.Device
	noted bool
}

func (d *rolledBack) RolledBack() (boltdev.Restored, bool) { return boltdev.Restored{}, !d.noted }
func (d *rolledBack) TakenNote() error                     { d.noted = true; return nil }

// TestRollbackTrustsOnlyChangedFiles: what was changed or made since reads as it is, and older damage is still found.
func TestRollbackTrustsOnlyChangedFiles(t *testing.T) {
	dir, data := t.TempDir(), noise(1, 5000)
	run := func(back bool, fn func(n *node, dev store.Device)) {
		dev := must(boltdev.Open(boltdev.Options{Dir: dir, Specs: ost.Specs(), Label: store.Label{FSName: "strake", Kind: store.KindOST}}))
		d := &rolledBack{Device: dev, noted: !back}
		n := &node{t: t, disk: memdev.NewDisk(), pipe: rpc.NewPipe(), wrap: func(store.Device) store.Device { return d }}
		n.start()
		fn(n, d)
		n.stop()
		if n.ok(dev.Close()); !d.noted {
			t.Error("the OST has not taken note")
		}
	}
	run(false, func(n *node, dev store.Device) {
		must(n.connect(rpc.KindMDT, 1).precreate(4))
		c := n.connect(rpc.KindClient, 2)
		for id := uint64(1); id <= 4; id++ {
			must(c.write(id, 0, data))
		}
		onDisk(t, dev.Objects(), 1, flipAt(3))
		<-time.After(50 * time.Millisecond) // More than a tick of the clock that stamps files.
	})
	older := must(os.ReadFile(filepath.Join(dir, "meta.db")))
	run(false, func(n *node, _ store.Device) {
		mdt, c := n.connect(rpc.KindMDT, 1), n.connect(rpc.KindClient, 2)
		must(mdt.precreate(6))
		must(c.write(2, 10, data))
		n.ok(c.truncate(3, 7))
		must(mdt.destroy(4))
		must(c.write(6, 0, data))
	})
	if err := os.WriteFile(filepath.Join(dir, "meta.db"), older, 0o600); err != nil {
		t.Fatal(err)
	}
	run(true, func(n *node, _ store.Device) {
		c := n.connect(rpc.KindClient, 2)
		c.wantEIO(1, 0, 1)
		c.wantBytes(2, 10, data)
		c.wantBytes(3, 0, data[:7])
		c.wantBytes(6, 0, data)
		n.scrub()
		n.wantLedger(scrub.KindChecksum)
		if last := must(n.connect(rpc.KindMDT, 1).precreate(0)); last != 6 {
			t.Errorf("the last object is %d", last)
		}
	})
}

// TestRepairMakesNoZeros: the check names each damage, and a file that is made anew gives EIO.
func TestRepairMakesNoZeros(t *testing.T) {
	f := newFaulty(t, ost.Options{})
	for id := uint64(1); id <= 4; id++ {
		must(f.c.write(id, 0, noise(id, 3*block)))
	}
	f.stop()
	f.offline(func() {
		f.flip(1, block)
		f.onFile(2, func(h store.Object) error { return h.Truncate(10) })
		f.ok(errors.Join(f.device.Objects().Remove(fid.ObjectID{ID: 3}), f.device.Objects().Remove(fid.ObjectID{ID: 5})))
	})
	kinds := func() (s string) {
		for _, d := range f.checkData() {
			s += fmt.Sprintf("%d %s at %d, ", d.ID.ID, d.Kind, d.Offset)
		}
		return s
	}
	if got, want := kinds(), "1 damaged-data at 4096, 2 short-object at 10, 3 missing-object at 0, "; got != want {
		t.Fatalf("found %q", got)
	}
	f.offline(func() {
		r := ost.NewRepairer(f.device)
		must(r.Remake(t.Context(), ost.Object{ID: fid.ObjectID{ID: 3}}))
		must(r.Remake(t.Context(), ost.Object{ID: fid.ObjectID{ID: 5}, Size: 77}))
		f.ok(r.SetObject(t.Context(), ost.Object{ID: fid.ObjectID{ID: 2}, Size: 10}))
	})
	if got, want := kinds(), "1 damaged-data at 4096, 2 short-object at 10, 3 damaged-data at 0, 5 damaged-data at 0, "; got != want {
		t.Fatalf("after the repair: %q", got)
	}
	f.restart(nil)
	f.c.wantEIO(2, 10, 1)
	f.c.wantEIO(3, 3*block-1, 1)
	f.c.wantEIO(5, 76, 1)
}

// onBolt runs fn with an OST on the data directory dir, and reports whether its database could be opened.
func onBolt(t *testing.T, dir string, fn func(*node)) bool {
	dev, err := boltdev.Open(boltdev.Options{Dir: dir, Specs: ost.Specs(), Label: store.Label{FSName: "strake", Kind: store.KindOST}})
	if err != nil {
		return false
	}
	n := &node{t: t, disk: memdev.NewDisk(), pipe: rpc.NewPipe(), wrap: func(store.Device) store.Device { return dev }}
	n.start()
	fn(n)
	n.stop()
	n.ok(dev.Close())
	return true
}

// TestZeroedPagesOfTheDatabase: whichever page goes, every object reads right, before the salvage and after it, and has its sums again after a scrub.
func TestZeroedPagesOfTheDatabase(t *testing.T) {
	const objects = 40
	whole, data := t.TempDir(), noise(1, 20*block+5)
	onBolt(t, whole, func(n *node) {
		must(n.connect(rpc.KindMDT, 1).precreate(objects))
		c := n.connect(rpc.KindClient, 2)
		for id := uint64(1); id <= objects; id++ {
			must(c.write(id, 0, data))
		}
	})
	readAll := func(n *node) {
		c := n.connect(rpc.KindClient, 2)
		for id := uint64(2); id <= objects; id++ {
			c.wantBytes(id, 0, data)
		}
	}
	db := must(os.ReadFile(filepath.Join(whole, "meta.db")))
	var pages []int
	for at := 0; at < len(db); at += block {
		if slices.ContainsFunc(db[at:at+block], func(b byte) bool { return b != 0 }) {
			pages = append(pages, at)
		}
	}
	if rand.Shuffle(len(pages), func(i, j int) { pages[i], pages[j] = pages[j], pages[i] }); testing.Short() {
		pages = pages[:1]
	}
	for _, at := range pages {
		t.Run(fmt.Sprint("page ", at/block), func(t *testing.T) {
			dir := t.TempDir()
			if err := errors.Join(os.CopyFS(filepath.Join(dir, "O"), os.DirFS(filepath.Join(whole, "O"))),
				os.WriteFile(filepath.Join(dir, "meta.db"), slices.Concat(db[:at], make([]byte, block), db[at+block:]), 0o600)); err != nil {
				t.Fatal(err)
			}
			onBolt(t, dir, func(n *node) {
				readAll(n)
				mdt := n.connect(rpc.KindMDT, 1)
				must(mdt.precreate(objects + 1))
				must(mdt.destroy(1))
				must(n.connect(rpc.KindClient, 3).write(objects+1, 0, data))
			})
			must(boltdev.Salvage(dir, ost.Specs()))
			dev := must(boltdev.Open(boltdev.Options{Dir: dir, Specs: ost.Specs()}))
			if err := errors.Join(ost.NewRepairer(dev).Rebuild(t.Context()), dev.ForgetDamage(), dev.Close()); err != nil {
				t.Fatal(err)
			}
			started := onBolt(t, dir, func(n *node) {
				readAll(n)
				n.scrub()
				n.wantLedger()
				c := n.connect(rpc.KindClient, 3)
				for id := uint64(2); id <= objects; id++ {
					onDisk(t, n.wrap(nil).Objects(), id, flipAt(block))
					c.wantEIO(id, block, 1)
				}
			})
			if !started {
				t.Error("the salvaged database cannot be opened")
			}
		})
	}
}

// TestSumsTakeLittleRoom: 0.3 % of the data at most, the database's free pages included. A MiB whose last block is written has a full record.
func TestSumsTakeLittleRoom(t *testing.T) {
	if testing.Short() {
		t.Skip("it makes a hundred commits")
	}
	const objects, mib = 8, 400
	dir := t.TempDir()
	onBolt(t, dir, func(n *node) {
		must(n.connect(rpc.KindMDT, 1).precreate(objects))
		c := n.connect(rpc.KindClient, 2)
		for i := range uint64(objects * mib) {
			if must(c.write(1+i%objects, (i/objects+1)<<20-1, []byte{1})); i%32 == 0 {
				n.ok(c.sync(0))
			}
		}
	})
	used := 0
	for page := range slices.Chunk(must(os.ReadFile(filepath.Join(dir, "meta.db"))), block) {
		if slices.ContainsFunc(page, func(b byte) bool { return b != 0 }) {
			used += block
		}
	}
	share := 100 * float64(used) / (objects * mib << 20)
	if t.Logf("%.3f %% of the data", share); share > 0.3 {
		t.Error("too much")
	}
}
