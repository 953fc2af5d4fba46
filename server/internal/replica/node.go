package replica

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/raftlog"
	"github.com/strakefs/strake/server/internal/watchdog"
)

// Bounds of what a leader has on its way to one follower.
const (
	messageBytes     = 1 << 20
	inFlightMessages = 256
	inFlightBytes    = 32 << 20
)

// errNotLeader has the kind after which a caller tries another replica.
var errNotLeader = status.Errorf(status.WrongTarget, "this replica does not lead")

// ErrRemoved ends a replica that is no member any more.
var ErrRemoved = errors.New("this replica was removed from its group")

// nodeHost is what a node uses of its replica.
type nodeHost struct {
	o        *Options
	tables   *tables
	clock    *groupClock
	watchdog *atomic.Pointer[watchdog.Watchdog] // holds nil until the replica has started
}

// node is a member's part in raft. It has no goroutine for raft: whoever brings an event steps the state machine under mu, and hands what
// comes out to the queues of the disk and the peers.
type node struct {
	nodeHost
	id      memberID
	group   string
	log     *raftlog.Log
	start   progress
	started bootTime
	ctx     context.Context // its cause says why the node has ended
	end     context.CancelCauseFunc
	wait    sync.WaitGroup
	full    atomic.Bool // no majority has room

	wakeDisk chan struct{} // capacity 1

	mu      sync.Mutex
	raft    *raft.RawNode      // guarded by mu
	state   state              // guarded by mu
	last    uint64             // the index of the newest entry, flushed or not; guarded by mu
	term    uint64             // guarded by mu
	lead    memberID           // guarded by mu
	leading *leadership        // nil unless this member leads; guarded by mu
	vacancy vacancy            // guarded by mu
	own     report             // guarded by mu
	peers   map[memberID]*peer // guarded by mu
	disk    diskQueue          // guarded by mu
	probing bool               // see sendLocked; guarded by mu
	changed chan struct{}      // closed and replaced when entries are applied, the leader changes, and at each tick; guarded by mu

	storage   storage                      // guarded by mu
	vetted    bool                         // see vetLocked; guarded by mu
	witnessed map[memberID]progress        // guarded by mu
	absences  map[memberID]reportedAbsence // guarded by mu
	rejoined  string                       // why the replica has given up its last number; guarded by mu
}

// newNode takes over the log. vetted says that the log is new, so that no witness can know more of it. Close the node.
func newNode(host nodeHost, id identity, log *raftlog.Log, vetted bool) (*node, error) {
	n := &node{nodeHost: host, id: id.ID, group: id.Group, log: log, term: log.HardState().GetTerm(),
		start: progress{Incarnation: rand.Uint64(), Position: log.Position()}, started: host.o.Uptime(), vetted: vetted,
		peers: map[memberID]*peer{}, witnessed: loadWitnessed(log), absences: map[memberID]reportedAbsence{},
		wakeDisk: make(chan struct{}, 1), changed: make(chan struct{})}
	n.storage = storage{Log: log, state: &n.state, wanted: make(chan uint64, 1)}
	var err error
	if n.state, err = stateOf(log.Checkpoint()); err == nil {
		n.raft, err = raft.NewRawNode(&raft.Config{
			ID: n.id, Storage: &n.storage, Applied: n.state.Index, ElectionTick: electionTicks, HeartbeatTick: heartbeatTicks,
			MaxSizePerMsg: messageBytes, MaxInflightMsgs: inFlightMessages, MaxInflightBytes: inFlightBytes,
			AsyncStorageWrites: true, CheckQuorum: true, PreVote: true, DisableProposalForwarding: true, StepDownOnRemoval: true,
			Logger: newRaftLogger(n.o.Log),
		})
	}
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	n.ctx, n.end = context.WithCancelCause(context.Background())
	_, n.last = log.Bounds()
	n.disk.marks = []mark{markOf(n.state)}
	n.vacancy = vacancy{term: n.term, certain: true}
	n.own = n.tables.health()
	n.step(n.meetMembersLocked)
	n.wait.Go(n.writeLoop)
	n.wait.Go(n.readLoop)
	n.wait.Go(n.tickLoop)
	return n, nil
}

// close ends the node's goroutines. The log stays open.
func (n *node) close() {
	n.mu.Lock() // No step starts a goroutine from here on.
	n.end(context.Canceled)
	n.mu.Unlock()
	n.wait.Wait()
}

// step runs fn under mu, unless the node has ended, and then does what raft asks for.
func (n *node) step(fn func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ctx.Err() != nil {
		return
	}
	defer func() { // raft panics with an error of its storage or its logger.
		r := recover()
		err, _ := r.(error)
		if errors.Is(err, raftlog.ErrDamaged) || errors.Is(err, raftlog.ErrUnreadable) || errors.Is(err, errDiverged) {
			n.end(err)
		} else if r != nil {
			panic(r)
		}
	}()
	fn()
	for n.ctx.Err() == nil && n.raft.HasReady() {
		n.handleLocked(n.raft.Ready())
	}
	n.probing = false
}

func (n *node) handleLocked(rd raft.Ready) {
	if !raft.IsEmptySnap(rd.Snapshot) {
		n.last = rd.Snapshot.GetMetadata().GetIndex()
	}
	if k := len(rd.Entries); k > 0 {
		n.last = rd.Entries[k-1].GetIndex()
	}
	if !raft.IsEmptyHardState(rd.HardState) {
		n.term = rd.GetTerm()
	}
	if rd.SoftState != nil {
		n.followLocked(rd.Lead)
	}
	for _, read := range rd.ReadStates {
		if n.leading.renew(read.RequestCtx) {
			n.tellLocked()
		}
	}
	for _, m := range rd.Messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			n.disk.queue = append(n.disk.queue, m)
			wake(n.wakeDisk)
		case raft.LocalApplyThread:
			n.applyLocked(m)
		default:
			n.sendLocked(m)
		}
	}
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// applyLocked applies committed entries to the state. The tables read them from the log later.
func (n *node) applyLocked(m *pb.Message) {
	for _, e := range m.Entries {
		change, err := n.state.apply(e)
		if err != nil {
			n.end(err)
			return
		}
		if change != nil {
			n.raft.ApplyConfChange(change)
			n.meetMembersLocked()
		}
	}
	for _, r := range m.Responses {
		n.sendLocked(r)
	}
	n.tellLocked()
}

// sendLocked never waits. It drops what a peer cannot take now, and raft sends that again.
//
// raft follows each commit with an empty append that tells the commit index. That would double the messages of an fsync, and heartbeats
// tell the index too, so an empty append is sent only as a probe after a heartbeat's reply.
func (n *node) sendLocked(m *pb.Message) {
	switch to := m.GetTo(); {
	case to == n.id:
		_ = n.raft.Step(m) // It refuses a reply to itself only after its removal.
	case m.GetType() == pb.MsgApp && len(m.Entries) == 0 && !n.probing:
	case !n.peers[to].send(m):
		n.raft.ReportUnreachable(to)
	}
	if m.GetType() == pb.MsgSnap { // If it is lost, the probe that follows finds out.
		n.raft.ReportSnapshot(m.GetTo(), raft.SnapshotFinish)
	}
}

// takesLocked reports whether raft gets a message. A member whose log is stalled takes only those that add nothing to
// the disk's queue. They are enough to learn who leads, and to hand over.
func (n *node) takesLocked(m *pb.Message) bool {
	switch m.GetType() {
	case pb.MsgHeartbeat, pb.MsgHeartbeatResp:
		return n.vetted
	case pb.MsgAppResp:
		if n.rejectsConfirmedLocked(m) {
			return false
		}
		// raft would believe a follower that confirms entries of another history.
		return n.vetted && (m.GetIndex() <= n.last || m.GetTerm() != n.term)
	}
	return n.vetted && !n.disk.stalled()
}

// rejectsConfirmedLocked reports whether a follower rejects an entry that it has confirmed in this term. Either the message is late, or the
// follower has lost a part of its log, which a heartbeat will show it. Until then raft would repeat its probe without a pause.
func (n *node) rejectsConfirmedLocked(m *pb.Message) bool {
	if !m.GetReject() || m.GetTerm() != n.term {
		return false
	}
	confirmed := false
	n.raft.WithProgress(func(of uint64, _ raft.ProgressType, p tracker.Progress) {
		if of == m.GetFrom() {
			confirmed = m.GetIndex() <= p.Match
		}
	})
	return confirmed
}

// receive steps raft with a peer's message.
func (n *node) receive(m *pb.Message) {
	n.step(func() {
		if !n.takesLocked(m) {
			return
		}
		if err := n.checkMessageLocked(m); err != nil {
			n.end(err)
			return
		}
		n.probing = m.GetType() == pb.MsgHeartbeatResp
		_ = n.raft.Step(m) // It refuses what comes from a former member.
	})
}

func (n *node) tellLocked() {
	close(n.changed)
	n.changed = make(chan struct{})
}

// await waits until reached, which runs under mu, reports true.
func (n *node) await(ctx context.Context, reached func() bool) error {
	for {
		n.mu.Lock()
		ok, changed := reached(), n.changed
		n.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-n.ctx.Done():
			return errNotLeader
		}
	}
}

// view is a node at one moment.
type view struct {
	state
	lead    memberID
	leading *leadership
	changed <-chan struct{}
}

func (n *node) view() view {
	n.mu.Lock()
	defer n.mu.Unlock()
	return view{n.state, n.lead, n.leading, n.changed}
}

// commit has propose add one entry, under mu, and waits until that is applied. After errNotLeader the entry may still be committed.
func (n *node) commit(ctx context.Context, l *leadership, propose func() error) error {
	var index uint64
	var err error
	for {
		err = errNotLeader
		n.step(func() {
			if n.leading == l {
				index = n.last + 1
				err = propose()
			}
		})
		if !errors.Is(err, raft.ErrProposalDropped) {
			break
		}
		// raft takes nothing during a transfer of the lead. If that fails, the serving term goes on.
		if !sleep(ctx, n.o.tick/10) {
			return errNotLeader
		}
	}
	if err != nil {
		return err
	}
	deposed := false
	err = n.await(ctx, func() bool { deposed = n.leading != l; return deposed || n.state.Index >= index })
	if deposed {
		return errNotLeader
	}
	return err
}

func (n *node) command(ctx context.Context, l *leadership, c command) error {
	return n.commit(ctx, l, func() error { return n.raft.Propose(c.entry()) })
}
