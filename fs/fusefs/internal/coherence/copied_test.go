package coherence

import (
	"testing"
	"testing/synctest"
	"time"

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

// busyHost has 50 runnable threads, whose descriptors take a third of a second to list, as those of a server do. None has the file open.
// The first one is starved, and the others run.
type busyHost struct{ began time.Time }

const starvedThread = 1 << 30

func (busyHost) BusyThreads() (busy []uint32) {
	for n := range uint32(50) {
		busy = append(busy, starvedThread+n)
	}
	return busy
}

func (h busyHost) State(thread uint32) procfs.ThreadState {
	if thread == starvedThread {
		return procfs.ThreadState{Code: 'R', Ran: 1}
	}
	return procfs.ThreadState{Code: 'R', Ran: time.Since(h.began) / 25}
}

func (busyHost) MayHaveOpen(uint32, uint64) bool {
	<-time.After(time.Second / 3)
	return false
}

func TestReadDoesNotListTheDescriptorsOfEveryBusyThread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := busyHost{began: time.Now()}
		search := copiedWrite{
			node: 7, pages: extent.Extent{End: pageSize()}, writes: new(writeTable), proc: host,
			lock: &inodeLock{granted: make(chan struct{})}, heldForTruncate: func() bool { return false },
		}
		if err := search.await(t.Context()); err != nil || time.Since(host.began) > time.Second {
			t.Errorf("the READ has waited for %v, with the error %v", time.Since(host.began), err)
		}
	})
}
