package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/cadence"
	"github.com/strakefs/strake/internal/base/longlock"
	"github.com/strakefs/strake/server/internal/watchdog"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// This file has the life cycle of an OST's data directory: starting, online, offline.

// ostDir is a data directory that the configuration gives to an OST.
type ostDir struct {
	dir    string
	online atomic.Pointer[oss] // nil unless it serves
	// turn is held by whoever starts or stops the OST.
	turn longlock.Mutex

	mu    sync.Mutex
	state ostDirState // guarded by mu
}

type ostDirState struct {
	// name is the OST that the directory holds or has held. It is empty if that is not known.
	name string
	// offline is why it does not serve. It is nil while it serves, and during the node's start.
	offline error
	// last is the newest start, which may have ended.
	last *oss
	// earlier are the starts that had files open when last began, because the disk hung.
	earlier []*oss
}

var (
	errStoppedByHand = errors.New("lctl target_stop has stopped it")
	errDiskHangs     = errors.New("its disk hangs")
)

func (d *ostDir) get() ostDirState {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.state
}

// lingers reports whether an earlier start still has files open.
func (d *ostDir) lingers() bool {
	return slices.ContainsFunc(d.get().earlier, func(o *oss) bool { return !o.isClosed() })
}

func (d *ostDir) update(change func(*ostDirState)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change(&d.state)
}

// online returns the OSTs that serve now, in the order of the configuration.
func (set *ostSet) online() (list []*oss) {
	for _, d := range set.dirs {
		if o := d.online.Load(); o != nil {
			list = append(list, o)
		}
	}
	return list
}

// passes reports whether an OST that could not start for this reason starts by itself later.
func passes(err error) bool {
	return errors.Is(err, errDiskHangs) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, store.ErrNoSpace)
}

// failsAlone tells an OST's own trouble from a wrong configuration, which the node refuses. existed says that the directory has held an OST.
func failsAlone(err error, existed bool) bool {
	switch {
	case errors.Is(err, errDiskHangs), errors.Is(err, boltdev.ErrCorrupt), errors.Is(err, store.ErrDamaged):
		return true
	case passes(err), errors.Is(err, syscall.EROFS):
		return existed
	}
	return watchdog.IsDiskError(err) || isNotOurs(err)
}

// isNotOurs reports whether the MGS has said that another process serves the OST, or that it was removed.
func isNotOurs(err error) bool {
	return errors.Is(err, status.Busy) || errors.Is(err, status.NoDevice)
}

// offlineState is the state that an offline OST is reported in.
func offlineState(why error) string {
	switch {
	case errors.Is(why, errStoppedByHand):
		return "stopped"
	case errors.Is(why, errDiskHangs):
		return "hung"
	}
	return "failed"
}

// takeOffline withdraws a start of an OST, unless that has ended. It does not wait: the files are closed in the background.
func (set *ostSet) takeOffline(o *oss, why error) {
	if !o.lifetime.end() {
		return
	}
	d := o.dataDir
	before := d.get()
	d.update(func(s *ostDirState) { s.offline = why })
	if d.online.CompareAndSwap(o, nil) {
		set.serve(o.name, nil)
		o.withdrawn.Store(true)
		set.cut(o)
		set.shareSpace(set.link.mgc.Last())
		set.link.reportSoon()
	}
	go o.close()
	if passes(why) {
		set.lifetime.spawn(func() { set.startLater(o) })
	}
	if !passes(why) || !passes(before.offline) {
		set.events.noteOffline(before.name, d.dir, why)
	}
}

// targetEvents tells the administrator what happens to targets and their disks.
type targetEvents struct {
	log   *slog.Logger
	stats *stats.Registry
}

func (e *targetEvents) noteOffline(name, dir string, why error) {
	if name == "" {
		name = "the OST in " + dir
	}
	switch {
	case errors.Is(why, status.NoDevice):
		e.log.Warn("data folder is left out", "dir", dir, "err", why)
		return
	case errors.Is(why, errStoppedByHand):
		e.log.Info(name+": stopped", "dir", dir)
	default:
		e.log.Error(name+" is offline, and the rest of this server goes on", "dir", dir, "err", why, "when_repaired", "lctl target_start "+dir)
	}
	e.stats.Note(stats.Event{Kind: stats.EventTarget, Trouble: 2, Subject: name, Title: "is offline in " + dir, Cause: why.Error()})
}

// startLater starts an OST whose disk hung or was full, once that has ended.
func (set *ostSet) startLater(failed *oss) {
	for _, event := range []<-chan struct{}{set.started, failed.closed} {
		select {
		case <-event:
		case <-set.lifetime.ctx.Done():
			return
		}
	}
	d := failed.dataDir
	for ready := false; !ready; ready = set.disks.prober.Responds(d.dir) && !errors.Is(boltdev.CheckRoom(d.dir), syscall.ENOSPC) {
		select {
		case <-time.After(reportEvery):
		case <-set.lifetime.ctx.Done():
			return
		}
	}
	d.turn.Lock()
	defer d.turn.Unlock()
	if s := d.get(); s.last == failed && passes(s.offline) {
		_ = set.restart(set.lifetime.ctx, d, false) // It has noted the reason.
	}
}

// supervise takes an OST offline when it or its disk has failed, and tells of a disk that is sick.
func (set *ostSet) supervise(o *oss) {
	for was := watchdog.Sound; ; {
		select {
		case <-cadence.Next(superviseEvery):
		case <-o.lifetime.ctx.Done():
			return
		}
		if set.takeOfflineIfFailed(o) {
			return
		}
		if disk := o.watchdog.Status(); disk.State != was {
			was = disk.State
			set.events.noteDisk(o.name, o.dir, disk)
			set.link.reportSoon()
		}
	}
}

func (set *ostSet) takeOfflineIfFailed(o *oss) bool {
	err := cmp.Or(o.ost.Err(), o.watchdog.Status().Err)
	if err != nil && o.lifetime.ctx.Err() == nil {
		o.dev.Fail(err)
		set.takeOffline(o, fmt.Errorf("its disk has failed: %v", rootCause(err))) // Only the text: this never passes by itself.
	}
	return err != nil
}

const superviseEvery = 250 * time.Millisecond

// rootCause is the system's error in err, if there is one. The log has the whole.
func rootCause(err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno
	}
	return err
}

func (e *targetEvents) noteDisk(name, dir string, disk watchdog.Status) {
	if disk.State == watchdog.Sound {
		e.log.Info(name+": its disk is sound again", "dir", dir)
	} else {
		e.log.Warn(name+": "+disk.Reason(), "dir", dir)
	}
}

// close stops all OSTs at once, and reports whether one was left behind because its disk hangs.
func (set *ostSet) close(ctx context.Context) (abandoned bool, err error) {
	var all []*oss
	serving := set.online()
	for _, d := range set.dirs {
		d.turn.Lock() // A start under way ends with the node's lifetime.
		if o := d.get().last; o != nil {
			all = append(all, o)
			if o.lifetime.end() {
				go o.close()
			}
		}
		abandoned = abandoned || d.lingers()
		d.turn.Unlock()
	}
	for _, o := range all {
		late := o.await(ctx, o.closed)
		if late != nil && ctx.Err() != nil {
			set.cut(o) // That ends the requests which wait for others.
			grace, cancel := context.WithTimeout(context.Background(), closeTime)
			late = o.await(grace, o.closed)
			cancel()
		}
		if late != nil {
			abandoned = true
			late = fmt.Errorf("OST in %s was not closed, and recovers as after a crash: %w", o.dir, late)
		} else {
			late = o.closeErr
		}
		if slices.Contains(serving, o) {
			err = errors.Join(err, late)
		}
	}
	return abandoned, err
}
