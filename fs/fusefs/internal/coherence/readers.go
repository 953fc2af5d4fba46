package coherence

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/puzpuzpuz/xsync/v4"
	"github.com/strakefs/strake/fs/internal/procfs"
	"github.com/strakefs/strake/internal/base/handover"
	"golang.org/x/sys/unix"
)

// This file knows which threads may be in a read(2) that reaches the end of a file, and waits until they have run. admit.go says why and when.

// busyThreadWait is after how long a thread that has sent no request about the file is checked for a descriptor of it. Without one the thread is no
// reader, and is not waited for any more: it may never get a processor.
const busyThreadWait = 2 * time.Second

// slowestCopy is the rate in bytes a second below which no read(2) copies from the page cache. It tells when a runnable thread is out of its call.
const slowestCopy = 100 << 20

// longestRead is the most processor time that a read(2) of a file can take.
func longestRead(size uint64) time.Duration {
	const readMax = 2 << 30
	return time.Duration(min(size, readMax)) * time.Second / slowestCopy
}

// endReader is a thread that may be in a read(2) which reaches the end of a file.
type endReader struct {
	// firstRequest is the number of the request that has shown the call, 0 for a thread that was only seen to be busy.
	firstRequest uint64
	// unanswered is the number of its last request, until that has its reply.
	unanswered uint64
	// firstRan is its processor time when it was first seen runnable in this call, 0 before.
	firstRan time.Duration
	// harmless says that it has run since the last page was dropped, and that no READ has brought that page back.
	harmless bool
}

// fileReaders are the readers of one open file. Safe for concurrent use.
type fileReaders struct {
	eviction eviction
	padded   paddedPage
	// turn is held by the one growth that lists and watches the threads. Many of those at once would take the processor from the threads
	// that they wait for.
	turn chan struct{}

	mu       sync.Mutex
	byThread map[uint32]endReader // guarded by mu
	// watched says that the kernel may not cache the file's attributes. guarded by mu
	watched bool
	// dropping counts the drops under way that may leave the last page with a reader, and dropped those that have ended. guarded by mu
	dropping, dropped uint64
	// complete says that the busy threads have been added since the last of those. guarded by mu
	complete bool
	// paddedFrom is the highest end of file that a READ has shown. guarded by mu
	paddedFrom uint64
	fills      lastPageFills // guarded by mu
}

// readerTable has the readers of open files that are shared or watched, by node. Safe for concurrent use.
type readerTable struct {
	byNode *xsync.Map[uint64, *fileReaders]
}

func (t *readerTable) of(node uint64) *fileReaders {
	f, _ := t.byNode.LoadOrCompute(node, func() (*fileReaders, bool) {
		return &fileReaders{turn: make(chan struct{}, 1), byThread: map[uint32]endReader{}}, false
	})
	return f
}

// watches reports whether the kernel must not cache a node's attributes.
func (t *readerTable) watches(node uint64) bool {
	f, ok := t.byNode.Load(node)
	if !ok {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.watched
}

// note comes before the reply to a GETATTR by handle or to a READ into the page cache. Precondition: the request's thread can be observed.
func (t *readerTable) note(h *fuse.InHeader) {
	f := t.of(h.NodeId)
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.byThread[h.Pid]
	if h.Opcode == opGetattr || r.firstRequest == 0 { // A READ may be read-ahead, so it does not show that an earlier call has ended.
		r = endReader{firstRequest: h.Unique}
	}
	r.unanswered = h.Unique
	f.byThread[h.Pid] = r
}

// notePadding comes before the reply to a READ whose pages get zeros from an offset on.
func (t *readerTable) notePadding(node, from uint64) {
	f, ok := t.byNode.Load(node)
	if !ok {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.paddedFrom = max(f.paddedFrom, from)
	for thread, r := range f.byThread {
		r.harmless = false
		f.byThread[thread] = r
	}
}

// beginDrop comes before a drop that may leave a file's last page with a reader, and end after it.
func (t *readerTable) beginDrop(node uint64) (end func()) {
	f, ok := t.byNode.Load(node)
	if !ok {
		return func() {}
	}
	f.padded.addRemovals(1)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dropping++
	f.complete = false
	return func() {
		f.padded.addRemovals(-1)
		f.mu.Lock()
		defer f.mu.Unlock()
		f.dropping--
		f.dropped++
	}
}

// replied is called after the reply to any request was written.
func (t *readerTable) replied(h *fuse.InHeader) {
	if h.Opcode != opRead && h.Opcode != opGetattr {
		return
	}
	f, ok := t.byNode.Load(h.NodeId)
	if !ok {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if r := f.byThread[h.Pid]; r.unanswered == h.Unique {
		r.unanswered = 0
		f.byThread[h.Pid] = r
	}
}

// sweep forgets the files for which isRead reports false, and threads that sleep or have ended.
func (t *readerTable) sweep(proc *procfs.FS, isRead func(node uint64) bool) {
	t.byNode.Range(func(node uint64, f *fileReaders) bool {
		if !isRead(node) {
			t.byNode.Delete(node)
			return true
		}
		for _, r := range f.list() {
			if isOutsideRead(proc.State(r.thread)) {
				f.forget(r)
			}
		}
		return true
	})
}

// isOutsideRead reports whether a thread that waits for no reply is in no read(2). A blocked one may be waiting for a page.
func isOutsideRead(state procfs.ThreadState) bool { return state.Code != 'R' && state.Code != 'D' }

// watch makes each further read of the file's end send a GETATTR, and adds all threads that may be in an earlier one.
func (f *fileReaders) watch(proc *procfs.FS, invalidateAttrs func()) {
	f.mu.Lock()
	f.watched = true
	dropped := f.dropped
	f.mu.Unlock()
	invalidateAttrs() // Before the listing, or a read could begin after it without a request.
	busy := proc.BusyThreads()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, thread := range busy {
		r := f.byThread[thread]
		r.harmless = false
		f.byThread[thread] = r
	}
	f.complete = f.dropping == 0 && f.dropped == dropped // A reader can have taken the page of a later drop.
}

func (f *fileReaders) isComplete() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.complete
}

// allHarmless reports whether no reader can have the file's last page.
func (f *fileReaders) allHarmless() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.byThread {
		if !r.harmless {
			return false
		}
	}
	return true
}

// observedReader is a reader as it was when a wait for it began.
type observedReader struct {
	thread uint32
	endReader
	threadRun
	// checked says that the thread's descriptors have been looked at.
	checked bool
}

// list returns the readers of this moment.
func (f *fileReaders) list() (list []*observedReader) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for thread, r := range f.byThread {
		list = append(list, &observedReader{thread: thread, endReader: r})
	}
	return list
}

// takeTurn waits until no other growth has the turn, or until ctx ends.
func (f *fileReaders) takeTurn(ctx context.Context) error {
	handover.WillWait(ctx)
	select {
	case f.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (f *fileReaders) endTurn() { <-f.turn }

// await waits until each reader has run, is not runnable, or is shown to be no reader. The error is ctx's.
func (f *fileReaders) await(ctx context.Context, proc *procfs.FS, g growth) error {
	began := time.Now()
	awaited := slices.DeleteFunc(f.list(), func(r *observedReader) bool { return r.harmless })
	return pollUntil(ctx, func() bool {
		awaited = slices.DeleteFunc(awaited, func(r *observedReader) bool {
			if f.hasRun(proc, r, g) {
				return true
			}
			if r.firstRequest != 0 || r.checked || time.Since(began) < busyThreadWait {
				return false
			}
			r.checked = true
			if proc.MayHaveOpen(r.thread, g.node) {
				return false
			}
			f.forget(r)
			return true
		})
		return len(awaited) == 0
	})
}

// hasRun looks at a reader once, and reports whether it has read the size for the pages that it had at the first look.
func (f *fileReaders) hasRun(proc *procfs.FS, r *observedReader, g growth) bool {
	if !f.inSameRead(r) {
		return true
	}
	var state procfs.ThreadState
	if r.thread != uint32(unix.Gettid()) {
		state = proc.State(r.thread)
	}
	if !r.observe(state) {
		return false
	}
	if state.Code == 'R' {
		f.noteRunning(r, state.Ran, g)
	} else if isOutsideRead(state) {
		f.forget(r)
	}
	return true
}

// inSameRead reports whether a reader may still be in the read(2) in which it was listed.
func (f *fileReaders) inSameRead(was *observedReader) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	r, ok := f.byThread[was.thread]
	return ok && (r.firstRequest == was.firstRequest || was.firstRequest == 0)
}

// forget removes a reader, unless it was waiting for a reply when it was listed, or has sent a request since.
func (f *fileReaders) forget(was *observedReader) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if was.unanswered == 0 && f.byThread[was.thread] == was.endReader {
		delete(f.byThread, was.thread)
	}
}

// noteRunning notes that a reader has run during a growth and is still runnable, with ran as its processor time. It may be in a long read that has
// yet to reach the last page, so it is forgotten only when no read can last so long.
func (f *fileReaders) noteRunning(was *observedReader, ran time.Duration, g growth) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r, ok := f.byThread[was.thread]
	if !ok || r.firstRequest != was.firstRequest || r.unanswered != 0 {
		return
	}
	r.firstRan = cmp.Or(r.firstRan, was.ran)
	r.harmless = !g.inPages && g.to > f.paddedFrom
	f.byThread[was.thread] = r
	if ran-r.firstRan >= longestRead(g.to) {
		delete(f.byThread, was.thread)
	}
}
