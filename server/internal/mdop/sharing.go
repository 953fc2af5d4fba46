package mdop

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/store"
)

// Levels of commit on share (Lustre Operations Manual, "Commit on Share"): who waits for the commit of another
// client's change.
const (
	ShareNothing = 0 // nobody
	ShareWrites  = 1 // who would change what it changed, opens it for writing, or links it
	ShareReads   = 2 // who would see it, too
)

// ErrShared says that an operation depends on another client's change that is not on disk. It has changed nothing. Its
// caller gives the locks back, and starts it over when Dependencies.Awaited is committed.
var ErrShared = errors.New("mdt: depends on a change that is not committed")

// sharePatience is how often an operation ends with ErrShared. After that it waits with its locks held, or a client
// that goes on changing what another one wants would keep that one waiting for ever.
const sharePatience = 2

// Sharing is the state of commit on share.
type Sharing struct {
	// Level is the parameter commit_on_sharing.
	Level atomic.Int32
	Stats SharingStats

	dev store.Device
	// untracked has operations declare no dependencies, for `strake bench seeds`. It is nil without fault injection.
	untracked *stats.Control
	removed   removals
	// altered has the changes of mdd.Txn.Altered.
	altered LastChanges
	// producers is by a hash of the client. Clients that share an element only cause needless commits.
	producers [256]producer

	mu      sync.Mutex
	started store.Transno // commits have been started of all up to this; guarded by mu
}

// SharingStats are the metrics of commit on share.
type SharingStats struct {
	// Forced and Foreseen count commits that were started, and Waits the operations that waited for one.
	Forced, Foreseen, Waits *stats.Counter
	WaitTime                *stats.Histogram
}

// init registers the parameter and the metrics, under Lustre's names where it has them.
func (s *Sharing) init(o *Options) {
	s.dev = o.Device
	s.Level.Store(ShareWrites)
	r, base := o.Stats, "mdt."+o.Name
	target := stats.Label{Name: "target", Value: o.Name}
	s.untracked = r.Control(base+".control_no_dependencies",
		"operations declare no dependencies, so that recovery is unsafe.", nil)
	s.Stats.Forced = r.Counter(base+".async_commit_count",
		"Commits started because an operation depended on another client's change.",
		stats.Metric("strake_commit_on_share_forced_total"), target)
	s.Stats.Foreseen = r.Counter(base+".foreseen_commit_count",
		"Commits started because other clients were likely to depend on a change.",
		stats.Metric("strake_commit_on_share_foreseen_total"), target)
	s.Stats.Waits = r.Counter(base+".sync_count",
		"Operations that waited for a commit because they depended on another client's change.",
		stats.Metric("strake_commit_on_share_waits_total"), target)
	s.Stats.WaitTime = r.Histogram(base+".commit_on_sharing_wait",
		"Time that operations waited for commits of other clients' changes.",
		stats.Metric("strake_commit_on_share_wait_seconds"), target)
	life := o.Life
	r.Param(base+".commit_on_sharing",
		"Who waits for the commit of another client's change: 0 nobody, 1 who depends on it, 2 who reads it too.",
		func() string { return strconv.Itoa(int(s.Level.Load())) },
		func(text string) error { return s.SetLevel(life, text) })
}

// SetLevel sets the parameter. When the level is raised, what was shared before is on disk when SetLevel returns.
func (s *Sharing) SetLevel(ctx context.Context, text string) error {
	n, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil || n < ShareNothing || n > ShareReads {
		return fmt.Errorf("mdt: commit_on_sharing is 0, 1 or 2, not %q", text)
	}
	if was := s.Level.Swap(int32(n)); int(was) >= n {
		return nil
	}
	return s.waitCommitted(ctx, s.dev.Last())
}

func (s *Sharing) waitCommitted(ctx context.Context, n store.Transno) error {
	if err := s.dev.WaitCommitted(ctx, n); err != nil {
		return fmt.Errorf("mdt: committing what clients share: %w", err)
	}
	return nil
}

// Force starts the commit of transno n for an operation that depends on it.
func (s *Sharing) Force(n store.Transno) { s.start(n, s.Stats.Forced) }

// start starts the commit of transno n, and counts it if it was not started before.
func (s *Sharing) start(n store.Transno, count *stats.Counter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n <= s.started || n <= s.dev.Committed() {
		return
	}
	count.Inc()
	s.dev.Hasten(n)
	s.started = max(n, s.dev.Last()) // The txg that closes now holds all that is published.
}
