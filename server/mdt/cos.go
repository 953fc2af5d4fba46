package mdt

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// Levels of commit on share (DESIGN §8; Lustre Operations Manual, "Commit on Share"): whom another client's change that is
// not on disk makes wait for its commit.
const (
	shareNothing = 0 // nobody
	shareWrites  = 1 // who would change what it changed, opens it for write, or links it
	shareReads   = 2 // who would see it, too
)

// errShared says that an operation depends on another client's change that is not on disk (dependencies.awaits). It has changed
// nothing, and starts over when that is.
var errShared = errors.New("mdt: depends on a change that is not committed")

// sharePatience is how often an operation gives its locks back to wait for a commit. After that it keeps them, in a
// goroutine of its own, or a client that goes on changing what another one wants would keep it waiting for ever.
const sharePatience = 2

// sharing is the state of commit on share. An operation that has to wait is held in the target's commit queue, and starts over.
type sharing struct {
	dev     store.Device
	level   atomic.Int32
	removed removals
	stats   shareStats
	// producers is by a hash of the client. Clients that share an element only cause needless commits.
	producers [256]producer

	mu     sync.Mutex
	forced store.Transno // commits have been started of all up to this; guarded by mu
}

// shareStats are commit on share's figures.
type shareStats struct {
	forced, foreseen, waits *stats.Counter
	time                    *stats.Histogram
}

// register enters the parameter and the figures, under Lustre's names where it has them.
func (h *Handler) registerSharing() {
	s := &h.sharing
	s.dev = h.dev
	s.level.Store(shareWrites)
	r := h.registry
	base, of := "mdt."+h.o.Name, stats.Label{Name: "target", Value: h.o.Name}
	s.stats.forced = r.Counter(base+".async_commit_count", "Commits started because an operation depended on another client's change.",
		stats.Metric("strake_commit_on_share_forced_total"), of)
	s.stats.foreseen = r.Counter(base+".foreseen_commit_count", "Commits started because other clients were likely to depend on a change.",
		stats.Metric("strake_commit_on_share_foreseen_total"), of)
	s.stats.waits = r.Counter(base+".sync_count", "Operations that waited for a commit because they depended on another client's change.",
		stats.Metric("strake_commit_on_share_waits_total"), of)
	s.stats.time = r.Histogram(base+".commit_on_sharing_wait", "Time that operations waited for commits of other clients' changes.",
		stats.Metric("strake_commit_on_share_wait_seconds"), of)
	r.Param(base+".commit_on_sharing",
		"Who waits for the commit of another client's change: 0 nobody, 1 who depends on it, 2 who reads it too.",
		func() string { return strconv.Itoa(int(s.level.Load())) }, h.setSharing)
}

// setSharing changes the level. When it is raised, what was shared before is on disk when setSharing returns.
func (h *Handler) setSharing(text string) error {
	n, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil || n < shareNothing || n > shareReads {
		return fmt.Errorf("mdt: commit_on_sharing is 0, 1 or 2, not %q", text)
	}
	if was := h.sharing.level.Swap(int32(n)); int(was) >= n {
		return nil
	}
	if err := h.dev.WaitCommitted(h.life, h.dev.Last()); err != nil {
		return fmt.Errorf("mdt: committing what clients share: %w", err)
	}
	return nil
}

// awaitShared returns nil when all up to n is on disk; else the operation has to start over, or to end.
func (d *dependencies) awaitShared(n store.Transno) error {
	if n <= d.h.dev.Committed() {
		return nil
	}
	if d.tries < sharePatience {
		d.awaits = n
		return errShared
	}
	s := &d.h.sharing
	s.force(n)
	began := time.Now()
	if err := d.h.dev.WaitCommitted(d.h.contextFor(d.c, d.again.on), n); err != nil {
		return fmt.Errorf("mdt: committing what clients share: %w", err)
	}
	s.stats.waits.Inc()
	s.stats.time.Observe(time.Since(began))
	return nil
}

// force starts the commit of transno n for an operation that depends on it.
func (s *sharing) force(n store.Transno) { s.start(n, s.stats.forced) }

// start starts the commit of transno n, and counts it if it was not started before.
func (s *sharing) start(n store.Transno, count *stats.Counter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n <= s.forced || n <= s.dev.Committed() {
		return
	}
	count.Inc()
	s.dev.Hasten(n)
	s.forced = max(n, s.dev.Last()) // The txg that closes now holds all that is published.
}

// retryShared has a call start over when transno n is on disk. tries is how often it has waited before.
// Precondition: as for target.RetryAfterCommit.
func (h *Handler) retryShared(x *target.Export, c *rpc.Call, n store.Transno, tries int) error {
	since := time.Now()
	h.sharing.stats.waits.Inc()
	h.sharing.force(n)
	return h.target.RetryAfterCommit(c, n, func(e *env.Env) error {
		h.sharing.stats.time.Observe(time.Since(since))
		o := opOf(e)
		o.deps.tries = tries + 1
		defer func() { o.deps.tries = 0 }()
		return x.Serve(e, c)
	})
}
