package ofd

import (
	"cmp"
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
	"github.com/strakefs/strake/store/memdev"
)

// testSpecs are the tables of a device for tests.
func testSpecs() []store.Spec { return slices.Concat(target.Specs(), Specs()) }

func inMemory(t testing.TB) store.Device {
	t.Helper()
	dev, err := memdev.Open(memdev.NewDisk(), memdev.Options{Specs: testSpecs(), CommitInterval: -1})
	if err != nil {
		t.Fatal(err)
	}
	return dev
}

func onDisk(t testing.TB) store.Device {
	t.Helper()
	dev, err := boltdev.Open(boltdev.Options{
		Dir:   filepath.Join(t.TempDir(), "ost"),
		Specs: testSpecs(),
		Label: store.Label{FSName: "strake", Kind: store.KindOST},
	})
	if err != nil {
		t.Fatal(err)
	}
	return dev
}

// noHistory is a History that stores nothing.
type noHistory struct{}

func (noHistory) Load(store.KV, uint64, bool) error { return nil }
func (noHistory) UnusedTransnos() uint64            { return 0 }
func (noHistory) NextBaselines() Baselines          { return Baselines{} }
func (noHistory) Put(*store.Tx, uint64, Baselines)  {}

// userAccounts follows what all users together are charged.
type userAccounts struct{ bytes, objects atomic.Int64 }

func (a *userAccounts) Load(id quota.ID, bytes, objects int64) {
	if id.Kind == quota.User {
		a.Charge(quota.Owner{}, bytes, objects)
	}
}

func (a *userAccounts) Charge(_ quota.Owner, bytes, objects int64) {
	a.bytes.Add(bytes)
	a.objects.Add(objects)
}

func (a *userAccounts) Move(_, _ quota.Owner, _ int64) {}

// start recovers an OFD on a device, and fills in the options that o lacks. No test may find damage. The committer does not
// run, so tests say when to commit.
func start(t testing.TB, dev store.Device, o Options) (*OFD, error) {
	o.Name = "strake-OST0000"
	o.Device = dev
	o.Publish = store.KV.Publish
	o.Log = slog.New(slog.DiscardHandler)
	o.CommitBytes = 32 << 20
	o.FreshMax = cmp.Or(o.FreshMax, 65536)
	o.MaxOpen = cmp.Or(o.MaxOpen, 2048)
	o.Memory = cmp.Or[Budget](o.Memory, target.NewBudget(0))
	o.Accounts = cmp.Or[Accounts](o.Accounts, new(userAccounts))
	o.Tunables = new(Tunables)
	o.History = noHistory{}
	o.Report = func(d Damage) { t.Errorf("damage is reported: %+v", d) }
	o.Destroyed = func(*env.Env, fid.ObjectID) {}
	o.Failed = func() {}
	d := New(context.Background(), o)
	if err := d.Recovery.Run(t.Context()); err != nil {
		return nil, err
	}
	if err := d.Accounting.Load(); err != nil {
		return nil, err
	}
	return d, d.Recovery.Finish(t.Context())
}

// bare is an OFD with count objects, which is closed with its device when the test ends.
func bare(t testing.TB, dev store.Device, count uint64, o Options) *OFD {
	t.Helper()
	d, err := start(t, dev, o)
	if err != nil {
		t.Fatal(err)
	}
	memory := d.Cache.budget.(*target.Budget)
	memory.Join(d.Cache)
	t.Cleanup(func() {
		if err := d.Close(context.Background()); err != nil {
			t.Error(err)
		}
		memory.Leave(d.Cache)
		if err := dev.Close(); err != nil {
			t.Error(err)
		}
	})
	for last := d.Groups.LastID(0); last < count; {
		if last, err = d.Allocator.Precreate(t.Context(), 0, 0, min(count, last+PrecreateMax)); err != nil {
			t.Fatal(err)
		}
	}
	return d
}
