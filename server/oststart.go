package server

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// This file starts the OSTs with the node. Each step is taken for all of them before the next, so that a wrong configuration is refused
// before it has used up anything. One that fails alone is left out.

func ostDirsOf(c *config.Config) (dirs []*ostDir) {
	for _, t := range c.Targets {
		if t.Kind == config.OST {
			dirs = append(dirs, &ostDir{dir: t.Dir})
		}
	}
	return dirs
}

// startingOSTs are those that have not been left out.
func (n *Node) startingOSTs() (list []*oss) {
	for _, d := range n.ostDirs {
		if s := d.get(); s.offline == nil {
			list = append(list, s.last)
		}
	}
	return list
}

// examineOSTs looks at all disks at once, so that those which hang cost one wait.
func (n *Node) examineOSTs(ctx context.Context) error {
	var g errgroup.Group
	for _, d := range n.ostDirs {
		o := newOSS(d, n.o.Stats)
		o.patient = len(n.o.Config.Targets) == 1 // There is nothing else to serve.
		g.Go(func() error { return n.leaveOut(o, o.run(ctx, n.examineOST)) })
	}
	return g.Wait()
}

// leaveOut takes an OST offline if err, which may be nil, is its own trouble. Any other error it returns.
func (n *Node) leaveOut(o *oss, err error) error {
	if err == nil {
		return nil
	}
	was, known := n.diskMemory().Find(o.dir)
	if !failsAlone(err, known) && !failsAlone(err, isFormatted(o.dir)) { // The second needs a disk that answers.
		return err
	}
	if o.home.get().name == "" {
		o.home.update(func(s *ostDirState) { s.name = was.Target })
	}
	n.takeOffline(o, err)
	return nil
}

// checkOSTs finds what would fail the start after other targets have counted it: a new directory that cannot be formatted, and directories
// of several file systems.
func (n *Node) checkOSTs() error {
	var first store.Label
	firstDir := n.o.Config.Targets[0].Dir
	if n.o.Config.MDTs() > 0 && len(n.ostDirs) > 0 && !n.isOffline(firstDir) {
		first, _ = boltdev.Examine(n.checkOptions(firstDir, store.KindMDT)) // Its errors are the MDT's to deal with.
	}
	for _, o := range n.startingOSTs() {
		switch {
		case o.found.UUID == "":
			if err := n.leaveOut(o, boltdev.CheckRoom(o.dir)); err != nil {
				return err
			}
		case first.FSUUID == "":
			first, firstDir = o.found, o.dir
		case o.found.FSUUID != "" && o.found.FSUUID != first.FSUUID:
			return status.Errorf(status.Refused, "data folder %s belongs to another file system than %s: take one of them out of --data",
				o.dir, firstDir)
		}
	}
	return n.checkAnyLeft()
}

// checkAnyLeft refuses to run without any target.
func (n *Node) checkAnyLeft() error {
	if n.o.Config.MDTs() > 0 || len(n.startingOSTs()) > 0 {
		return nil
	}
	var errs []error
	for _, d := range n.ostDirs {
		err := d.get().offline
		if errors.Is(err, errDiskHangs) {
			err = fmt.Errorf("data folder %s: %w: check the disk and the kernel's log", d.dir, err)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// startOSS opens, registers and serves the OSTs.
func (n *Node) startOSS(ctx context.Context) error {
	for _, o := range n.startingOSTs() {
		if err := n.leaveOut(o, o.run(ctx, n.openOST)); err != nil {
			return err
		}
	}
	// New ones come last: the MGS may refuse an old one, and never takes an index back.
	var old, fresh []*oss
	for _, o := range n.startingOSTs() {
		if o.dev.Label().Index < 0 {
			fresh = append(fresh, o)
		} else {
			old = append(old, o)
		}
	}
	var contested []*oss
	for _, o := range slices.Concat(old, fresh) {
		err := n.checkNotOpen(o)
		if err == nil {
			err = o.run(ctx, func(o *oss) error { return n.registerOSTWithin(o, 0) })
			if errors.Is(err, status.Busy) {
				contested = append(contested, o)
				continue
			}
		}
		if err == nil {
			n.serveOST(o)
		} else if err := n.leaveOut(o, err); err != nil {
			return err
		}
	}
	if err := n.registerContested(ctx, contested); err != nil {
		return err
	}
	for _, o := range slices.Backward(n.osts()) {
		n.firstOST = o.name
	}
	return n.checkAnyLeft()
}

// registerContested lets OSTs that another process seems to serve wait for their places, all at once. It waits with them
// only while the node has nothing to serve.
func (n *Node) registerContested(ctx context.Context, contested []*oss) error {
	ended := make(chan struct{}, len(contested))
	for _, o := range contested {
		o.home.turn.Lock()
		n.lifetime.wait.Go(func() {
			defer o.home.turn.Unlock()
			if err := o.run(n.lifetime.ctx, n.registerOST); err == nil {
				n.serveOST(o)
				n.link.reportSoon()
				n.saveDiskRecords(o.diskRecord())
			} else if n.lifetime.ctx.Err() == nil {
				n.takeOffline(o, err)
			}
			ended <- struct{}{}
		})
	}
	for left := len(contested); left > 0 && n.o.Config.MDTs()+len(n.osts()) == 0; left-- {
		select {
		case <-ended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
