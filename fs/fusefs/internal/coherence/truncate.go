package coherence

import (
	"context"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file keeps the rule for truncates: no write(2) runs through the page cache while the kernel's size is larger than the file's.
//
// Such a write holds the inode's lock, and may wait for a page that a short READ has locked. That READ needs the kernel's size lowered, which is
// not possible or not safe before the write has ended. So this process holds the inode's lock from before another client's truncate until the
// kernel has the new size. sizemodel_test.go explores the rule, and shows what goes wrong without each part of it.

// pauseLease ends a pause whose truncate is stuck or has died, because a task that waits for the inode's lock cannot be killed.
const pauseLease = 5 * time.Second

// writePause is the inode's lock, held for another client's truncate.
type writePause struct {
	// held says that the lock has been granted, or cannot be had. wanted says that a truncate waits for that. guarded by truncateTable.mu
	held, wanted bool
	// resumed is closed when a pause that is held leaves the table.
	resumed chan struct{}
}

// ownTruncate is a SETATTR with a size that has no reply yet. The kernel holds the inode's lock for it, takes no other size, and writes no
// mapped page back.
type ownTruncate struct{ blocksRecall atomic.Bool }

// truncateTable has the truncates that are under way, by node. Safe for concurrent use.
type truncateTable struct {
	own sync.Map // of *ownTruncate; the kernel sends one at a time

	mu     sync.Mutex
	pauses map[uint64]*writePause // guarded by mu
}

// ownOf returns nil if this mount is not truncating the file.
func (t *truncateTable) ownOf(node uint64) *ownTruncate {
	v, _ := t.own.Load(node)
	own, _ := v.(*ownTruncate)
	return own
}

// resume ends a node's pause; with only not nil, it ends no other than that. One that is not held yet stays, and ends when it gets the lock.
func (t *truncateTable) resume(node uint64, only *writePause) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.pauses[node]
	isAnother := only != nil && p != only
	if p == nil || isAnother {
		return
	}
	p.wanted = false
	if p.held {
		delete(t.pauses, node)
		close(p.resumed)
	}
}

// hold notes that a pause has the inode's lock.
func (t *truncateTable) hold(node uint64, p *writePause) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p.held = true
	if !p.wanted {
		delete(t.pauses, node)
		close(p.resumed)
	}
}

// PauseWrites asks for the inode's lock before another client's truncate, and reports whether the lock is held. It does not wait.
func (t *Attrs) PauseWrites(g fid.FID) bool {
	if shared, _ := t.client.SharedSize(g); !shared || t.life.Err() != nil {
		return true
	}
	s, node := t.sizes, t.Node(g)
	s.truncates.mu.Lock()
	defer s.truncates.mu.Unlock()
	p := s.truncates.pauses[node]
	if p == nil {
		p = &writePause{resumed: make(chan struct{})}
		s.truncates.pauses[node] = p
		s.wait.Go(func() { s.holdPause(node, p) })
	}
	p.wanted = true
	return p.held
}

// ResumeWrites follows another client's truncate. It does not wait.
func (t *Attrs) ResumeWrites(g fid.FID) {
	t.PauseWrites(g) // The size is lowered even if the file was opened after the first notice.
	t.sizes.truncates.resume(t.Node(g), nil)
}

// holdPause holds the inode's lock until the truncate has ended, and the kernel has the new size.
func (s *sizes) holdPause(node uint64, p *writePause) {
	l := s.inodeLocks.acquire(node)
	defer l.release()
	select {
	case <-l.granted:
	case <-s.life.Done():
		return
	}
	change := s.begin(node, sizeChange{paused: true})
	defer s.end(node, change)
	s.truncates.hold(node, p)
	select {
	case <-p.resumed:
	case <-time.After(pauseLease):
		s.fallbacks[fallbackPauseExpired].Inc()
		s.truncates.resume(node, p)
	case <-s.life.Done():
	}
	if l.err == nil { // Otherwise the file is closed.
		s.syncPaused(s.life, node, l)
	}
}

// TruncateAtOpen serves an OPEN with O_TRUNC of a file that is open already, by calling open. The kernel holds no lock for that request. An append in
// flight would afterwards set the kernel's size from its old offset, and a reader would get zeros up to there.
func (t *Attrs) TruncateAtOpen(request Request, node uint64, open func() error) error {
	request.YieldReader()
	s := t.sizes
	l := s.inodeLocks.acquire(node)
	defer l.release()
	if err := handover.Await(request, l.granted); err != nil {
		return status.Interrupted
	}
	if l.err != nil { // The kernel does not have the file any more.
		return open()
	}
	replying := t.unseen.guardTruncatingOpen(request, node)
	defer replying()
	change := s.begin(node, sizeChange{paused: true})
	defer s.end(node, change)
	s.parts.forgetNode(node)
	err := open()
	s.syncPaused(request, node, l)
	return err
}

// syncPaused gives the kernel the size after a truncate. Precondition: l is granted.
func (s *sizes) syncPaused(ctx context.Context, node uint64, l *inodeLock) {
	ctx, cancel := context.WithTimeout(ctx, pauseLease)
	defer cancel()
	if s.awaitRaises(ctx, node, 0) != nil || s.syncSize(ctx, &resizing{node: node, lock: l, refetch: true}) != nil {
		s.fallbacks[fallbackSizeDeferred].Inc()
	}
}

// TruncateBlocksRecall reports whether a lock recall has long been waiting for mapped pages that this mount's truncate holds back.
func (t *Attrs) TruncateBlocksRecall(g fid.FID) bool {
	own := t.sizes.truncates.ownOf(t.Node(g))
	return own != nil && own.blocksRecall.Load()
}

// SyncSizeForWriter lowers the kernel's size before the reply to an OPEN for paged writes, since only writers are paused for truncates.
// With O_TRUNC the kernel sets the size itself.
func (t *Attrs) SyncSizeForWriter(request Request, h File, in *fuse.OpenIn) {
	if in.Flags&syscall.O_ACCMODE == syscall.O_RDONLY || in.Flags&syscall.O_TRUNC != 0 || !h.Paged() || !h.SharedSize() || !h.Reachable() {
		return
	}
	request.YieldReader()
	ctx, cancel := context.WithTimeout(request, statWait)
	defer cancel()
	r := resizing{node: in.NodeId, version: t.sizes.version(in.NodeId)}
	var err error
	r.size, err = t.client.Size(ctx, t.FID(in.NodeId))
	if err != nil {
		t.fallbacks[fallbackSizeDeferred].Inc()
		return
	}
	if have, err := t.sizes.kernelSize(in.NodeId); err != nil || have <= r.size {
		return
	}
	if t.sizes.syncSizeFor(ctx, &in.InHeader, &r, true) != nil {
		t.fallbacks[fallbackSizeDeferred].Inc()
	}
}

// lowering is what decides whether the kernel's size may be lowered now.
type lowering struct {
	// pagedWriter says that a write(2) could be between its copy into a page and its WRITE. A smaller size would zero those bytes.
	pagedWriter bool
	// locked says that the inode's lock is held for this purpose.
	locked bool
	// truncating says that the reply to a truncate of this mount is about to set the size. paused says the same of a pause.
	truncating, paused bool
	// overdue says that the inode's lock has not come for unlockedCutWait. That happens only after a truncate without a pause.
	overdue bool
}

// allowed reports whether the size is to be lowered now. Otherwise the caller waits.
func (l lowering) allowed() bool {
	switch {
	case l.locked:
		return true
	case l.truncating:
		return false
	case !l.pagedWriter:
		return true
	}
	return l.overdue && !l.paused
}

// lowerIfAllowed is lower if that is allowed within lockWait, or by the end of a truncate that is under way. It returns early if the kernel's size
// changes. It is always allowed under the lock of an earlier cut.
// l is nil if no lock is needed. stuckSince is when the caller began to wait, and is moved forward while a truncate explains the wait.
func (s *sizes) lowerIfAllowed(ctx context.Context, node uint64, l *inodeLock, stuckSince *time.Time) error {
	began := time.Now()
	before, _ := s.kernelSize(node) // lower meets the error too.
	allowed := false
	var ofCut *inodeLock
	err := pollUntil(ctx, func() bool {
		// A cut that holds the lock may be waiting for the caller's page, so the caller must not wait for that lock.
		ofCut = s.shareLockOfCut(node, before)
		if ofCut != nil {
			return true
		}
		now := lowering{pagedWriter: l != nil, locked: l != nil && closed(l.granted), truncating: s.truncates.ownOf(node) != nil, paused: s.paused(node)}
		pauseExplains := now.paused && !s.cutting(node)
		explained := now.truncating || pauseExplains // A pause that has lowered the size may wait for the caller's page.
		if explained {
			*stuckSince = time.Now()
		}
		now.overdue = time.Since(*stuckSince) > unlockedCutWait
		allowed = now.allowed()
		// A READ must not come back again and again during a truncate: each new wait restarts the drops that go around its page, and one that
		// waits for a mapped page would never reach its time limit.
		isStuck := !explained && time.Since(began) > lockWait
		if allowed || isStuck {
			return true
		}
		have, _ := s.kernelSize(node)
		return have != before
	})
	if ofCut != nil {
		defer ofCut.release()
		return s.lower(ctx, node, ofCut)
	}
	if !allowed {
		return err
	}
	return s.lower(ctx, node, l)
}
