package fusefs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fusefs/internal/coherence"
	"github.com/strakefs/strake/internal/client/writeback"
	"github.com/strakefs/strake/internal/takeover"
)

// This file brings a mount to a standstill, and leaves it to a successor: see package takeover.
//
// A held request keeps its locks in the kernel, for which a running request or the return of a lock may wait. Drops of pages go around held READs and
// WRITEs, as around those that wait for a server. Every other such wait ends with the attempt, after which the held requests are served.

// freezePoll is the pause between two looks at the gate.
const freezePoll = 500 * time.Microsecond

// errStopped is what a reader gets after stopReading.
var errStopped = errors.New("the requests are left to a successor")

func (f *FS) takeover() coherence.Takeover { return coherence.Takeover{Cache: f.cache} }

// Kept is what a supervisor has to hold of a mount that was started with MountOptions.Keep. It is zero if the mount cannot be kept.
func (m *Mount) Kept() takeover.Kept {
	if m.kept == nil {
		return takeover.Kept{}
	}
	return *m.kept
}

// Freeze holds the applications' requests, waits for the running ones within patience, and calls settle until nothing has been served beside it.
// Thaw or Leave must follow, also after an error.
func (m *Mount) Freeze(ctx context.Context, patience time.Duration, settle func(context.Context) error) error {
	s, g := m.server, &m.fs.gate
	if !m.fs.callers.proc.ShowsThreads() {
		return errors.New("/proc does not show the client's threads")
	}
	g.set(gateCalls)
	ctx, cancel := context.WithCancel(ctx)
	var guard sync.WaitGroup
	defer guard.Wait()
	defer cancel()
	guard.Go(func() {
		_ = pollUntil(ctx, func() bool { // It ends with ctx.
			m.fs.steerDropsAround(g.list())
			return false
		})
	})
	for {
		if err := m.awaitQuiet(ctx, patience); err != nil {
			return err
		}
		m.fs.ahead.close()
		before := g.set(gateCalls)
		if err := settle(ctx); err != nil {
			return err
		}
		if g.set(gateAll) == before && g.running.Load() == 0 && !s.mount.takeover().CausesRequests() {
			return nil
		}
		g.set(gateCalls)
		s.serveHeld(g.take(func(h *fuse.InHeader) bool { return s.heldFrom(h) > gateCalls }))
	}
}

// awaitQuiet waits until no request runs, and no thread of this process waits for the mount.
func (m *Mount) awaitQuiet(ctx context.Context, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	g := &m.fs.gate
	err := pollUntil(ctx, func() bool {
		g.withdrawLockWaits()
		return g.running.Load() == 0 && !m.fs.takeover().CausesRequests()
	})
	if err != nil {
		return fmt.Errorf("calls of applications have not ended within %v", patience)
	}
	return nil
}

func pollUntil(ctx context.Context, reached func() bool) error {
	for !reached() {
		if err := ctx.Err(); err != nil {
			return err
		}
		time.Sleep(freezePoll)
	}
	return nil
}

// steerDropsAround tells those who drop pages which ones the held requests keep locked. Only one goroutine at a time calls it.
func (f *FS) steerDropsAround(held []*heldRequest) {
	for _, r := range held {
		switch h := r.header(); {
		case r.steered:
		case h.Opcode == kernelWrite:
			f.gate.onRelease(r, f.takeover().HoldWrite((*fuse.WriteIn)(unsafe.Pointer(h))))
			r.steered = true
		case h.Opcode == kernelRead:
			r.steered = f.steerAroundRead(r)
		}
	}
}

// steerAroundRead reports false while the READ's file is deferred.
func (f *FS) steerAroundRead(r *heldRequest) (done bool) {
	in := (*fuse.ReadIn)(unsafe.Pointer(r.header()))
	file, open := f.files.Load(in.Fh)
	if !open || in.ReadFlags&fuse.READ_LOCKOWNER != 0 {
		return true
	}
	h := file.Ordinary()
	if h == nil {
		return false
	}
	released := make(chan struct{})
	var waiting sync.WaitGroup
	waiting.Go(func() {
		h.WaitWithPages(extent.Extent{Start: in.Offset, End: in.Offset + uint64(in.Size)}, func() { <-released })
	})
	f.gate.onRelease(r, func() {
		close(released)
		waiting.Wait()
	})
	return true
}

// Thaw serves the held requests, and all that follow.
func (m *Mount) Thaw() {
	m.fs.gate.set(gateOpen)
	m.server.serveHeld(m.fs.gate.take(anyRequest))
}

// Leave stops reading a frozen mount's requests for good, and describes what a successor has to serve. The mount stays, and Done is not closed.
func (m *Mount) Leave() (takeover.Kernel, client.Opens) {
	f := m.fs
	m.server.stopReading()
	var state takeover.Kernel
	for _, r := range f.gate.take(anyRequest) {
		state.Held = append(state.Held, r.bytes)
	}
	f.takeover().Export(&state)
	state.NextLayouts = f.next.export()
	opens := client.Opens{Files: map[uint64]*client.Handle{}, Dirs: map[uint64]*client.Dir{}}
	f.files.Range(func(fh uint64, file writeback.File) bool {
		if h := file.Ordinary(); h != nil { // After the release of all inodes only a lost file is still deferred.
			opens.Files[fh] = h
		}
		return true
	})
	f.dirs.Range(func(fh uint64, d *client.Dir) bool {
		opens.Dirs[fh] = d
		return true
	})
	return state, opens
}

// stopReading returns when every request that was read has been answered or held.
func (s *server) stopReading() {
	q := &s.backlog
	q.mu.Lock()
	q.stopped = true
	_ = q.setNonblockingLocked(s.fd, true) // It fails when the connection has ended, and the readers with it.
	q.mu.Unlock()
	_ = pollUntil(context.Background(), func() bool {
		q.mu.Lock()
		sleepers := q.sleepers
		q.mu.Unlock()
		if sleepers > 0 {
			interruptThreads()
		}
		return sleepers == 0
	})
	s.workers.Wait()
	for b := q.takeLocked(); b != nil; b = q.takeLocked() {
		s.answer(b)
	}
}

// interruptThreads makes the system calls of all threads begin again, so that a read(2) notices O_NONBLOCK. Go's runtime takes the signal for a hint.
func interruptThreads() {
	threads, _ := os.ReadDir("/proc/self/task") // Freeze has made sure of it.
	for _, t := range threads {
		if id, err := strconv.Atoi(t.Name()); err == nil {
			_ = unix.Tgkill(os.Getpid(), id, unix.SIGURG)
		}
	}
}
