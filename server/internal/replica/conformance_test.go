package replica

import (
	"flag"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/storetest"
)

// TestStoreSuite runs the store's conformance suite on the leader of three, while entries and heartbeats are lost, doubled and late.
func TestStoreSuite(t *testing.T) {
	if !soak() {
		must(t, flag.Set("rapid.checks", "15"))
	}
	storetest.Run(t, func(t testing.TB) storetest.Disk {
		if strings.Contains(t.Name(), "/Object") {
			t.Skip("objects are not replicated")
		}
		if strings.HasSuffix(t.Name(), "/Deltas") && !soak() {
			t.Skip("thousands of commits: set STRAKE_SOAK")
		}
		return &groupDisk{sim: newSim(t, firstSeed())}
	})
}

// groupDisk implements storetest.Disk. Each Open gives the device of another replica.
//
// The suite has busy loops, which would stop a fake clock, and on the real one a slow host would cause elections. So ticks never come,
// and the disk sends heartbeats and moves the lead itself.
type groupDisk struct {
	*sim
	term *ServingTerm
	// raftTerm is the newest in which a leader has sent entries. It drives the clock, so that a new leader finds the old lease over.
	raftTerm atomic.Uint64
}

func (d *groupDisk) deliver(m *pb.Message, receive func(*pb.Message)) {
	switch m.GetType() {
	case pb.MsgApp:
		d.net.with(func() { d.raftTerm.Store(max(d.raftTerm.Load(), m.GetTerm())) })
		fallthrough
	case pb.MsgAppResp, pb.MsgHeartbeat, pb.MsgHeartbeatResp:
		d.net.deliver(m, receive)
	case pb.MsgPreVote:
		if m.GetFrom() == founderID {
			receive(m)
		}
	default:
		receive(m)
	}
}

func (d *groupDisk) create(specs []store.Spec, interval time.Duration) {
	if d.net.faults, d.net.delay = 5, 10*time.Millisecond; interval < 0 {
		interval = time.Hour
	}
	s := state{Index: 1, Term: 1, NextID: 4}
	for i := range memberID(3) {
		o := &d.newHost().o
		o.Device.Specs, o.Device.CommitInterval, o.Device.Label.Replica = specs, interval, i+1
		o.tick, o.segmentBytes, o.deliver = time.Hour, 1<<20, d.deliver
		o.Uptime = func() bootTime { return bootTime(d.raftTerm.Load()) * waitOutTicks * time.Hour }
		s.Members = append(s.Members, member{ID: i + 1, Name: o.Name, Addresses: o.Addresses, Voter: true})
	}
	for i, h := range d.hosts {
		must(d.t, h.openDevice().Close())
		h.listen()
		must(d.t, makeDir(h.g.dir))
		must(d.t, h.g.begin(admission{identity{ID: s.Members[i].ID, Name: h.o.Name, Label: h.o.Device.Label}, s}))
		must(d.t, h.g.Start())
		n := h.g.node.Load()
		d.net.wait.Go(func() {
			for sleep(n.ctx, 10*time.Millisecond) {
				n.step(func() { driveLocked(n) })
			}
		})
	}
}

// driveLocked is a tick without timeouts.
func driveLocked(n *node) {
	for _, p := range n.peers {
		wake(p.control.kick)
		wake(p.data.kick)
	}
	n.tellLocked()
	if n.leading != nil {
		_ = n.raft.Step(&pb.Message{Type: pb.MsgBeat.Enum(), From: new(raft.LocalAppendThread)})
	} else if n.id == founderID && n.term == 1 {
		_ = n.raft.Campaign()
	}
}

func (d *groupDisk) Open(t testing.TB, specs []store.Spec, interval time.Duration) store.Device {
	next := founderID
	if d.term == nil {
		d.create(specs, interval)
	} else {
		n := d.term.n
		next = n.id%3 + 1
		n.step(func() { n.raft.TransferLeader(next) })
		<-d.term.ctx.Done()
	}
	g := d.hosts[next-1].g
	must(t, g.node.Load().await(t.Context(), func() bool { d.term = g.servingTerm.Load(); return d.term != nil && d.term.ctx.Err() == nil }))
	for _, h := range d.hosts { // Nothing would repeat a vote that found no stream.
		n := h.g.node.Load()
		must(t, n.await(t.Context(), func() bool {
			return n.state.find(func(m member) bool { return m.ID != n.id && !n.peers[m.ID].control.up.Load() }).ID == 0
		}))
	}
	return d.term.Device
}

// Crash discards the leader's overlay. The next Open deposes it, without a release.
func (d *groupDisk) Crash(testing.TB) { d.term.Device.Abandon() }
