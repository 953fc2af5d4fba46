package mdd_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd"
	mddlog "github.com/strakefs/strake/server/internal/mdd/changelog"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// build makes a root with count names, all in one run, on a new device. Every third name is removed again, which leaves gaps for later ones.
func build(t *testing.T, by mdd.Origin, count int) *mdd.Txn { return buildBy(t, by, count, false) }

// buildBy is build, with compound in one transaction.
func buildBy(t *testing.T, by mdd.Origin, count int, compound bool) *mdd.Txn {
	dev, err := memdev.Open(memdev.NewDisk(), memdev.Options{Specs: []store.Spec{
		{Name: "inode", Merger: record.InodeMerger{}}, {Name: "dirent"}, {Name: "sequence", Merger: record.UseMerger{}},
		{Name: "usage", Merger: quota.UsageMerger{}}, {Name: "changelog"}, {Name: "changelog_users"},
	}})
	must(t, err)
	t.Cleanup(func() { dev.Close() })
	ns, err := mdd.New(dev, mdd.Tables{Inode: 0, Dirent: 1, Sequence: 2, Usage: 3}, make([]byte, 16), dev.Publish)
	must(t, err)
	ns.Key.Mask = 1
	ns.Changelog, err = mddlog.Open(t.Context(), mddlog.Options{Device: dev, Records: 4, Users: 5, Publish: dev.Publish, Clock: time.Now})
	must(t, err)
	txn := ns.NewTxn()
	publish := func() {
		if compound {
			return
		}
		_, err := txn.Publish()
		must(t, err)
		txn.Begin(by)
	}
	var n record.Inode
	root := mdd.BlankInode(fid.Root, attr.TypeDir|0o777, by.Now)
	if txn.Begin(by); compound {
		txn.BeginCompound(by)
	}
	txn.PutNew(&root)
	publish()
	for i := range count {
		a := mdd.CreateArgs{FID: fid.FID{Seq: fid.SeqFirst, OID: uint32(i + 1)}, Name: fmt.Append(nil, i), Mode: attr.TypeFifo | 0o644}
		free, err := txn.FreeSlot(fid.Root, a.Name)
		must(t, err)
		must(t, txn.NewInode(&n, &root, &a))
		must(t, txn.Create(&n, &root, &a, &free, nil))
		publish()
		if i%3 == 2 {
			d, _, err := txn.Lookup(fid.Root, fmt.Append(nil, i-2))
			must(t, err)
			must(t, txn.Get(d.Child, &n))
			must(t, txn.Unlink(&root, &n, &d, false))
			publish()
		}
	}
	compound = false
	publish()
	return txn
}

// TestReplayIsTheSameCall: the same calls with the same origin store the same bytes, without a request, a handler or a lock.
func TestReplayIsTheSameCall(t *testing.T) {
	dump := func(txn *mdd.Txn) (all []string) {
		for table := range store.Table(4) {
			must(t, txn.NS.KV.Scan(txn.Env, table, nil, nil, func(k, v []byte) bool {
				all = append(all, fmt.Sprintf("%d %x %x", table, k, v))
				return true
			}))
		}
		return all
	}
	by := mdd.Origin{Now: attr.Time{Sec: 7}, Client: 3, Cred: &attr.Cred{UID: 1000, GID: 100, Umask: 0o22}}
	first := dump(build(t, by, 9))
	by.Replay = true
	if replayed := dump(build(t, by, 9)); len(first) == 0 || !slices.Equal(first, replayed) {
		t.Errorf("first run:\n%v\nreplay:\n%v", first, replayed)
	}
}

// TestRunReusesOrdinals: a new name takes the lowest free ordinal of its run, ordinal 0 too.
func TestRunReusesOrdinals(t *testing.T) {
	txn := build(t, mdd.Origin{Cred: &attr.Cred{}}, 31)
	entries, err := txn.ReadDir(&mdd.Batch{}, fid.Root, record.FirstCookie, record.CookieLimit)
	must(t, err)
	if len(entries) != 21 {
		t.Fatalf("%d entries, want 21", len(entries))
	}
	for i, d := range entries {
		if d.Cookie%record.Ordinals != uint64(i) || !txn.LeadsTo(fid.Root, d.Name, d.Child) {
			t.Errorf("entry %d, %s, has cookie %#x or is not found", i, d.Name, d.Cookie)
		}
	}
}

// TestCompoundSeesItsSteps: names of one hash get the places that they get one transaction at a time.
func TestCompoundSeesItsSteps(t *testing.T) {
	var listings [2]string
	for i, compound := range []bool{false, true} {
		txn := buildBy(t, mdd.Origin{Cred: &attr.Cred{}}, 30, compound)
		entries, err := txn.ReadDir(new(mdd.Batch), fid.Root, 0, 1<<63)
		must(t, err)
		for _, d := range entries {
			listings[i] += fmt.Sprintln(string(d.Name), d.Cookie, d.Child, d.Run)
		}
	}
	if listings[0] != listings[1] || listings[0] == "" {
		t.Errorf("compound:\n%s\nwant:\n%s", listings[1], listings[0])
	}
}
