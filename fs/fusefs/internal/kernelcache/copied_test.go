package kernelcache

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/internal/procfs"
)

func TestReadOfTheLastPageWaitsForAWriteThatHasCopiedIntoIt(t *testing.T) {
	const node = 7
	proc := procfs.Mount()
	defer proc.Close()
	var writes writeTable
	search := copiedWrite{
		node: node, pages: extent.Extent{End: pageSize()}, writes: &writes, proc: proc,
		lock: &inodeLock{granted: make(chan struct{})}, heldForTruncate: func() bool { return false },
	}
	begin := func(offset uint64) *writing {
		return writes.begin(&fuse.WriteIn{InHeader: fuse.InHeader{NodeId: node}, Offset: offset, Size: uint32(pageSize()) + 1}, &WritePlan{Paged: true})
	}
	if search.settled() {
		t.Fatal("the holder of the inode's lock is not known, and the READ does not wait")
	}
	elsewhere := begin(pageSize())
	if !search.settled() {
		t.Error("the READ waits for a write of other pages")
	}
	writes.end(node, elsewhere)
	copied := begin(0)
	read := startWaiting(t, "the READ", func() {
		if err := search.await(t.Context()); err != nil {
			t.Error(err)
		}
	})
	copied.executed.Store(true)
	<-read
}
