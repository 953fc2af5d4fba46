package kernelcache

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/puzpuzpuz/xsync/v4"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/internal/procfs"
	"golang.org/x/sys/unix"
)

// This file keeps the rule for growth: the kernel's size grows only after each reader of the file's end has run.
//
// A read(2) through the page cache takes its pages first and reads the size afterwards, without a lock (filemap_read in mm/filemap.c). The last page
// has zeros behind the end, and a drop does not take it from a reader that has it. Such a reader would return those zeros if the size grew meanwhile.
// It can be between the two steps only while it is runnable, or while it waits for a later page. There is no later page once a cut has ended.
//
// A read that reaches the end sends a GETATTR first, unless the attributes are cached. That request names the reader. So from a file's first growth
// on, its attributes are not cached while it is open. For that first growth any busy thread of the host counts as a reader.

// strangerWait bounds the wait for a thread that has sent no request about the file. It is most likely no reader, and may never get a processor.
const strangerWait = 2 * time.Second

// endReader is a thread that may be in a read(2) which reaches the end of a file.
type endReader struct {
	// read is the number of the request that has shown the call, 0 for a thread that was only seen to be busy.
	read uint64
	// unanswered is the number of its last request, until that has its reply.
	unanswered uint64
	// firstRan is its processor time when it was first seen runnable in this call, 0 before.
	firstRan time.Duration
	// clear says that it has run since the last page was dropped, and that no READ has brought that page back.
	clear bool
}

// slowestCopy is the rate in bytes a second below which no read(2) copies from the page cache. It tells when a runnable thread is out of its call.
const slowestCopy = 100 << 20

// longestRead is the most processor time that a read(2) of a file can take.
func longestRead(size uint64) time.Duration {
	const readMax = 2 << 30
	return time.Duration(min(size, readMax)) * time.Second / slowestCopy
}

// fileReaders are the readers of one open file.
type fileReaders struct {
	// lastPageStays says that the file's last page could not be evicted: see evictLastPage.
	lastPageStays atomic.Bool

	mu       sync.Mutex
	byThread map[uint32]endReader // guarded by mu
	// watched says that the kernel may not cache the file's attributes. complete says that the busy threads have been added since. guarded by mu
	watched, complete bool
	// paddedFrom is the highest end of file that a READ has shown. guarded by mu
	paddedFrom uint64
}

// readerTable has the readers of open files that are shared or watched, by node. Safe for concurrent use.
type readerTable struct {
	byNode *xsync.Map[uint64, *fileReaders]
}

func (t *readerTable) of(node uint64) *fileReaders {
	f, _ := t.byNode.LoadOrCompute(node, func() (*fileReaders, bool) {
		return &fileReaders{byThread: map[uint32]endReader{}}, false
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

// keepUncached marks the attributes in a reply as not to be cached, if their file is watched.
func (m *mount) keepUncached(a *attr.Attr) {
	if a.IsFile() && m.readers.watches(m.Node(a.FID)) {
		a.Volatile = true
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

// noteReader comes before the reply to a GETATTR by handle or to a READ into the page cache.
func (m *mount) noteReader(h *fuse.InHeader, shared bool) {
	if !m.canObserve(h) || !shared && !m.readers.watches(h.NodeId) {
		return
	}
	f := m.readers.of(h.NodeId)
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.byThread[h.Pid]
	if h.Opcode == opGetattr || r.read == 0 { // A READ may be read-ahead, so it does not show that an earlier call has ended.
		r = endReader{read: h.Unique}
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
		r.clear = false
		f.byThread[thread] = r
	}
}

// observedReader is a reader as it was when a wait for it began.
type observedReader struct {
	thread uint32
	endReader
	threadRun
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

// allClear reports whether no reader can have the file's last page.
func (f *fileReaders) allClear() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.byThread {
		if !r.clear {
			return false
		}
	}
	return true
}

func (f *fileReaders) isComplete() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.complete
}

// inSameRead reports whether a reader may still be in the read(2) in which it was listed.
func (f *fileReaders) inSameRead(was *observedReader) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	r, ok := f.byThread[was.thread]
	return ok && (r.read == was.read || was.read == 0)
}

// forget removes a reader, unless it was waiting for a reply when it was listed, or has sent a request since.
func (f *fileReaders) forget(was *observedReader) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if was.unanswered == 0 && f.byThread[was.thread] == was.endReader {
		delete(f.byThread, was.thread)
	}
}

// ranOn notes that a reader has run during a growth and is still runnable, with ran as its processor time. It may be in a long read that has yet
// to reach the last page, so it is forgotten only when no read can last so long.
func (f *fileReaders) ranOn(was *observedReader, ran time.Duration, g growth) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r, ok := f.byThread[was.thread]
	if !ok || r.read != was.read || r.unanswered != 0 {
		return
	}
	r.firstRan = cmp.Or(r.firstRan, was.ran)
	r.clear = !g.inPages && g.to > f.paddedFrom
	f.byThread[was.thread] = r
	if ran-r.firstRan >= longestRead(g.to) {
		delete(f.byThread, was.thread)
	}
}

// growth is a change that may make the kernel's size larger.
type growth struct {
	node uint64
	// to is the size that the file has at least afterwards.
	to uint64
	// inPages says that the kernel's last page has the change's own bytes, as for a paged write and a truncate.
	inPages bool
}

// admitGrowth comes after the pages that lack the new bytes have been dropped, and before the kernel gets the larger size. The error is ctx's.
func (s *sizes) admitGrowth(ctx context.Context, g growth) error {
	some, unlisted := s.mayHaveReaders(g)
	if !some {
		return nil
	}
	have, err := s.kernelSize(g.node)
	if err == nil && have >= g.to {
		return nil
	}
	f := s.readers.of(g.node)
	if unlisted && (err != nil || have%pageSize != 0) {
		s.watchEnd(g.node, f)
	}
	return s.awaitReaders(ctx, f, g)
}

// admitOwnGrowth is admitGrowth before the reply to a request that has changed the file. It goes on if the caller is killed, since the kernel takes
// the size from the reply all the same.
func (s *sizes) admitOwnGrowth(request Request, g growth) {
	if some, _ := s.mayHaveReaders(g); some {
		request.YieldReader()
		_ = s.admitGrowth(s.life, g) // It fails only when the mount has ended.
	}
}

// mayHaveReaders reports whether a growth may have to wait for some reader, and whether that may be one that the table lacks.
func (s *sizes) mayHaveReaders(g growth) (some, unlisted bool) {
	if !s.seesThreads {
		return false, false
	}
	reads, alone := s.client.ReadsPages(s.FID(g.node))
	if !reads {
		return false, false
	}
	f, known := s.readers.byNode.Load(g.node)
	lacksBytes := !alone || !g.inPages
	unlisted = lacksBytes && (!known || !f.isComplete())
	return unlisted || known && !f.allClear(), unlisted
}

// watchEnd makes each further read of a file's end send a GETATTR, and adds all threads that may be in an earlier one.
func (m *mount) watchEnd(node uint64, f *fileReaders) {
	f.mu.Lock()
	f.watched = true
	f.mu.Unlock()
	m.invalidateAttrs(node)
	busy := m.proc.BusyThreads()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, thread := range busy {
		if _, known := f.byThread[thread]; !known {
			f.byThread[thread] = endReader{}
		}
	}
	f.complete = true
}

// awaitReaders waits until each reader has run, or is not runnable. The error is ctx's.
func (m *mount) awaitReaders(ctx context.Context, f *fileReaders, g growth) error {
	began := time.Now()
	awaited := slices.DeleteFunc(f.list(), func(r *observedReader) bool { return r.clear })
	return pollUntil(ctx, func() bool {
		overdue := time.Since(began) > strangerWait
		awaited = slices.DeleteFunc(awaited, func(r *observedReader) bool {
			if overdue && r.read == 0 {
				m.fallbacks[fallbackThreadNotRun].Inc()
				f.forget(r)
				return true
			}
			return m.hasRun(f, r, g)
		})
		return len(awaited) == 0
	})
}

// hasRun looks at a reader once, and reports whether it has read the size for the pages that it had at the first look.
func (m *mount) hasRun(f *fileReaders, r *observedReader, g growth) bool {
	if !f.inSameRead(r) {
		return true
	}
	var state procfs.ThreadState
	if r.thread != uint32(unix.Gettid()) {
		state = m.proc.State(r.thread)
	}
	if !r.observe(state) {
		return false
	}
	if state.Code == 'R' {
		f.ranOn(r, state.Ran, g)
	} else if isOutsideRead(state) {
		f.forget(r)
	}
	return true
}

// isOutsideRead reports whether a thread that waits for no reply is in no read(2). A blocked one may be waiting for a page.
func isOutsideRead(state procfs.ThreadState) bool { return state.Code != 'R' && state.Code != 'D' }

// sweepReaders forgets closed files, and threads that sleep or have ended.
func (m *mount) sweepReaders() {
	m.readers.byNode.Range(func(node uint64, f *fileReaders) bool {
		if reads, _ := m.client.ReadsPages(m.FID(node)); !reads {
			m.readers.byNode.Delete(node)
			return true
		}
		for _, r := range f.list() {
			if isOutsideRead(m.proc.State(r.thread)) {
				f.forget(r)
			}
		}
		return true
	})
}
