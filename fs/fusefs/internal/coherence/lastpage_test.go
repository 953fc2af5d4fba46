package coherence

import (
	"slices"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// readFirstPage serves a READ that brings the first page into the cache.
func (k *fakeKernel) readFirstPage() {
	in := &fuse.ReadIn{InHeader: k.send(opRead, k.file.id.Ino()), Size: uint32(pageSize())}
	defer k.cache.Replied(&in.InHeader)
	if _, err := k.cache.Pages.Read(fakeRequest{k.t.Context()}, k.file, in, make([]byte, pageSize())); err != nil {
		k.t.Fatal(err)
	}
	k.hasLastPage.Store(true)
}

// extend writes n bytes at the end of the file past the page cache, and calls beside before their pages are dropped. It reports whether the growth
// has listed the busy threads, which begins with a drop of the attributes.
func (k *fakeKernel) extend(n uint64, beside func()) (listed bool) {
	end := k.file.size
	err := k.write(fuse.WRITE_LOCKOWNER, end, int(n), func() error {
		k.file.size += n
		for _, w := range k.cache.writes.uncached(k.file.id.Ino()) {
			w.executed.Store(true)
		}
		beside()
		k.cache.Pages.DropWritten(k.file.id, end, n)
		return nil
	})
	if err != nil {
		k.t.Fatal(err)
	}
	k.size.Store(k.file.size)
	k.hasLastPage.Store(false)
	k.cache.wait.Wait()
	return slices.Contains(k.take(), "drop attributes")
}

func TestAGrowthListsTheThreadsIfTheKernelHasRemovedTheLastPage(t *testing.T) {
	nothing, read := func(*fakeKernel) {}, (*fakeKernel).readFirstPage
	readAndRemove := func(k *fakeKernel) {
		k.readFirstPage()
		k.hasLastPage.Store(false)
	}
	readAndRecall := func(k *fakeKernel) {
		k.readFirstPage()
		k.cache.Pages.Drop(k.file.id, 0, 0)
	}
	for _, c := range []struct {
		name           string
		before, beside func(*fakeKernel)
		// kernelDrops says that the kernel removes the pages of a write past the cache.
		kernelDrops bool
		bytes       uint64
		lists       bool
	}{
		{"not read", nothing, nothing, true, 100, false},
		{"evicted", read, nothing, false, 100, false},
		{"evicted by a recall", readAndRecall, nothing, false, 100, false},
		{"removed", readAndRemove, nothing, true, 100, true},
		{"removed and read again", readAndRemove, read, true, 100, true},
		{"removed and read again in full", readAndRemove, read, true, pageSize(), true},
		{"perhaps removed during a recall", readAndRecall, nothing, true, 100, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			k := newFakeKernel(t)
			k.cache.features.set(featureDirectMmap, c.kernelDrops)
			k.file.size, k.file.pagedReaders = 100, true
			k.size.Store(100)
			for range 2 { // The pages from before the first growth are not known.
				k.extend(100, func() {})
			}
			c.before(k)
			if listed := k.extend(c.bytes, func() { c.beside(k) }); listed != c.lists {
				t.Errorf("the threads are listed: %v, want %v", listed, c.lists)
			}
			if k.extend(100, func() {}) {
				t.Error("the next growth lists them, although nobody has read")
			}
		})
	}
}
