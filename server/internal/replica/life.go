package replica

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/raftlog"
	"github.com/strakefs/strake/server/internal/watchdog"
	"github.com/strakefs/strake/store/boltdev"
)

var errStopped = errors.New("it was stopped with lctl target_stop")

// ErrDiskHangs says that the replica cannot open or close its files.
var ErrDiskHangs = errors.New("the replica's disk hangs: wait for it, or replace it after umount -l")

// ErrHungAtStart is a value of Options.Unavailable.
var ErrHungAtStart = errors.New("its disk hangs")

// activation is the time from a start of the replica until it has let go of its directory.
type activation struct {
	ctx      context.Context // its cause is context.Canceled, unless the disk has failed
	cancel   context.CancelCauseFunc
	opened   chan error    // the result of opening tables and log; capacity 1
	done     chan struct{} // closed at the end
	closeErr error         // valid after done
}

// Start sets the replica to work. It waits neither for a leader nor for a rebuild. In a process with other roles, a
// replica whose disk has failed starts offline.
func (g *Group) Start() error {
	g.lifeMu.Lock()
	defer g.lifeMu.Unlock()
	g.wait.Go(func() { g.standBy(g.life) })
	if g.identity().Removed {
		g.o.Service.Failed(fmt.Errorf("%s: %w", g.o.Device.Dir, ErrRemoved))
		return nil
	}
	if why := g.Offline(); why != nil {
		g.goOffline(why)
		return nil
	}
	err := g.activate(func() error { return nil })
	if err == errDuplicate || err == ErrDiskHangs || (g.o.OtherRoles && isDiskError(err)) {
		return nil
	}
	return err
}

func isDiskError(err error) bool {
	return watchdog.IsDiskError(err) || err == ErrHungAtStart ||
		errors.Is(err, raftlog.ErrUnreadable) || errors.Is(err, errLogWrite)
}

// activate starts the Group's goroutine, and waits until that has run prepare and opened the directory, or the disk hangs.
// Precondition: lifeMu is held, and the last activation is done.
func (g *Group) activate(prepare func() error) error {
	g.activation = activation{opened: make(chan error, 1), done: make(chan struct{})}
	g.ctx, g.cancel = context.WithCancelCause(g.life)
	g.watchdog.Store(nil)
	g.dataDir.Store(nil)
	g.setOffline(nil)
	go g.run(prepare)
	for !g.DiskHangs() {
		select {
		case err := <-g.opened:
			return err
		case <-time.After(g.o.tick):
		}
	}
	return ErrDiskHangs
}

// DiskHangs reports the watchdog's result. It is false for an MDS alone.
func (g *Group) DiskHangs() bool {
	w := g.watchdog.Load()
	return w != nil && w.Status().Hangs
}

// run is the Group's goroutine.
func (g *Group) run(prepare func() error) {
	defer close(g.done)
	if err := g.openDirectory(prepare); err != nil {
		g.goOffline(err)
		g.release()
		g.opened <- err
		return
	}
	g.opened <- nil
	err := g.takePart()
	if cause := context.Cause(g.ctx); isDiskError(cause) {
		err = cause
	}
	if err == nil {
		g.storeCommitted()
		g.release()
		return
	}
	removed := errors.Is(err, ErrRemoved)
	if !removed {
		g.goOffline(err)
	}
	g.release()
	g.closeErr = nil // err says more.
	localFault := isDiskError(err) || err == errDuplicate || errors.Is(err, errDiverged)
	staysUp := g.Replicated() && (g.o.OtherRoles || localFault)
	if (removed || !staysUp) && !g.tables.abandoned.Load() {
		g.o.Service.Failed(fmt.Errorf("%s: %w", g.o.Device.Dir, err))
	}
}

func (g *Group) openDirectory(prepare func() error) error {
	if g.Replicated() { // First, since any use of the disk may hang.
		g.watchDisk()
		if err := prepare(); err != nil {
			return err
		}
	}
	g.saveMu.Lock()
	id := g.identity()
	g.saveSpare(id)
	g.saveMu.Unlock()
	if id.ID == 0 {
		return nil
	}
	g.noteDirectory() // prepare may have made it.
	if err := g.checkOriginal(id); err != nil {
		return err
	}
	if err := g.tables.open(id); err != nil {
		return err
	}
	return g.openLog(id)
}

// watchDisk starts the activation's watchdog.
func (g *Group) watchDisk() {
	g.watchdog.Store(watchdog.New(watchdog.Options{
		Dir: g.o.Device.Dir, Probe: g.o.probe, Working: g.tables.working, Stepwise: true, Changed: g.diskChanged,
	}))
	g.noteDirectory()
}

// noteDirectory remembers for checkMounted which directory the activation has begun with.
func (g *Group) noteDirectory() {
	if dir, err := os.Stat(g.o.Device.Dir); err == nil {
		g.dataDir.CompareAndSwap(nil, &dir)
	}
}

func (g *Group) diskChanged(s watchdog.Status) {
	switch s.State {
	case watchdog.Sound:
		g.o.Log.Info("this replica's disk is sound again", "dir", g.o.Device.Dir)
	case watchdog.Failed:
		g.cancel(s.Err)
		if n := g.node.Load(); n != nil {
			n.end(s.Err)
		}
	default:
		g.o.Log.Warn("this replica cannot keep up: "+s.Reason(), "dir", g.o.Device.Dir)
	}
}

// checkMounted comes before missing files are made anew. If the whole disk is gone, they would fill the one below it.
func (g *Group) checkMounted() error {
	now, err := os.Stat(g.o.Device.Dir)
	was := g.dataDir.Load()
	if errors.Is(err, os.ErrNotExist) || (err == nil && was != nil && !os.SameFile(now, *was)) {
		return watchdog.ErrMissing
	}
	return err
}

// release closes all files, so that the disk can be unmounted.
func (g *Group) release() {
	g.closeErr = g.closeNode()
	g.tables.close()
	if w := g.watchdog.Load(); w != nil {
		w.Close()
	}
	g.unlock()
}

func (g *Group) unlock() {
	if g.lock != nil {
		_ = g.lock.Close() // It was only locked.
		g.lock = nil
	}
}

// Offline is why the replica has stopped while its process goes on, or nil.
func (g *Group) Offline() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.offline
}

func (g *Group) setOffline(why error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.offline = why
}

func (g *Group) goOffline(why error) {
	if g.tables.abandoned.Load() {
		return
	}
	if isDiskError(why) && why != ErrHungAtStart {
		why = fmt.Errorf("its disk has failed: %w", why)
	}
	g.setOffline(why)
	g.o.Log.Error("this replica is offline: see lctl replica_status", "dir", g.o.Device.Dir, "err", why)
	g.o.Stats.Note(stats.Event{Kind: stats.EventNode, Trouble: 1, Subject: g.Name(), Title: "has taken its replica offline", Cause: why.Error()})
}

// deactivate hands over if this replica leads, and waits for the end of the activation unless the disk hangs.
// Precondition: lifeMu is held.
func (g *Group) deactivate(ctx context.Context) error {
	if g.done == nil {
		g.release() // what Open or Join has opened
		return nil
	}
	g.tables.update(func() { g.tables.own.Stopping = true })
	g.cancel(nil)
	for {
		select {
		case <-g.done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(g.o.tick):
		}
		if g.DiskHangs() && !g.serviceRuns.Load() {
			if n := g.node.Load(); n != nil {
				n.end(context.Canceled)
			}
			return ErrDiskHangs
		}
	}
}

// Close hands over if this replica leads, and stops it for good.
func (g *Group) Close() error {
	g.tables.update(func() { g.tables.own.Stopping = true })
	g.endLife()
	g.lifeMu.Lock()
	defer g.lifeMu.Unlock()
	g.wait.Wait()
	if err := g.deactivate(context.Background()); err != nil {
		return err
	}
	return g.closeErr
}

// Stop takes the replica offline until Restart. It refuses if the group works, and would not without this replica.
// Precondition of both: Replicated.
func (g *Group) Stop(ctx context.Context) error {
	g.lifeMu.Lock()
	defer g.lifeMu.Unlock()
	needed := false
	if n := g.node.Load(); n != nil && !g.DiskHangs() {
		n.step(func() {
			other := func(m member) bool { return m.ID != n.id && n.hearsLocked(m) }
			needed = n.state.majority(n.hearsLocked) && !n.state.majority(other)
		})
	}
	if needed {
		return status.Errorf(status.Busy, "without %s the group would have no majority: first start or add other replicas", g.Name())
	}
	err := g.deactivate(ctx)
	if why := g.Offline(); why == nil || why == ErrHungAtStart || g.contradicted() {
		g.setOffline(errStopped)
	}
	return err
}

// Restart starts a replica that is offline. With replace its directory may be empty, and it then joins as a new member.
func (g *Group) Restart(ctx context.Context, replace bool) error {
	unmounted := g.checkMounted() // Not under lifeMu, which Close needs.
	if g.dataDir.Load() == nil && g.DiskHangs() {
		unmounted = watchdog.ErrMissing // The activation's stat hangs while this one has returned, so the disk was replaced.
	}
	g.lifeMu.Lock()
	defer g.lifeMu.Unlock()
	switch {
	case g.life.Err() != nil:
		return status.Stopping
	case g.identity().Removed:
		return status.Errorf(status.Invalid, "%v", ErrRemoved)
	}
	if g.Offline() == nil && g.ctx.Err() == nil {
		// The disk may have been swapped before the watchdog has noticed.
		switch {
		case unmounted != nil:
			g.diskChanged(watchdog.Status{State: watchdog.Failed, Err: unmounted})
		case replace:
			return status.Errorf(status.Busy, "the replica in %s is running: stop it with lctl target_stop first", g.o.Device.Dir)
		default:
			return nil
		}
	}
	err := g.deactivate(ctx)
	if err == ErrDiskHangs && errors.Is(unmounted, watchdog.ErrMissing) {
		return ErrDiskReplaced
	}
	if err != nil {
		return err
	}
	g.tables.reset()
	return g.activate(func() error { return g.reload(replace) })
}

// reload takes the identity from the directory, or gives it to an empty one, and locks the directory.
func (g *Group) reload(replace bool) error {
	id, err := g.identityAtRestart(replace)
	if err != nil {
		return err
	}
	if g.tables.abandoned.Load() {
		return errAbandoned
	}
	if g.lock, err = lockDir(g.dir); err != nil {
		return err
	}
	if id.LogLost { // Otherwise it is as on the disk, which may be full.
		return g.setIdentity(func(stored *identity) { *stored = id })
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.id = id
	return nil
}

func (g *Group) identityAtRestart(replace bool) (identity, error) {
	dir, was := g.o.Device.Dir, g.identity()
	if err := checkSuperseded(g.dir); err != nil {
		return was, err
	}
	switch id, err := readIdentity(g.dir); {
	case err != nil:
		return id, err
	case id.ID != 0 && (id.Group != was.Group || id.Name != was.Name || id.Removed):
		return id, status.Errorf(status.Invalid, "%s holds another replica than %s: mount the right disk", dir, was.Name)
	case id.ID != 0:
		return id, nil
	case !replace:
		return id, status.Errorf(status.NotExist, "%s holds no replica: mount its disk, or add --replace if this is a new one", dir)
	case boltdev.IsDataDir(dir):
		return id, status.Errorf(status.NotEmpty, "%s holds another target: give an empty directory", dir)
	}
	was.LogLost = true
	was.Forked = false
	was.Cause = reasonNew
	return was, nil
}
