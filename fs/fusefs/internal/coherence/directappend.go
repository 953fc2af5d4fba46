package coherence

import (
	"maps"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/status"
)

// This file orders the parts of a large append with O_DIRECT on a handle that was opened for the page cache. The kernel sends them in parallel, under
// the inode's lock. The first part has the kernel's size as its offset, and each other one the end of the part before it.

// partWait bounds the wait of a part whose predecessor has not arrived. That happens only if the kernel's size was lowered without the inode's lock.
const partWait = 5 * time.Second

// appendedPart is the last part that was served of a file.
type appendedPart struct {
	// handle is the FUSE file handle, and next the offset of the part that may follow.
	handle, next uint64
	failed       bool
}

// appendedParts has those parts by node. Safe for concurrent use.
type appendedParts struct {
	mu     sync.Mutex
	byNode map[uint64]appendedPart // guarded by mu
}

// errPartOutOfTurn is the error of a part whose predecessor has not arrived.
var errPartOutOfTurn = status.Errorf(status.IO, "the file was truncated during this direct append")

// isParallelAppend reports whether a WRITE may be one of those parts.
func isParallelAppend(h File, w *writing) bool { return w.past && !w.overwrites && h.Paged() }

// served notes a part and its error, which also ends all parts that follow it.
func (t *appendedParts) served(in *fuse.WriteIn, err error) {
	if err == errPartOutOfTurn {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byNode == nil {
		t.byNode = map[uint64]appendedPart{}
	}
	t.byNode[in.NodeId] = appendedPart{handle: in.Fh, next: in.Offset + uint64(in.Size), failed: err != nil}
}

// before returns the part that a WRITE follows, if that has been served.
func (t *appendedParts) before(in *fuse.WriteIn) (part appendedPart, found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	part, found = t.byNode[in.NodeId]
	return part, found && part.handle == in.Fh && part.next == in.Offset
}

// forgetNode is for a file that shrinks, after which a later append could have the same offsets again.
func (t *appendedParts) forgetNode(node uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byNode, node)
}

func (t *appendedParts) forgetHandle(handle uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byNode, func(_ uint64, part appendedPart) bool { return part.handle == handle })
}

// awaitEarlierParts waits until a part is the next one to append.
func (s *sizes) awaitEarlierParts(ctx Request, in *fuse.WriteIn) error {
	ctx.YieldReader()
	lastProgress := time.Now()
	var refusal error
	err := pollUntil(ctx, func() bool {
		if s.writes.anyOf(in.NodeId, func(w *writing) bool { return w.past && w.off < int64(in.Offset) }) {
			lastProgress = time.Now()
			return false
		}
		end, err := s.kernelSize(in.NodeId)
		part, follows := s.parts.before(in)
		switch {
		case err != nil || in.Offset <= end:
			refusal = err
		case follows && part.failed:
			refusal = status.Errorf(status.IO, "an earlier part of this direct append has failed")
		case follows:
		case time.Since(lastProgress) > partWait:
			s.fallbacks[fallbackWriteRefused].Inc()
			refusal = errPartOutOfTurn
		default:
			return false
		}
		return true
	})
	if err != nil {
		return status.Interrupted
	}
	return refusal
}
