package mdt

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/target"
)

// oldHolders knows which files clients without wire.FeatureMirror may be using. No layout fence stops such a client, and after its eviction it
// goes on writing until its lease ends.
type oldHolders struct {
	clock   func() time.Time
	started time.Time
	lease   time.Duration

	mu sync.Mutex
	// exports has each export until leave. The target's own list loses it earlier. guarded by mu
	exports map[*export]struct{}
	// evicted says until when an evicted client may use a file, and anyUntil the same for one whose opens a restart has lost. guarded by mu
	evicted  map[fid.FID]time.Time
	anyUntil time.Time
}

func (l *oldHolders) init(o *Options) {
	l.clock = o.Clock
	l.started = o.Clock()
	l.lease = cmp.Or(o.EvictAfter, target.EvictAfterDefault) / 2
	l.exports = map[*export]struct{}{}
	l.evicted = map[fid.FID]time.Time{}
}

func (l *oldHolders) join(s *export) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.exports[s] = struct{}{}
}

// leave is called for an export that has ended, while it still has its opens.
func (l *oldHolders) leave(s *export) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.exports, s)
	x, now := s.peer, l.clock()
	maps.DeleteFunc(l.evicted, func(_ fid.FID, until time.Time) bool { return now.After(until) })
	if !x.Evicted() || x.Kind != rpc.KindClient || x.Features().Has(wire.FeatureMirror) {
		return
	}
	if x.Restored && !x.ReadOnly { // Unless it has handed its opens back, its lease is from before this start.
		l.anyUntil = l.started.Add(l.lease)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for f := range s.reading {
		l.evicted[f] = now.Add(l.lease)
	}
	for f := range s.writing {
		l.evicted[f] = now.Add(l.lease)
	}
}

// lingers reports whether an evicted old client may still use f, a file without mirrors.
func (l *oldHolders) lingers(f fid.FID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.clock()
	return now.Before(l.anyUntil) || now.Before(l.evicted[f])
}

// usedByOldClient is heldByOldClient, but for a file without mirrors it counts evicted clients too.
func (h *Handler) usedByOldClient(f fid.FID, mirrored bool) bool {
	// In this order: an export that leaves is entered among the evicted as it goes.
	return h.heldByOldClient(f) || (!mirrored && h.oldHolders.lingers(f))
}

// heldByOldClient reports whether a client that does not know mirrors has f open, or is a writer of it.
func (h *Handler) heldByOldClient(f fid.FID) bool {
	inUse := false
	h.opens.peek(f, func(*openFile) { inUse = true })
	if !inUse {
		return false
	}
	l := &h.oldHolders
	l.mu.Lock()
	defer l.mu.Unlock()
	for s := range l.exports {
		if !s.peer.Features().Has(wire.FeatureMirror) && s.holds(f) != 0 {
			return true
		}
	}
	return false
}
