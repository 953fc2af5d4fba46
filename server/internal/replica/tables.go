package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/internal/raftlog"
	"github.com/strakefs/strake/server/internal/watchdog"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// tables is a replica's database. Only the Group's goroutine opens, feeds and closes it.
type tables struct {
	o *Options
	// applied is the index of the last entry that the device has, 0 while that is unknown, and the highest number while it leads.
	applied atomic.Uint64
	// retryAt is when the next attempt to open or to rebuild may begin, lastErr why the last rebuild failed.
	retryAt bootTime
	lastErr string
	lookAt  bootTime    // when measure looks for the file again
	forked  atomic.Bool // identity.Forked: the tables neither follow the log nor serve
	// abandoned is checked just before each use of the directory's path: see abandon.go.
	abandoned atomic.Bool

	mu      sync.Mutex
	dev     *boltdev.Device // nil while closed; guarded by mu
	closing *boltdev.Device // guarded by mu
	usable  bool            // the device has reached the log; guarded by mu
	own     report          // guarded by mu
}

func (t *tables) device() *boltdev.Device {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.dev
}

func (t *tables) update(fn func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fn()
}

// health is the tables' part of the report. It does not wait.
func (t *tables) health() report {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.own
	r.Unusable = !t.usable
	return r
}

// measure looks how much room the disk has, and whether the database is still there. It may wait for the disk.
func (t *tables) measure(n *node) {
	full, stalled := t.health().Full, false // Closing the tables for a hand-over makes no room.
	if dev := t.device(); dev != nil {
		stalled = dev.Stalled()
		if space, err := dev.Statfs(); err == nil {
			full = stalled || space.Avail == 0
		}
		if now := t.o.Uptime(); now >= t.lookAt {
			t.lookAt = now + leaseTicks*t.o.tick
			switch err := dev.CheckPresent(); {
			case err == nil || t.device() != dev:
			case len(n.view().Members) == 1: // Nobody has tables to rebuild from.
				n.end(watchdog.Missing{Why: err})
			default:
				t.distrust(err.Error())
			}
		}
	}
	t.update(func() {
		t.own.Full = full
		t.own.stalled = stalled
	})
}

// unclosed is the device that is open or closing, or nil.
func (t *tables) unclosed() *boltdev.Device {
	t.mu.Lock()
	defer t.mu.Unlock()
	return cmp.Or(t.dev, t.closing)
}

// working names the database's running commit, for the watchdog.
func (t *tables) working() uint64 {
	dev := t.unclosed()
	if dev == nil {
		return 0
	}
	return dev.Working()
}

// reset forgets what was known of closed tables.
func (t *tables) reset() {
	t.retryAt = 0
	t.lastErr = ""
	t.update(func() { t.own = report{} })
}

// failed deals with a device that has stopped. A rebuild repairs a database, but not its disk.
func (t *tables) failed(n *node, err error) {
	if isDiskError(err) && !errors.Is(err, store.ErrDamaged) {
		n.end(err)
	} else {
		t.distrust(fmt.Sprintf("its database has failed: %v", err))
	}
}

// reasonNew is the one reason for a rebuild that is no fault.
const reasonNew = "it is new in the group"

// distrust asks for a rebuild. Until then tables that can follow the log do, and serve if no others can.
func (t *tables) distrust(why string) {
	first := false
	t.update(func() {
		if first = t.own.Rebuild == ""; first {
			t.own.Rebuild = why
		}
	})
	if first && why != reasonNew {
		t.o.Log.Warn("this replica's tables will be rebuilt from another's: check the disk", "dir", t.o.Device.Dir, "why", why)
		t.o.Stats.Note(stats.Event{Kind: stats.EventDamage, Trouble: 1, Subject: "the replica in " + t.o.Device.Dir, Title: "is being rebuilt", Cause: why})
	}
}

// open opens the database of a member, unless it is open. The error is one that no rebuild repairs.
func (t *tables) open(id identity) error {
	if t.device() != nil {
		return nil
	}
	if boltdev.LacksDatabase(t.o.Device.Dir) {
		if !id.LogLost { // Joining asks for the copy.
			t.distrust("it has no database")
		}
		return nil
	}
	if t.abandoned.Load() {
		return errAbandoned
	}
	dev, err := boltdev.Open(t.o.Device)
	if errors.Is(err, boltdev.ErrFormat) || errors.Is(err, boltdev.ErrInUse) || errors.Is(err, boltdev.ErrMismatch) {
		return err
	}
	if errors.Is(err, boltdev.ErrCorrupt) { // Its advice is for an MDS alone.
		err = errors.New("its database is too damaged to be opened")
	}
	if err == nil {
		if err = t.accept(dev, id); err != nil {
			_ = dev.Close() // It is about to be replaced.
		}
	}
	if isDiskError(err) {
		return err
	}
	if err != nil {
		t.distrust(err.Error())
		return nil
	}
	t.applied.Store(0)
	t.update(func() { t.dev = dev })
	return nil
}

func (t *tables) accept(dev *boltdev.Device, id identity) error {
	label := dev.Label()
	if _, back := dev.RolledBack(); back { // The log has what was lost, or catchUp finds that it has not.
		t.distrust("its database has fallen back to an earlier commit")
		if err := dev.TakenNote(); err != nil {
			return err
		}
	}
	switch _, restored := dev.RestoredFrom(); {
	case label.UUID != id.Label.UUID || restored:
	case label.Replica == id.ID:
		return nil
	case label.Replica == 0 && id.ID == founderID: // The founding was cut short.
		label.Replica = id.ID
		return dev.SetLabel(label)
	}
	return errors.New("its database is not the one that belongs to its log")
}

// forkedBy reports whether tables with a transno have commits that did not come from the log which ends in this state.
// A program that knows no replicas makes such commits.
func (s *state) forkedBy(transno store.Transno) bool {
	switch {
	case transno <= s.Transno:
		return false
	case len(s.Members) == 1: // Nobody has other tables, so strake check may repair them.
		return false
	case s.ElectionCount == 0: // The founder has committed alone until its first entry.
		return uint64(transno)>>store.CountBits > s.Starts
	}
	return true
}

// checkFork compares the tables with the log at a start. The result is stored, because it no longer shows once the
// log has grown.
func (g *Group) checkFork(log *raftlog.Log) error {
	s, err := finalState(log)
	if err != nil {
		return err
	}
	if dev := g.tables.device(); g.identity().Forked || (dev != nil && s.forkedBy(dev.Last())) {
		g.tables.distrust("its database has commits that its log did not make")
		return g.setForked(true)
	}
	return nil
}

func (g *Group) setForked(forked bool) error {
	g.tables.forked.Store(forked)
	if g.identity().Forked == forked {
		return nil
	}
	return g.setIdentity(func(id *identity) { id.Forked = forked })
}

// examine notes damage that the device has found. It does not wait for the disk.
func (t *tables) examine() {
	if dev := t.device(); dev != nil {
		if found := dev.Damaged(); len(found) > 0 {
			t.distrust(found[0].Error())
		}
	}
}

// close closes the device, if it is open. What that cannot store is in the log.
func (t *tables) close() {
	if dev := t.device(); dev != nil {
		t.examine()
		t.update(func() {
			t.dev = nil
			t.closing = dev
			t.usable = false
		})
		_ = dev.Close()
		t.update(func() { t.closing = nil })
	}
}

// eachChange calls fn for what the entries in (after, last] change in the tables. Damage to the log ends the node.
func (n *node) eachChange(after, last uint64, fn func(index uint64, changes boltdev.Entry) error) (err error) {
	bad := eachEntry(n.log, after, last, func(e *pb.Entry) error {
		if changes := changesOf(e); changes != nil {
			err = fn(e.GetIndex(), changes)
		}
		return err
	})
	if bad != nil && err == nil {
		n.end(bad)
	}
	return bad
}

// catchUp applies the log up to a state, and reports whether the tables have reached that.
func (t *tables) catchUp(ctx context.Context, n *node, to state) bool {
	dev := t.device()
	if dev == nil || t.forked.Load() {
		return false
	}
	err := n.eachChange(max(t.applied.Load(), n.covered(dev.Last())), to.Index, func(index uint64, changes boltdev.Entry) error {
		// Tables that were just opened skip entries that they have. The index of such an entry is too low, and would be reported as lag.
		if changes.Last() > dev.Last() {
			t.applied.Store(index - 1)
		}
		return errors.Join(ctx.Err(), dev.Apply(ctx, changes))
	})
	if err == nil && dev.Last() < to.Transno {
		err = boltdev.ErrGap
	}
	switch {
	case errors.Is(err, boltdev.ErrFormat):
		n.end(err)
	case errors.Is(err, boltdev.ErrGap):
		t.distrust("it was away for longer than the log reaches back")
	case dev.Err() != nil:
		t.failed(n, dev.Err())
		t.close()
		return false
	case err == nil:
		t.applied.Store(to.Index)
	}
	t.examine()
	t.update(func() { t.usable = err == nil })
	return err == nil
}
