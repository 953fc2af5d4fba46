package server

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// reportEvery is how often the MGS hears how the node's targets are.
const reportEvery = 2 * time.Second

// reportLoop tells the MGS how the targets are, and registers them again when the MGS has started anew.
func (n *Node) reportLoop() {
	tick := time.NewTicker(reportEvery)
	defer tick.Stop()
	for {
		ctx, cancel := context.WithTimeout(n.ctx, 3*reportEvery)
		err := n.mgc.Report(ctx, n.reports())
		if err == nil {
			n.delivered()
		}
		if status.Of(err) == status.Refused {
			err = n.registerAgain(ctx)
		}
		cancel()
		if err != nil && n.ctx.Err() == nil {
			n.log.Debug("report to the MGS", "err", err)
		}
		select {
		case <-tick.C:
		case <-n.ctx.Done():
			return
		}
	}
}

func (n *Node) registerAgain(ctx context.Context) error {
	if n.mds != nil {
		if _, err := n.register(ctx, mgc.KindMDT, n.mds.dev); err != nil {
			return err
		}
	}
	for _, o := range n.oss {
		if _, err := n.register(ctx, mgc.KindOST, o.dev); err != nil && status.Of(err) != status.NoDevice { // not one that was removed
			return err
		}
	}
	return nil
}

func (n *Node) reports() []*wirepb.Target {
	var out []*wirepb.Target
	if n.mds != nil {
		state := "active"
		if err := n.mds.dev.Err(); err != nil {
			state = "stopped"
			n.fail(err)
		}
		statfs := n.mds.dev.Statfs
		if n.HasMDT() {
			statfs = n.mds.mdt.Statfs
		}
		t := report(mgc.KindMDT, uint32(n.mds.dev.Label().Index), statfs, state)
		if n.HasMDT() {
			t.Instance = n.mds.mdt.Target().Instance()
		}
		if state == "active" && t.Statfs != nil && t.Statfs.AvailBytes == 0 {
			t.State = []byte("full")
		}
		n.mds.complete(t, n.mds.dev)
		out = append(out, t)
	}
	for _, o := range n.oss {
		if err := o.ost.Err(); err != nil {
			n.fail(err)
		}
		t := report(mgc.KindOST, o.index, o.ost.Statfs, o.ost.State())
		t.Instance = o.ost.Target().Instance()
		o.complete(t, o.dev)
		out = append(out, t)
	}
	return out
}

// reported is what the reports of an MDT and an OST have in common.
type reported struct {
	disk  uint64 // see diskOf
	scrub *scrub.Scrubber
	finds []*wirepb.Damage // that the MGS has not received yet; only reportLoop uses them
}

// noteRollback makes an event of a database that has lost commits. Call it before the target takes note of that.
func (r *reported) noteRollback(dev *boltdev.Device) {
	if _, back := dev.RolledBack(); back {
		r.finds = append(r.finds, &wirepb.Damage{Detail: []byte(
			"its database has fallen back to an earlier commit, and later changes may be lost even if they were synced: check the disk")})
	}
}

func (r *reported) complete(t *wirepb.Target, dev *boltdev.Device) {
	if t.Disk = r.disk; dev.Stalled() {
		t.State = []byte("stalled")
	}
	if r.scrub != nil {
		t.Integrity = r.scrub.Integrity()
		r.finds = append(r.finds, t.Integrity.Found...)
		r.finds = r.finds[:min(len(r.finds), 2*scrub.MaxNews)]
		t.Integrity.Found = r.finds
	}
}

// delivered forgets the finds of a report that the MGS has received.
func (n *Node) delivered() {
	if n.mds != nil {
		n.mds.finds = nil
	}
	for _, o := range n.oss {
		o.finds = nil
	}
}

func report(kind, index uint32, statfs func() (store.Statfs, error), state string) *wirepb.Target {
	t := &wirepb.Target{Kind: kind, Index: index, State: []byte(state)}
	if s, err := statfs(); err == nil {
		t.Statfs = &wirepb.StatfsReply{
			TotalBytes: s.Total, FreeBytes: s.Free, AvailBytes: s.Avail, Inodes: s.Inodes, FreeInodes: s.FreeInodes,
		}
	}
	return t
}

// View is the cluster as the MGS knows it now.
func (n *Node) View(ctx context.Context) (*wirepb.Config, error) { return n.mgc.Fetch(ctx) }

// Place is where a target of a view is, for people.
func Place(t *wirepb.Target) string { return place(t.Addresses) }
