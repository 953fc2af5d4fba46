//go:build !race

package cluster_test

import (
	"fmt"
	"path"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/internal/client/session"
	"github.com/strakefs/strake/internal/client/writeback"
)

// allocMeter counts the allocations of steps in two sessions and their servers. It reads the heap profile, because the process's total has
// those of timers and commits too.
type allocMeter struct {
	t           *testing.T
	here, there *mount
	dir, file   fid.FID
	files       int
	name        string

	// These would else be allocations of the test.
	data     []byte
	attr     attr.Attr
	caller   mdc.Caller
	creation mdc.Creation
	write    client.Write

	records []runtime.MemProfileRecord
	sites   map[[32]uintptr]string // by stack
	total   tally
}

func newAllocMeter(t *testing.T) *allocMeter {
	c := newCluster(t, clusterOptions{osts: 2})
	byDefault := session.Options{UntilClose: true}
	m := &allocMeter{t: t, here: c.mountWith(byDefault), there: c.mountWith(byDefault), data: make([]byte, 1<<20), sites: map[[32]uintptr]string{}}
	m.caller.Paged = true
	m.warmUp()
	// With one processor and no collections but those of profile, a sync.Pool returns what was put into it.
	processors, gcPercent, rate := runtime.GOMAXPROCS(1), debug.SetGCPercent(-1), runtime.MemProfileRate
	runtime.MemProfileRate = 0
	t.Cleanup(func() {
		runtime.GOMAXPROCS(processors)
		debug.SetGCPercent(gcPercent)
		runtime.MemProfileRate = rate
	})
	m.total = m.profile()
	return m
}

// warmUp uses so many files that the tables of both clients and of the MDT have made all their shards.
func (m *allocMeter) warmUp() {
	m.dir = fid.Root // Nothing is deferred there.
	for _, steps := range [][]step{{nextFile, createEmpty}, {nextFile, readThere, unlinkThere}} {
		m.files = 0
		for range 1000 {
			for _, s := range steps {
				m.run(s)
			}
		}
	}
}

func (m *allocMeter) run(s step) {
	switch s {
	case createEmpty:
		m.create(0)
	case write4KiB:
		m.create(4 << 10)
	case write1MiB:
		m.create(1 << 20)
	case openAndClose:
		f, err := m.here.files.Open(bg, &m.caller, m.file, syscall.O_RDWR, &m.attr)
		must(m.t, err)
		m.close(m.here, f)
	case readThere:
		must(m.t, m.there.files.Lookup(bg, &root, m.dir, m.name, &m.attr))
		f, err := m.there.files.Open(bg, &root, m.attr.FID, syscall.O_RDONLY, &m.attr)
		must(m.t, err)
		_, err = f.Ordinary().Read(bg, m.data[:4<<10], 0)
		must(m.t, err)
		m.close(m.there, f)
	case unlinkHere:
		must(m.t, m.here.files.Unlink(bg, &root, m.dir, m.name, false))
	case unlinkThere:
		must(m.t, m.there.files.Unlink(bg, &root, m.dir, m.name, false))
	case syncBoth:
		must(m.t, m.here.SyncFS(bg))
		must(m.t, m.there.SyncFS(bg))
	case nextDir:
		must(m.t, m.here.files.Make(bg, &root, fid.Root, fmt.Sprint("d", m.files), &mdc.Creation{Mode: attr.TypeDir | 0o755}, &m.attr))
		m.dir = m.attr.FID
	case nextFile:
		m.files++
		m.name = fmt.Sprintf("%06d", m.files)
	default:
		m.t.Fatalf("no step %d", s)
	}
}

func (m *allocMeter) create(size int) {
	m.creation = mdc.Creation{Mode: attr.TypeFile | 0o644, Open: true, Flags: syscall.O_WRONLY | syscall.O_EXCL}
	f, err := m.here.files.Create(bg, &m.caller, m.dir, m.name, &m.creation, &m.attr)
	must(m.t, err)
	m.file = f.FID()
	if size > 0 {
		m.write.Data = append(m.write.Data[:0], m.data[:size])
		_, err := f.Write(bg, m.data[:size], 0, 0, func(h *client.Handle) (int, error) { return h.Write(bg, &m.write) })
		must(m.t, err)
	}
	m.close(m.here, f)
}

// close returns when the MDT has the report.
func (m *allocMeter) close(on *mount, f writeback.File) {
	must(m.t, f.Flush(bg, 0, func(h *client.Handle) error { return h.FlushFor(bg, 0) }))
	f.Close()
	must(m.t, on.mdc.DrainReports(bg))
}

// sample runs one operation on a new file.
func (m *allocMeter) sample(b budget) tally {
	m.run(nextFile)
	for _, s := range b.before {
		m.run(s)
	}
	m.run(syncBoth) // A commit frees memory for reuse, so it must not be left to a timer.
	runtime.MemProfileRate = 1
	for _, s := range b.steps {
		m.run(s)
	}
	runtime.MemProfileRate = 0
	earlier := m.total
	m.total = m.profile()
	return m.total.minus(earlier)
}

// tinyBlockBytes is the size of the blocks into which the runtime packs small objects without pointers. The profile has only the object that begins
// a block, and which one that is depends on other goroutines, so allocations of this size are left out.
const tinyBlockBytes = 16

// profile counts the allocations that have been recorded, by site.
func (m *allocMeter) profile() tally {
	runtime.GC() // It publishes the profile. Pools keep their contents through one collection.
	n, ok := runtime.MemProfile(m.records, true)
	for !ok {
		m.records = make([]runtime.MemProfileRecord, 2*n)
		n, ok = runtime.MemProfile(m.records, true)
	}
	all := tally{}
	for _, r := range m.records[:n] {
		site, known := m.sites[r.Stack0]
		if !known {
			site = countedSite(r.Stack())
			m.sites[r.Stack0] = site
		}
		if site != "" && r.AllocBytes != tinyBlockBytes*r.AllocObjects {
			all[item{"allocs", site}] += int(r.AllocObjects)
		}
	}
	return all
}

// countedSite names the innermost line of strake in the stack of an allocation. It is empty unless the allocation is made in a step's own
// goroutine or by a server's handler of a request, and is of the same number each time.
func countedSite(stack []uintptr) (site string) {
	varying := []string{
		// What a collection has freed.
		"sync.(*Pool).", "runtime.acquireSudog", "testing.(*common).Helper",
		// The parts of a pooled message, which it keeps from earlier uses.
		"fs/wire/wirepb.",
		// Tables that grow by the hash of a FID.
		"fs/ldlm.(*lockTable).", "fs/ldlm.(*table).", "fs/ldlm.(*shard).newLockLocked", "ofd.(*shard).resizeLocked",
		// The memory of a transaction group, which its operations share.
		"boltdev.(*arena).", "boltdev.(*tableLayer).",
		// The index of a directory, which goes when the last of its files has left the cache.
		"metacache.(*dirIndex).",
		// The goroutine that sends callbacks, which may still run from the operation before.
		"lockd.(*sender).wakeLocked",
		// Waits, and what depends on the clock.
		"handover.(*Cond).", "lockcache.(*Cache).newWaiter", "lockcache.(*waiters).", "lockcache.(*Cache).Shed", "boltdev.(*space).current",
		"ost.(*space).within", "mdt.(*Handler).retryShared", "client.(*inode).handOver",
	}
	inRequest := false
	frames := runtime.CallersFrames(stack)
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if slices.ContainsFunc(varying, func(name string) bool { return strings.Contains(f.Function, name) }) {
			return ""
		}
		if site == "" && strings.HasPrefix(f.Function, "github.com/strakefs/strake/") {
			site = fmt.Sprintf("%s:%d", path.Base(f.Function), f.Line)
		}
		inRequest = inRequest || strings.HasSuffix(f.Function, "(*allocMeter).run") || strings.HasSuffix(f.Function, "rpc.(*Conn).serve")
	}
	if !inRequest {
		return ""
	}
	return site
}
