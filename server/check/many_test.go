package check_test

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/check"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/mdt"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var key = []byte("0123456789abcdef")

// fill makes the folders of an MDT and an OST with n files of one stripe each, in /lost+found, straight in the store.
func fill(t testing.TB, base string, n int) {
	t.Helper()
	ctx := context.Background()
	open := func(name string, kind store.TargetKind, specs []store.Spec) *boltdev.Device {
		d, err := boltdev.Open(boltdev.Options{Dir: filepath.Join(base, name), Specs: specs,
			Label: store.Label{FSName: "strake", Kind: kind, UUID: name, FSKey: key}})
		must(t, err)
		return d
	}
	m, o := open("mdt0", store.KindMDT, check.MDTSpecs()), open("ost0", store.KindOST, ost.Specs())
	ns, err := mdd.New(m, mdd.Tables(mdt.TablesAt(0)), key, m.Publish)
	must(t, err)
	must(t, ns.Index.Build(ctx))
	rm, err := mdt.NewRepairer(m, mdt.TablesAt(0), key)
	must(t, err)
	must(t, rm.Prepare(nil))
	_, err = rm.Fix(ctx, &mdt.Problem{Kind: mdt.ProblemRoot, FID: fid.Root})
	must(t, err)
	ro := ost.NewRepairer(o)
	ids := make([]fid.ObjectID, 0, 4096)
	for i := 1; i <= n; i++ {
		id := fid.ObjectID{ID: uint64(i)}
		ids = append(ids, id)
		if len(ids) == cap(ids) || i == n {
			must(t, o.Objects().Create(ids))
			ids = ids[:0]
		}
		f, err := rm.Adopt(ctx, fmt.Sprintf("f%d", i), layout.Stripe{Object: id}, mdt.File{UID: uint32(i % 10)})
		must(t, err)
		must(t, ro.SetObject(ctx, ost.Object{ID: id, Owner: f, Owned: true, UID: uint32(i % 10)}))
	}
	must(t, ro.SetLast(ctx, 0, uint64(n)))
	k, v := osp.PutLastUsed(0, uint64(n))
	for i, s := range check.MDTSpecs() {
		if s.Name == "ost_last_used" {
			must(t, rm.Put(ctx, store.Table(i), k, v))
		}
	}
	for _, d := range []*boltdev.Device{m, o} {
		l := d.Label()
		l.Index = 0
		must(t, d.SetLabel(l))
		must(t, d.Close())
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestMemoryIsBounded checks 1,024 files and 10,240, in a soak run 500,000 and 5 million. The heap that stays allocated must not double.
func TestMemoryIsBounded(t *testing.T) {
	files := 1024
	if os.Getenv("STRAKE_SOAK") != "" {
		files = 500_000
	}
	few := heapOfCheck(t, files)
	many := heapOfCheck(t, 10*files)
	// At the small size the buffers for reading objects would hide a check that keeps a node or a ref for each file.
	if eachFile := (many - few) / int64(9*files); many > 2*few || eachFile >= 32 {
		t.Errorf("%d bytes for %d files, and %d for ten times as many", few, files, many)
	}
}

// heapOfCheck returns the most bytes that a check has had in use in the heap, at some points of each step.
func heapOfCheck(t *testing.T, files int) (most int64) {
	base := t.TempDir()
	fill(t, base, files)
	before := heap()
	set, err := check.Open([]string{base}, false)
	must(t, err)
	began := time.Now()
	sum, err := set.Check(t.Context(), check.Options{
		Report: func(f check.Finding) { t.Errorf("%+v", f) },
		Progress: func(_ string, n uint64) {
			if n >= 1024 && bits.OnesCount64(n) == 1 {
				most = max(most, heap()-before)
			}
		},
	})
	must(t, errors.Join(err, set.Close()))
	t.Logf("%d files checked in %v, with %d KiB of heap at most", files, time.Since(began), most>>10)
	if n := uint64(files); sum.Files != n || sum.Inodes != n+2 || sum.Objects != n {
		t.Errorf("%+v", sum)
	}
	return most
}

func heap() int64 {
	runtime.GC()
	runtime.GC() // The second one empties the pools.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// FuzzDump: whatever stands in a table, it is shown.
func FuzzDump(f *testing.F) {
	f.Add(byte(0), fid.Root.AppendKey(nil), []byte{1})
	f.Add(byte(6), []byte("0123456789abcdef01"), make([]byte, 40))
	base := f.TempDir()
	fill(f, base, 1)
	f.Fuzz(func(t *testing.T, table byte, key, value []byte) {
		if len(key) == 0 || len(key) > 1000 {
			return
		}
		for name, specs := range map[string][]store.Spec{"mdt0": check.MDTSpecs(), "ost0": ost.Specs()} {
			dir := filepath.Join(base, name)
			d, err := boltdev.Open(boltdev.Options{Dir: dir, Specs: specs})
			must(t, err)
			at := store.Table(int(table) % len(specs))
			tx := d.Begin(env.New())
			tx.Put(at, key, value)
			_, err = d.Publish(tx)
			must(t, errors.Join(err, d.Close()))
			set, err := check.Open([]string{dir}, false)
			must(t, err)
			for _, dump := range set.Dumps() {
				if _, err := dump.Head(t.Context()); err != nil {
					t.Error(err)
				}
				must(t, dump.Table(t.Context(), specs[at].Name, func(f check.Fields) bool {
					_, err := f.MarshalJSON()
					must(t, err)
					return true
				}))
			}
			must(t, set.Close())
		}
	})
}
