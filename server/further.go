package server

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/cadence"
	"github.com/strakefs/strake/internal/rules/placement"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/server/internal/peers"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// This file lets further MDTs join a file system, and connects each MDT with the others.

// admitMDT is mgs.Options.AdmitMDT.
func (m *mds) admitMDT() error {
	if m.n.mds.Load() != m {
		return status.Errorf(status.Busy, "MDT 0 is starting")
	}
	if m.groupFormat() < placement.Format {
		return status.Errorf(status.Refused, "a replica of %s is too old for a second MDT, or has not started since its upgrade: "+
			"see lctl replica_status", m.name)
	}
	if err := m.mdt.Confine(); err != nil {
		return err
	}
	m.n.backups.forgetLast()
	return nil
}

// openPeers makes the connections to the MDTs that are known now.
func (m *mds) openPeers(label store.Label) error {
	n := m.n
	fsUUID, err := hex.DecodeString(label.FSUUID)
	if err != nil {
		return fmt.Errorf("the file system of the MDT in %s: %w", m.dir, err)
	}
	m.peers = peers.New(peers.Options{
		FSName: label.FSName, FSUUID: fsUUID, Self: m.index, Server: n.server, Transport: n.net, Addresses: n.addressesOf,
		Log: n.log, FailPoints: n.o.FailPoints,
	})
	m.peers.Follow(m.config())
	return nil
}

// handlePeers enters the requests of other MDTs that this package serves, but for those of quota and of the movers.
func (m *mds) handlePeers() {
	verbMountsBefore.Handle(m.peers, m.serveMountsBefore)
	verbEvict.Handle(m.peers, m.serveEvict)
	verbMDTHealth.Handle(m.peers, m.serveHealth)
	verbDescribeDamage.Handle(m.peers, m.describeDamage)
	if m.index > 0 {
		verbDirect.Handle(m.peers, m.serveDirective)
		verbFilesOn.Handle(m.peers, m.filesOn)
		verbContents.Handle(m.peers, m.contents)
		verbTrashSurvey.Handle(m.peers, m.purgeable.serve)
	}
}

// config is the newest configuration that the MDT knows.
func (m *mds) config() *wirepb.Config {
	if m.mgs != nil {
		return m.mgs.Config()
	}
	return m.link.mgc.Last()
}

// addressesOf returns where this process reaches a target.
func (n *Node) addressesOf(t *wirepb.Target) []string {
	if addresses := reachableAddresses(n.net, t); len(addresses) > 0 {
		return addresses
	}
	return []string{n.ports.pipeAddress()} // It was in this process before a restart, and is down until it registers again.
}

// checkMDTIndex refuses a data directory that holds another MDT than the one which it is given for.
func checkMDTIndex(t config.Target) error {
	label, err := boltdev.ReadLabel(t.Dir)
	if err != nil || label.Kind != store.KindMDT || label.Index < 0 || uint32(label.Index) == t.Index {
		return nil // Opening it tells what else is wrong.
	}
	return fmt.Errorf("data directory %s holds MDT %d, not MDT %d: start it with --mdt-index %[2]d, or give another directory", t.Dir, label.Index, t.Index)
}

// companions are the further MDTs that --mdts runs in the process of MDT 0, to try them on one host. They have no replicas, and start and
// stop with the node.
type companions struct {
	mu   sync.Mutex
	list []*mds // guarded by mu
}

func (c *companions) all() []*mds {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.list
}

// startCompanions comes after the start of the OSTs, which have to tell the MGS that they know several MDTs.
func (n *Node) startCompanions(ctx context.Context) error {
	if err := n.checkCompanionCount(); err != nil {
		return err
	}
	for _, t := range n.o.Config.Targets[1:] {
		if t.Kind != config.MDT {
			continue
		}
		if first := n.mds.Load(); first != nil && first.mgs.RemovedMDTs().Has(t.Index) { // Its directory may have been erased, and is not made anew.
			continue
		}
		specs, _ := mdsSpecs()
		dev, err := n.devices.open(t.Dir, store.KindMDT, specs)
		if err != nil {
			return err
		}
		m := n.newMDSFor(t, dev)
		err = m.prepare(ctx)
		if err == nil {
			err = m.startMDT(ctx)
		}
		if status.Of(err) == status.NoDevice {
			n.log.Warn("an MDT was removed from the file system, and is not started", "dir", t.Dir)
			if err := errors.Join(m.stop(ctx), dev.Close()); err != nil {
				return err
			}
			continue
		}
		if err != nil {
			return errors.Join(err, m.stop(ctx), dev.Close())
		}
		m.run()
		n.companions.mu.Lock()
		n.companions.list = append(n.companions.list, m)
		n.companions.mu.Unlock()
	}
	return nil
}

func (m *mds) isCompanion() bool { return m.index != m.n.o.Config.Targets[0].Index }

// servedMDTs are all MDTs that the node serves now.
func (n *Node) servedMDTs() []*mds {
	if m := n.mds.Load(); m != nil {
		return append([]*mds{m}, n.companions.all()...)
	}
	return n.companions.all()
}

// watchCompanion ends the node if a companion's disk fails.
func (m *mds) watchCompanion() {
	for m.dev.Err() == nil {
		select {
		case <-cadence.Next(superviseEvery):
		case <-m.lifetime.ctx.Done():
			return
		}
	}
	m.n.fail(fmt.Errorf("%s in %s: %w", m.name, m.dir, m.dev.Err()))
}

// checkCompanionCount refuses a start that leaves out a companion of an earlier start: all calls on its files would wait.
func (n *Node) checkCompanionCount() error {
	c, first := &n.o.Config, n.mds.Load()
	if c.Base == "" || first == nil || first.mgs == nil {
		return nil
	}
	listed := first.mgs.Config()
	ownAddresses := networkAddresses(mdtIn(listed, 0))
	for index := uint32(fid.MaxMDTs - 1); index >= uint32(c.MDTs()); index-- {
		t, dir := mdtIn(listed, index), filepath.Join(c.Base, fmt.Sprint("mdt", index))
		if t != nil && slices.Equal(networkAddresses(t), ownAddresses) && isFormatted(dir) {
			return fmt.Errorf("%s holds %s, which this start leaves out: say --mdts %d", dir, t.Name, index+1)
		}
	}
	return nil
}
