package remover

import (
	"os"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/internal/procfs"
)

func TestWhatBeginsARemoval(t *testing.T) {
	last := time.Now()
	for _, c := range []struct {
		name   string
		walked bool
		dir    uint64
		listed time.Time
		want   uint64
	}{
		{name: "more names without a listing", dir: 1},
		{name: "a pause within a directory", walked: true, dir: 1, listed: last.Add(-time.Second)},
		{name: "the next directory of a walk", walked: true, dir: 2, listed: last.Add(30 * time.Second)},
		{name: "a file and then a tree beside it", dir: 2, listed: last.Add(time.Millisecond)},
		{name: "a file and then its directory", dir: 1, listed: last.Add(time.Millisecond), want: 1},
		{name: "a file and later a tree", dir: 2, listed: last.Add(stepGap), want: 1},
		{name: "a second walk much later", walked: true, dir: 2, listed: last.Add(idleGap), want: 1},
	} {
		h := history{last: last, dir: 1, walked: c.walked}.step(c.dir, c.listed, last.Add(time.Hour))
		if h.serial != c.want {
			t.Errorf("%s: serial %d, want %d", c.name, h.serial, c.want)
		}
	}
}

func TestIdentity(t *testing.T) {
	proc := procfs.Mount()
	if proc == nil {
		t.Skip("needs /proc")
	}
	defer proc.Close()
	tracker := New(proc)
	self := uint32(os.Getpid())
	earlier, _ := readTask(proc, self)
	earlier.startTicks--
	tracker.threads[self] = caller{earlier, earlier}
	if now, ok := tracker.command(self); !ok || now == earlier {
		t.Errorf("a reused pid is taken for %+v", now)
	}
	if r := tracker.Removing(self, 1, "db-journal"); !r.Temporary || r.PID != self {
		t.Errorf("the journal of a crashed process: %+v", r)
	}
	if r := tracker.Removing(0, 1, "f"); r.Removal != 0 {
		t.Errorf("a caller outside the pid namespace: %+v", r)
	}
}

func TestNotesDoNotAllocate(t *testing.T) {
	tracker := New(nil)
	allocs := testing.AllocsPerRun(100, func() {
		tracker.Created(1, 1, "f")
		tracker.Listed(1, 1)
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}
