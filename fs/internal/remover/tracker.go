package remover

import (
	"errors"
	"hash/maphash"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/internal/procfs"
	"github.com/strakefs/strake/fs/virtual"
	"golang.org/x/sys/unix"
)

// tasksMax bounds the threads and the processes that a Tracker remembers.
const tasksMax = 4096

// Tracker follows the callers of one mount. It is safe for concurrent use. Directories are given by inode number.
type Tracker struct {
	proc *procfs.FS
	// seed keeps the removals of different mounts apart.
	seed              maphash.Seed
	creates, listings recent

	mu        sync.Mutex
	threads   map[uint32]caller // guarded by mu
	histories map[task]history  // guarded by mu
}

// caller is a thread with the result of commandOf.
type caller struct{ thread, command task }

// New returns a Tracker, which identifies nobody if proc is nil.
func New(proc *procfs.FS) *Tracker {
	return &Tracker{proc: proc, seed: maphash.MakeSeed(), threads: map[uint32]caller{}, histories: map[task]history{}}
}

// Created notes that a thread has made a file. It makes no system call, and allocates only when a bucket is first used.
func (t *Tracker) Created(thread uint32, dir uint64, name string) {
	t.creates.add(event{dir: dir, name: maphash.String(t.seed, name), thread: thread, at: time.Now()})
}

// Listed notes that a thread begins to read a directory. It is as cheap as Created.
func (t *Tracker) Listed(thread uint32, dir uint64) {
	t.listings.add(event{dir: dir, thread: thread, at: time.Now()})
}

// Removing describes a thread that is about to unlink a name, or with an empty name, to rename. The result is zero for
// a thread that cannot be seen.
func (t *Tracker) Removing(thread uint32, dir uint64, name string) virtual.Remover {
	command, ok := t.command(thread)
	if !ok {
		return virtual.Remover{}
	}
	r := virtual.Remover{PID: command.id, Program: command.program}
	removal := struct {
		task
		serial uint64
	}{task: command}
	if name != "" && !isTool(command.program) {
		removal.serial, r.Temporary = t.advance(command, dir, name)
	}
	r.Removal = max(maphash.Comparable(t.seed, removal), virtual.UnknownRemoval+1)
	return r
}

// Removed follows Removing for a file that was not temporary. The wait for the MDT is no pause of the process.
func (t *Tracker) Removed(thread uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	command := t.threads[thread].command
	if h, ok := t.histories[command]; ok {
		h.last = time.Now()
		t.histories[command] = h
	}
}

// command is commandOf with a cache. It looks at the thread each time, since its id may have been reused.
func (t *Tracker) command(id uint32) (task, bool) {
	thread, ok := readTask(t.proc, id)
	if !ok {
		return task{}, false
	}
	t.mu.Lock()
	known := t.threads[id]
	t.mu.Unlock()
	if known.thread == thread {
		return known.command, true
	}
	command, ok := commandOf(t.proc, id)
	if !ok {
		return task{}, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.threads) >= tasksMax {
		clear(t.threads)
	}
	t.threads[id] = caller{thread, command}
	return command, true
}

// isJournalName reports whether a name is that of a journal or a lock file.
func isJournalName(name string) bool {
	suffix := name[max(strings.LastIndexAny(name, "-."), 0):]
	return suffix == "-journal" || suffix == "-wal" || suffix == "-shm" || suffix == ".lock"
}

// advance enters an unlink in the history of a process, and returns the serial of its removal.
func (t *Tracker) advance(process task, dir uint64, name string) (serial uint64, temporary bool) {
	hash := maphash.String(t.seed, name)
	created, _ := t.creates.find(dir, func(e event) bool { return e.name == hash })
	listed, horizon := t.listings.find(dir, func(e event) bool { return hasThread(process.id, e.thread) })
	unlisted := listed.at.Before(created.at) && horizon.Before(created.at)
	own := !created.at.IsZero() && (unlisted || isJournalName(name)) && hasThread(process.id, created.thread)

	t.mu.Lock()
	defer t.mu.Unlock()
	h, removing := t.histories[process]
	// After a crash, and with a write-ahead log, a journal is removed by another process than its creator.
	inherited := !removing && listed.at.IsZero() && isJournalName(name)
	if own || inherited {
		return h.serial, true
	}
	if len(t.histories) >= tasksMax {
		maps.DeleteFunc(t.histories, func(p task, _ history) bool {
			return errors.Is(unix.Kill(int(p.id), 0), unix.ESRCH)
		})
	}
	if len(t.histories) >= tasksMax {
		clear(t.histories)
	}
	h = h.step(dir, listed.at, time.Now())
	t.histories[process] = h
	return h.serial, false
}
