package server

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// This file starts the OSTs with the node. Each step is taken for all of them before the next, so that a wrong configuration is refused
// before it has used up anything. One that fails alone is left out.

// starting returns the OSTs that have not been left out.
func (set *ostSet) starting() (list []*oss) {
	for _, d := range set.dirs {
		if s := d.get(); s.offline == nil {
			list = append(list, s.last)
		}
	}
	return list
}

// examineAll looks at all disks at once, so that those which hang cost one wait.
func (set *ostSet) examineAll(ctx context.Context) error {
	var g errgroup.Group
	for _, d := range set.dirs {
		o := newOSS(d, set.stats)
		o.patient = len(set.config.Targets) == 1 // There is nothing else to serve.
		g.Go(func() error { return set.leaveOut(o, o.run(ctx, set.examine)) })
	}
	return g.Wait()
}

// leaveOut takes an OST offline if err, which may be nil, is its own trouble. Any other error it returns.
func (set *ostSet) leaveOut(o *oss, err error) error {
	if err == nil {
		return nil
	}
	was, known := set.disks.memory().Find(o.dir)
	if !failsAlone(err, known) && !failsAlone(err, isFormatted(o.dir)) { // The second needs a disk that responds.
		return err
	}
	if o.dataDir.get().name == "" {
		o.dataDir.update(func(s *ostDirState) { s.name = was.Target })
	}
	set.takeOffline(o, err)
	return nil
}

// checkAll finds what would fail the start after other targets have counted it: a new directory that cannot be formatted, and directories
// of several file systems. mdtReadable says that the node has an MDT whose directory may be read.
func (set *ostSet) checkAll(mdtReadable bool) error {
	var first store.Label
	firstDir := set.config.Targets[0].Dir
	if mdtReadable && len(set.dirs) > 0 {
		first, _ = boltdev.Examine(set.devices.checkOptions(firstDir, store.KindMDT)) // Its errors are the MDT's to deal with.
	}
	for _, o := range set.starting() {
		switch {
		case o.found.UUID == "":
			if err := set.leaveOut(o, boltdev.CheckRoom(o.dir)); err != nil {
				return err
			}
		case first.FSUUID == "":
			first = o.found
			firstDir = o.dir
		case o.found.FSUUID != "" && o.found.FSUUID != first.FSUUID:
			return status.Errorf(status.Refused, "data folder %s belongs to another file system than %s: take one of them out of --data",
				o.dir, firstDir)
		}
	}
	return set.checkAnyLeft()
}

// checkAnyLeft refuses to run without any target.
func (set *ostSet) checkAnyLeft() error {
	if set.config.MDTs() > 0 || len(set.starting()) > 0 {
		return nil
	}
	var errs []error
	for _, d := range set.dirs {
		err := d.get().offline
		if errors.Is(err, errDiskHangs) {
			err = fmt.Errorf("data folder %s: %w: check the disk and the kernel's log", d.dir, err)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// startAll opens, registers and serves the OSTs.
func (set *ostSet) startAll(ctx context.Context) error {
	for _, o := range set.starting() {
		if err := set.leaveOut(o, o.run(ctx, set.open)); err != nil {
			return err
		}
	}
	// New ones come last: the MGS may refuse an old one, and never takes an index back.
	var old, fresh []*oss
	for _, o := range set.starting() {
		if o.dev.Label().Index < 0 {
			fresh = append(fresh, o)
		} else {
			old = append(old, o)
		}
	}
	var contested []*oss
	for _, o := range slices.Concat(old, fresh) {
		err := set.checkNotOpen(o)
		if err == nil {
			err = o.run(ctx, func(o *oss) error { return set.registerWithin(o, 0) })
			if errors.Is(err, status.Busy) {
				contested = append(contested, o)
				continue
			}
		}
		if err == nil {
			set.goOnline(o)
		} else if err := set.leaveOut(o, err); err != nil {
			return err
		}
	}
	if err := set.registerContested(ctx, contested); err != nil {
		return err
	}
	for _, o := range slices.Backward(set.online()) {
		set.first = o.name
	}
	return set.checkAnyLeft()
}

// registerContested lets OSTs that another process seems to serve wait for their places, all at once. It waits with them
// only while the node has nothing to serve.
func (set *ostSet) registerContested(ctx context.Context, contested []*oss) error {
	ended := make(chan struct{}, len(contested))
	for _, o := range contested {
		o.dataDir.turn.Lock()
		set.lifetime.wait.Go(func() {
			defer o.dataDir.turn.Unlock()
			if err := o.run(set.lifetime.ctx, set.register); err == nil {
				set.goOnline(o)
				set.link.reportSoon()
				set.disks.save(o.diskRecord())
			} else if set.lifetime.ctx.Err() == nil {
				set.takeOffline(o, err)
			}
			ended <- struct{}{}
		})
	}
	for left := len(contested); left > 0 && set.config.MDTs()+len(set.online()) == 0; left-- {
		select {
		case <-ended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
