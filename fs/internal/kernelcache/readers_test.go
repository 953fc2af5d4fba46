package kernelcache

import (
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/puzpuzpuz/xsync/v4"

	"github.com/strakefs/strake/fs/extent"
)

const readerNode, readerThread = 7, 42

// announcedReader returns a mount whose table has one reader, with the request that has shown it.
func announcedReader() (*mount, *fileReaders, *fuse.InHeader) {
	m := &mount{seesThreads: true, readers: readerTable{byNode: xsync.NewMap[uint64, *fileReaders]()}}
	h := &fuse.InHeader{Opcode: opGetattr, Unique: 1, NodeId: readerNode}
	h.Pid = readerThread
	m.noteReader(h, true)
	return m, m.readers.of(readerNode), h
}

func TestReaderThatSleepsForItsReplyIsNotForgotten(t *testing.T) {
	m, f, h := announcedReader()
	asleep := f.list()[0]
	m.readers.replied(h)
	f.forget(asleep)
	if f.allClear() {
		t.Fatal("the reader was forgotten before its read had begun")
	}
	f.forget(f.list()[0])
	if !f.allClear() {
		t.Error("the reader is not forgotten, although it slept after its reply")
	}
}

func TestLongReadIsAwaitedOnlyWhileTheLastPageMayBeCached(t *testing.T) {
	const size = 1 << 30
	m, f, h := announcedReader()
	m.readers.replied(h)
	run := func(ran time.Duration, g growth) {
		r := f.list()[0]
		r.ran = time.Second
		f.ranOn(r, r.ran+ran, g)
	}
	m.readers.notePadding(readerNode, size+1)
	for _, step := range []struct {
		name  string
		g     growth
		clear bool
	}{
		{"a growth to the end that the page has", growth{to: size + 1}, false},
		{"a growth in the page", growth{to: size + 2, inPages: true}, false},
		{"a growth that has dropped the page", growth{to: size + 3}, true},
	} {
		run(applyTime, step.g)
		if f.allClear() != step.clear {
			t.Errorf("after %s, clear is %v", step.name, !step.clear)
		}
	}
	m.readers.notePadding(readerNode, size+3)
	if f.allClear() {
		t.Error("the reader is not awaited after the last page was read again")
	}
	run(longestRead(size+3), growth{to: size + 3})
	if len(f.list()) > 0 {
		t.Error("the reader is kept for longer than any read lasts")
	}
}

func TestMappedWriteLeavesOutTheBytesOfRivals(t *testing.T) {
	w := &writing{off: 100, end: 200, rivals: []*writing{{off: 190, end: 300}, {off: 120, end: 130}, {off: 50, end: 110}, {off: 125, end: 128}}}
	got := uncovered(w)
	if len(got) != 2 || got[0] != (extent.Extent{Start: 110, End: 120}) || got[1] != (extent.Extent{Start: 130, End: 190}) {
		t.Errorf("it writes %v", got)
	}
}
