package cluster_test

import (
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
)

// TestReaderPastTheCacheCountsOnceThereArePages: splice(2) takes the pages that another handle has left, and sends no request.
func TestReaderPastTheCacheCountsOnceThereArePages(t *testing.T) {
	m := newCluster(t, clusterOptions{}).sharer(t)
	writer := m.create("f", syscall.O_WRONLY|syscall.O_APPEND)
	defer writer.Release()
	expect := func(when string, want bool) {
		t.Helper()
		if got := writer.HasPagedReaders(); got != want {
			t.Errorf("%s: HasPagedReaders is %v, want %v", when, got, want)
		}
	}
	bypassing, err := m.Open(t.Context(), &root, writer.FID(), syscall.O_RDONLY, new(attr.Attr))
	must(t, err)
	bypassing.SparePages()
	expect("without pages", false)

	paged, err := m.Open(t.Context(), &root, writer.FID(), syscall.O_RDONLY, new(attr.Attr))
	must(t, err)
	paged.UsePages(t.Context(), syscall.O_RDONLY)
	_, err = paged.Read(t.Context(), make([]byte, 4096), 0)
	must(t, err)
	paged.Release()
	expect("with pages", true)

	bypassing.Release()
	expect("without a reader", false)
}
