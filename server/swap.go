package server

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/disks"
	"github.com/strakefs/strake/store/boltdev"
)

// This file stops and starts single targets of a running node: lctl target_stop and lctl target_start.

// registerSwap enters the parameters behind those commands.
func (n *Node) registerSwap() {
	r := n.o.Stats
	if r == nil {
		return
	}
	r.Text("process.targets", "The targets of this process, one a line: name, online or offline, data directory.", n.targetsText)
	r.Command("process.target_stop", "Set to a target's name it stops that target.", func(name string) (string, error) {
		return n.stopTarget(n.lifetime.ctx, name)
	})
	r.Command("process.target_start", "Set to a data directory it starts the target there.", func(dir string) (string, error) {
		return n.startTarget(n.lifetime.ctx, dir, false)
	})
	r.Command("process.target_replace", "As target_start, and it formats an empty directory.", func(dir string) (string, error) {
		return n.startTarget(n.lifetime.ctx, dir, true)
	})
}

func (n *Node) targetsText() string {
	var lines []string
	add := func(name string, online bool, dir string) {
		state := "offline"
		if online {
			state = "online"
		}
		if name == "" {
			name = "-"
		}
		lines = append(lines, name+" "+state+" "+disks.Absolute(dir))
	}
	if n.o.Config.MDTs() > 0 {
		dir := n.o.Config.Targets[0].Dir
		add(n.mdtName(), !n.isOffline(dir), dir)
	}
	for _, d := range n.osts.dirs {
		add(d.get().name, d.online.Load() != nil, d.dir)
	}
	return strings.Join(lines, "\n")
}

// stopTarget returns when the target has closed its files, with a sentence for the administrator.
func (n *Node) stopTarget(ctx context.Context, name string) (string, error) {
	if n.o.Config.MDTs() > 0 && name == n.mdtName() {
		return n.stopMDT(ctx)
	}
	var found *ostDir
	for _, d := range n.osts.dirs {
		if d.get().name == name && (found == nil || d.online.Load() != nil) {
			found = d
		}
	}
	if found == nil || name == "" {
		return "", status.Errorf(status.NoDevice, "this server has no target %.40q: see lctl get_param process.targets", name)
	}
	found.turn.Lock()
	defer found.turn.Unlock()
	o := found.get().last
	if o.served.Load() { // Its connection to the MDT ends with the next step.
		o.ost.ReportLastPosition(ctx)
	}
	n.osts.takeOffline(o, errStoppedByHand)
	if passes(found.get().offline) {
		found.update(func(s *ostDirState) { s.offline = errStoppedByHand })
	}
	err := o.await(ctx, o.closed)
	if !errors.Is(err, errDiskHangs) {
		return name + " is stopped", err
	}
	if o.served.Load() {
		o.dev.Fail(err) // If the disk wakes up, the path may lead to its successor by then.
	}
	return name + " is stopped, but its disk hangs and some files stay open: unmount it with umount -l", nil
}

// startTarget returns when the target in a data directory of the configuration serves, with a sentence for the administrator.
func (n *Node) startTarget(ctx context.Context, dir string, replace bool) (string, error) {
	n.disks.prober.Forget(dir)
	if n.o.Config.MDTs() > 0 && dir == disks.Absolute(n.o.Config.Targets[0].Dir) {
		return n.mdtName() + " is started", n.restartMDT(ctx, replace)
	}
	for _, d := range n.osts.dirs {
		if dir == disks.Absolute(d.dir) {
			return n.osts.startByHand(ctx, d, replace)
		}
	}
	return "", status.Errorf(status.NoDevice, "%s is no data directory of this server: see lctl get_param process.targets", dir)
}

func (set *ostSet) startByHand(ctx context.Context, d *ostDir, replace bool) (string, error) {
	d.turn.Lock()
	defer d.turn.Unlock()
	before := d.get()
	if o := d.online.Load(); o != nil && !set.takeOfflineIfFailed(o) {
		if replace {
			return "", status.Errorf(status.Busy, "%s is running in %s: run lctl target_stop %s first", o.name, d.dir, o.name)
		}
		return o.name + " is running already", nil
	}
	_ = before.last.await(ctx, before.last.closed) // A disk that hangs keeps its directory locked, but not a new disk's.
	if err := set.restart(ctx, d, replace); err != nil {
		return "", err
	}
	name := d.get().name
	if before.name == "" || before.name == name {
		return name + " is started", nil
	}
	return fmt.Sprintf("%s is started in the place of %s. To rebuild that one's copies now and remove it: lctl drain %[2]s; lctl del_ost %[2]s",
		name, before.name), nil
}

// restart starts an OST that is offline. Precondition: the caller has its turn.
func (set *ostSet) restart(ctx context.Context, d *ostDir, replace bool) error {
	if set.lifetime.ctx.Err() != nil {
		return status.Stopping
	}
	o := newOSS(d, set.stats)
	checkDisk := func(o *oss) error { return set.disks.checkSwapped(o, replace) }
	for _, step := range []func(*oss) error{set.examine, checkDisk, set.open, set.checkNotOpen, set.register} {
		if err := o.run(ctx, step); err != nil {
			if errors.Is(err, boltdev.ErrInUse) && len(d.get().earlier) > 0 {
				err = fmt.Errorf("%w: the OST starts by itself when that ends", errDiskHangs)
			}
			set.takeOffline(o, err)
			_ = o.await(ctx, o.closed) // So that the disk can be unmounted.
			return err
		}
	}
	set.goOnline(o)
	set.link.reportSoon()
	set.disks.save(o.diskRecord())
	set.trust.spread(set.log)
	set.link.mgc.Keep()
	return nil
}
