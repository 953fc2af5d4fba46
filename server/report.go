package server

import (
	"context"

	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

func (m *mds) registerAgain(ctx context.Context) error {
	_, err := m.link.register(ctx, mgc.KindMDT, m.dev)
	return err
}

func (m *mds) reports() []*wirepb.Target {
	state := "active"
	if err := m.dev.Err(); err != nil {
		if state = "stopped"; m.alone() { // A replica's device stops whenever it is deposed.
			m.n.fail(err)
		}
	}
	t := report(mgc.KindMDT, uint32(m.dev.Label().Index), m.mdt.Statfs, state)
	t.Instance = m.mdt.Target().Instance()
	if state == "active" && t.Statfs != nil && t.Statfs.AvailBytes == 0 {
		t.State = []byte("full")
	}
	m.state.complete(t, m.dev)
	return []*wirepb.Target{t}
}

func (m *mds) delivered() { m.state.finds = nil }

func (n *Node) registerAgain(ctx context.Context) error {
	for _, o := range n.oss {
		if _, err := n.link.register(ctx, mgc.KindOST, o.dev); err != nil && status.Of(err) != status.NoDevice { // not one that was removed
			return err
		}
	}
	return nil
}

func (n *Node) reports() []*wirepb.Target {
	var out []*wirepb.Target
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

func (n *Node) delivered() {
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
func (n *Node) View(ctx context.Context) (*wirepb.Config, error) { return n.link.mgc.Fetch(ctx) }

// Place is where a target of a view is, for people.
func Place(t *wirepb.Target) string { return place(t.Addresses) }
