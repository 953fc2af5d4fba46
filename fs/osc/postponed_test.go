package osc

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
)

func TestDropWaitsForThePostponedWritesOfItsPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k Kernel
		var running sync.WaitGroup
		var order []string
		file, page := fid.FID{Seq: fid.SeqFirst, OID: 1}, extent.Extent{Start: 4096, End: 8192}
		back := make(chan struct{})
		older := k.Postpone(file, page, func() {
			<-back
			order = append(order, "older")
		})
		running.Go(k.Postpone(file, page, func() { order = append(order, "newer") }))
		running.Go(older)
		running.Go(func() {
			k.Drop(context.Background(), file, []extent.Extent{{End: extent.EOF}})
			order = append(order, "drop")
		})
		k.Drop(context.Background(), file, []extent.Extent{{End: page.Start}}) // Other pages wait for nothing.
		synctest.Wait()
		close(back)
		running.Wait()
		if want := []string{"older", "newer", "drop"}; !slices.Equal(order, want) || k.HasPostponed(file) {
			t.Errorf("the order is %v, want %v; writes left: %v", order, want, k.HasPostponed(file))
		}
	})
}

func TestPostponedBytesAreBounded(t *testing.T) {
	var k Kernel
	file, page := fid.FID{Seq: fid.SeqFirst, OID: 1}, extent.Extent{End: 4096}
	all := k.Postpone(file, extent.Extent{End: postponedMax}, func() {})
	if k.Postpone(file, page, func() {}) != nil {
		t.Fatal("a write beyond the bound is postponed")
	}
	all()
	if k.Postpone(file, page, func() {}) == nil {
		t.Error("the bytes of a write that has ended still count")
	}
}
