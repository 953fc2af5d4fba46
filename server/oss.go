package server

import (
	"context"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/mgs"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// oss is one of the node's OSTs.
type oss struct {
	dir   string
	name  string
	index uint32
	dev   *boltdev.Device
	ost   *ost.OST
	reported
}

// startOSS opens, registers and serves every OST of the node. All data folders are opened before the first is
// registered, so that a bad one keeps the node from half starting.
func (n *Node) startOSS(ctx context.Context) error {
	for _, t := range n.o.Config.Targets {
		if t.Kind != config.OST {
			continue
		}
		dev, err := n.openDevice(t.Dir, store.KindOST, ost.Specs())
		if err != nil {
			return err
		}
		n.oss = append(n.oss, &oss{dir: t.Dir, dev: dev, reported: reported{disk: n.diskOf(t.Dir)}})
	}
	if err := n.trust.keeper.Save(); err != nil { // before the MGS gives the targets to this node
		return err
	}
	n.shareSpace(nil)
	for _, o := range slices.Clone(n.oss) {
		label, err := n.link.register(ctx, mgc.KindOST, o.dev)
		if status.Of(err) == status.NoDevice && (n.o.Config.MDTs() > 0 || len(n.oss) > 1) {
			n.log.Warn("data folder is left out", "dir", o.dir, "err", err)
			n.oss = slices.DeleteFunc(n.oss, func(x *oss) bool { return x == o })
			n.shareSpace(nil)
			if err = o.dev.Close(); err == nil {
				continue
			}
		}
		if err != nil {
			return fmt.Errorf("OST in %s: %w", o.dir, err)
		}
		o.index = uint32(label.Index)
		o.name = mgs.TargetName(label.FSName, mgs.KindOST, o.index)
		o.dev.SetStatsName(o.name)
		n.fails.name(o.dir, o.name)
		o.noteRollback(o.dev)
		o.ost, err = ost.New(ctx, ost.Options{
			Name: o.name, FSName: label.FSName, Device: o.dev, Log: n.log, Stats: n.o.Stats,
			Locks: lockd.Options{Shared: n.locks}, Memory: n.objects, FailPoints: n.o.FailPoints,
			Near:  n.o.FailPoints == nil, // Reads that are to fail have to come here.
			Guard: n.guard, Index: o.index,
			Noticed: n.link.noticed, SwitchAccounting: n.o.Config.SwitchAccounting,
		})
		if err != nil {
			return err
		}
		o.dev.SetReplaying(o.ost.Target().Recovering)
		n.registerCompact(&n.life, o.name, o.dev)
		if o.scrub, err = n.newScrubber(o.ost, o.dev); err != nil {
			return err
		}
		n.countLoad(o.ost)
		n.serve(o.name, o.ost)
		n.log.Info(o.name+": registered", "dir", o.dir)
	}
	return nil
}

func (o *oss) stop(ctx context.Context) error {
	if o.ost == nil {
		return nil
	}
	return o.ost.Close(ctx)
}
