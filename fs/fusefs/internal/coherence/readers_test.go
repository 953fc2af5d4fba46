package coherence

import (
	"slices"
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
	if f.allHarmless() {
		t.Fatal("the reader was forgotten before its read had begun")
	}
	f.forget(f.list()[0])
	if !f.allHarmless() {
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
		f.noteRunning(r, r.ran+ran, g)
	}
	m.readers.notePadding(readerNode, size+1)
	for _, step := range []struct {
		name     string
		g        growth
		harmless bool
	}{
		{"a growth to the end that the page has", growth{to: size + 1}, false},
		{"a growth in the page", growth{to: size + 2, inPages: true}, false},
		{"a growth that has dropped the page", growth{to: size + 3}, true},
	} {
		run(applyTime, step.g)
		if f.allHarmless() != step.harmless {
			t.Errorf("after %s, harmless is %v", step.name, !step.harmless)
		}
	}
	m.readers.notePadding(readerNode, size+3)
	if f.allHarmless() {
		t.Error("the reader is not awaited after the last page was read again")
	}
	run(longestRead(size+3), growth{to: size + 3})
	if len(f.list()) > 0 {
		t.Error("the reader is kept for longer than any read lasts")
	}
}

func TestMappedWriteLeavesOutOnlyBytesThatItsPagesMayLack(t *testing.T) {
	var writes writeTable
	begin := func(off uint64, size uint32, plan WritePlan) *writing {
		return writes.begin(&fuse.WriteIn{Offset: off, Size: size}, &plan)
	}
	overwrite := begin(100, 2*uint32(pageSize()), WritePlan{})
	begin(0, 50, WritePlan{Append: true})
	secondPage := extent.Extent{Start: pageSize(), End: 2 * pageSize()}
	var noted []*writing
	if _, pending := writes.refill(0, secondPage, &noted); pending != overwrite {
		t.Fatal("a READ does not wait for the overwrite")
	}
	overwrite.executed.Store(true)
	if again, pending := writes.refill(0, secondPage, &noted); !again || pending != nil {
		t.Fatal("a READ is not repeated after the overwrite")
	}
	mapped := begin(0, 3*uint32(pageSize()), WritePlan{Mapped: true})
	want := []extent.Extent{{End: 100}, secondPage, {Start: 2*pageSize() + 100, End: 3 * pageSize()}}
	if got := without(mapped.bytes(), mapped.leaveOut); !slices.Equal(got, want) {
		t.Errorf("the mapped WRITE writes %v, want %v", got, want)
	}
	if later := begin(0, 1, WritePlan{}); !slices.Contains(later.earlier, mapped) {
		t.Error("a later overwrite does not wait for the mapped WRITE")
	}
}
