package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/server/internal/rebuild"
)

// Redundancy is the state of all files' copies. It waits for nothing, and is zero unless HasMDT.
func (n *Node) Redundancy() redundancy.Status {
	if m := n.mds.Load(); m != nil {
		return m.healer.Status()
	}
	return redundancy.Status{}
}

// openHealer makes the healer, which run starts, and the task of lctl rebalance.
func (m *mds) openHealer() {
	n := m.n
	_, at := mdsSpecs()
	m.journal = &rebuild.Journal{Device: m.dev, Table: at.mover, Writable: func() bool { return m.groupFormat() >= 5 }}
	m.healer = rebuild.New(m.ctx, rebuild.Options{
		Name: m.name, Files: m.mdt.Mirrored(), OSTs: m.objects, DefaultCopies: m.mdt.DefaultCopies, Log: n.log, Stats: m.stats,
		NameOf: n.nameOf, Journal: m.journal,
	})
	m.rebalancing = n.registerTask(&m.life, "mgs.MGS.rebalance", "The last order of lctl rebalance.", func(order string) (work, error) {
		if order != "start" {
			return nil, status.Errorf(status.Invalid, "%q is no order: use lctl rebalance", order)
		}
		return m.journaled(rebuild.RebalanceKey, m.rebalance), nil
	}, "stop")
}

func (m *mds) rebalance(ctx context.Context, say func(string)) error {
	c, err := m.link.mgc.Fetch(ctx)
	if err != nil {
		return err
	}
	moved, err := m.healer.Rebalance(ctx, disksOf(c))
	say(movedText(moved))
	m.n.o.Stats.Note(stats.Event{Kind: stats.EventTarget, Subject: m.name, Title: "has ended a rebalance", Cause: fmt.Sprintf("files moved: %d", moved.Files)})
	return err
}

// disksOf tells which OSTs share a disk: those with one number that is not 0.
func disksOf(c *wirepb.Config) map[layout.OSTIndex]uint64 {
	disks := map[layout.OSTIndex]uint64{}
	for _, t := range c.Targets {
		if t.Kind == mgc.KindOST {
			disks[layout.OSTIndex(t.Index)] = t.Disk
		}
	}
	return disks
}

// movedText is what a task says of the mover's work.
func movedText(m rebuild.Moved) string {
	text := fmt.Sprintf("files_done: %d\nbytes_done: %d\nfiles_left: %d", m.Files, m.Bytes, m.Left)
	if m.Why != nil {
		text += "\nwhy: " + m.Why.Error()
	}
	return text
}

// journaled notes work in the journal while it runs, so that the next MDT resumes it if this one ends first.
func (m *mds) journaled(key string, w work) work {
	return func(ctx context.Context, say func(string)) error {
		if err := m.journal.SetRunning(m.ctx, key, true); err != nil {
			return err
		}
		err := w(ctx, say)
		if m.ctx.Err() != nil || !m.Pass() {
			return status.Errorf(status.Stopping, "the MDT has stopped, and continues the work when it is back: see lctl rebuild_status")
		}
		return errors.Join(err, m.journal.SetRunning(m.ctx, key, false))
	}
}
