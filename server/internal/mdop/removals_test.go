package mdop

import (
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// TestRemovalsForget: removals keep what is not on disk and not much more.
func TestRemovalsForget(t *testing.T) {
	var r removals
	key := func(i int) uint64 { return removalKey(fid.Root, record.NameHash(i).Cookie(3)) }
	for i := range 10_000 {
		committed := store.Transno(i / 100 * 100)
		r.add(key(i), record.Stamp{Transno: store.Transno(i + 1), Client: uint64(i)}, committed)
		for _, k := range []int{i, i / 100 * 100} {
			if got, want := r.find(key(k), committed), (record.Stamp{Transno: store.Transno(k + 1), Client: uint64(k)}); got != want {
				t.Fatalf("after %d: %d is %v, want %v", i, k, got, want)
			}
		}
		if got := r.find(key(i), store.Transno(i+1)); got != (record.Stamp{}) {
			t.Fatalf("%d on disk: %v", i, got)
		}
		if i >= 100 {
			if got := r.find(key(i/100*100-1), committed); got != (record.Stamp{}) {
				t.Fatalf("what is on disk is found: %v", got)
			}
		}
	}
	kept := 0
	for i := range r.shards {
		kept += len(r.shards[i].now) + len(r.shards[i].old)
	}
	if kept > 500 {
		t.Errorf("%d removals are kept", kept)
	}
	var keys []uint64
	for i := range 1000 {
		keys = append(keys, key(i), removalKey(fid.FID{Seq: fid.Root.Seq, OID: 2}, record.NameHash(i).Cookie(0)))
	}
	slices.Sort(keys)
	if len(slices.Compact(keys)) != 2000 {
		t.Error("keys of different names are equal")
	}
}
