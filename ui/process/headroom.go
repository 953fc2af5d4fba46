package process

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// A busy process may gather the garbage of headroomTime before it collects, headroomMax bytes at most.
const (
	headroomTime = 2 * time.Second
	headroomMax  = 64 << 20
)

// gcPercent is the GOGC for a process with so much live heap, which has allocated total bytes so far and perSecond of late. A start allocates
// fast and little, and gets no headroom for it.
func gcPercent(live, total uint64, perSecond float64) int {
	const leastHeap = 4 << 20 // the runtime's, which it scales by GOGC too
	room := min(perSecond*headroomTime.Seconds(), float64(total)/8, headroomMax)
	return max(100, int(100*room/float64(max(live, leastHeap))))
}

// KeepHeadroom makes collections rarer while the program allocates fast: a heap of a few MiB is otherwise collected many times a second, and
// loses its pools each time. It decides anew after each collection, which an idle program has every two minutes. It does nothing where GOGC is
// set. Call it once in a program.
//
// Unless GOMEMLIMIT is set, it also makes collections more frequent near the limit of the machine or the cgroup: garbage may otherwise
// take as much as all budgets together.
func KeepHeadroom() {
	if memory := memoryBytes(); memory != 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(memory / 4 * 3))
	}
	if os.Getenv("GOGC") == "" {
		afterCollection(allocated{at: time.Now()})
	}
}

// allocated is how many bytes the program had allocated at some time.
type allocated struct {
	bytes uint64
	at    time.Time
}

func afterCollection(last allocated) {
	runtime.AddCleanup(new(*byte), func(last allocated) {
		s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
		metrics.Read(s)
		now := allocated{s[1].Value.Uint64(), time.Now()}
		debug.SetGCPercent(gcPercent(s[0].Value.Uint64(), now.bytes, float64(now.bytes-last.bytes)/max(now.at.Sub(last.at), time.Millisecond).Seconds()))
		afterCollection(now)
	}, last)
}
