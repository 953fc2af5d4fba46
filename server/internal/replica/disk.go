package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/strakefs/strake/server/internal/raftlog"
	"github.com/strakefs/strake/store"
)

const (
	defaultSegmentBytes = 16 << 20
	// For a member that is away the log is kept up to the size of the tables, within these bounds. Beyond that a copy is quicker.
	keepLeastSegments = 16
	keepMostBytes     = 4 << 30
	// keepMostEntries bounds the log's index in memory, at 24 bytes an entry.
	keepMostEntries = 2 << 20
	// stallTicks is how long a write may take before the disk counts as hung. That bounds the queue too.
	stallTicks = 50
)

var errLogWrite = errors.New("writing the log")

// diskQueue is what raft wants written. A goroutine of its own writes it, so that a slow disk delays no heartbeat.
type diskQueue struct {
	queue  []*pb.Message
	busy   bool
	failed bool   // nothing more may be written; belongs to the goroutine that writes
	ticks  int    // that the running write has taken: a process that was stopped does not blame its disk
	marks  []mark // of the checkpoints, oldest first
}

// mark ties an index to the transno that the tables have after it.
type mark struct {
	index   uint64
	transno store.Transno
}

func markOf(s state) mark { return mark{s.Index, s.Transno} }

func (q *diskQueue) stalled() bool { return q.ticks > stallTicks }

// covered returns an index up to which tables with a transno need no entry.
func (n *node) covered(transno store.Transno) (index uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.disk.marks {
		if m.transno <= transno {
			index = m.index
		}
	}
	return index
}

func (n *node) writeLoop() {
	trim := time.NewTicker(10 * n.o.tick)
	defer trim.Stop()
	for {
		work := n.writeQueue
		select {
		case <-n.wakeDisk:
		case <-trim.C:
			work = n.maintain
		case <-n.ctx.Done():
			return
		}
		n.setBusy(true)
		err := work()
		n.setBusy(false)
		if err != nil {
			n.disk.failed = true
			n.end(cmp.Or(n.log.CheckPresent(), fmt.Errorf("%w: %w", errLogWrite, err)))
			return
		}
	}
}

// maintain is what the log needs each second.
func (n *node) maintain() error {
	if err := n.log.CheckPresent(); err != nil {
		return err
	}
	if err := n.trim(false); err != nil {
		return err
	}
	n.log.Reserve(n.o.reserveBytes())
	return n.saveWitnessed()
}

func (o *Options) reserveBytes() int64 { return o.segmentBytes / 2 }

func (n *node) setBusy(busy bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.disk.busy = busy
	n.disk.ticks = 0
}

// writeQueue writes all that waits with one flush, and then sends the replies that depend on it.
func (n *node) writeQueue() error {
	n.mu.Lock()
	batch := n.disk.queue
	n.disk.queue = nil
	n.mu.Unlock()
	return n.writeBatch(batch)
}

func (n *node) writeBatch(batch []*pb.Message) error {
	var hard *pb.HardState
	var entries []*pb.Entry
	for _, m := range batch {
		if m.Snapshot != nil && len(batch) > 1 {
			return n.writeEach(batch)
		}
		if m.Snapshot != nil {
			if err := n.restore(m.Snapshot); err != nil {
				return err
			}
		}
		if m.Term != nil {
			hard = &pb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
		}
		entries = append(entries, m.Entries...)
	}
	err := n.o.beforeWrite()
	if err == nil {
		err = n.log.Save(hard, entries)
	}
	if errors.Is(err, raftlog.ErrNoRoom) {
		if len(batch) > 1 { // All at once may be more than the reserve.
			return n.writeEach(batch)
		}
		err = n.withRoom(func() error {
			if err := n.rotate(); err != nil { // A segment may have become a spare by now.
				return err
			}
			return n.log.Save(hard, entries)
		})
	}
	if err != nil {
		return err
	}
	n.step(func() {
		for _, m := range batch {
			for _, r := range m.Responses {
				n.sendLocked(r)
			}
		}
	})
	return n.rotate()
}

func (n *node) writeEach(batch []*pb.Message) error {
	for i := range batch {
		if err := n.writeBatch(batch[i : i+1]); err != nil {
			return err
		}
	}
	return nil
}

// withRoom repeats a write while the disk is full.
func (n *node) withRoom(write func() error) error {
	for first := true; ; first = false {
		err := write()
		if !errors.Is(err, raftlog.ErrNoRoom) {
			return err
		}
		if first {
			n.o.Log.Error("the disk is full: this replica waits, and goes on by itself once you make room on that disk", "dir", n.o.Device.Dir)
		}
		if bad := n.trim(true); bad != nil || !sleep(n.ctx, n.o.tick) {
			return errors.Join(err, bad)
		}
	}
}

// restore goes on from the leader's state, because the leader no longer has the entries that this member lacks.
func (n *node) restore(snapshot *pb.Snapshot) error {
	s, err := stateOf(snapshot)
	if err == nil {
		err = n.withRoom(func() error { return n.log.Reset(snapshot) })
	}
	if err == nil {
		n.step(func() {
			n.state = s
			n.disk.marks = []mark{markOf(s)}
			n.meetMembersLocked()
		})
	}
	return err
}

func (n *node) rotate() error {
	cramped := n.log.Reserve(n.o.reserveBytes())
	if _, newest := n.log.Bytes(); newest < n.o.segmentBytes && !cramped {
		return nil
	}
	s := n.view().state
	if err := n.withRoom(func() error { return n.log.Rotate(s.snapshot()) }); err != nil {
		return err
	}
	base, _ := n.log.Bounds()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.disk.marks = append(slices.DeleteFunc(n.disk.marks, func(m mark) bool { return m.index < base }), markOf(s))
	return nil
}

// trim removes the segments that neither the tables nor, within bounds, other members need.
func (n *node) trim(full bool) error {
	dev := n.tables.device()
	if dev == nil {
		return nil
	}
	if full { // Only what the database holds can be dropped.
		ctx, cancel := context.WithTimeout(n.ctx, n.o.tick)
		_ = dev.WaitStored(ctx, dev.Committed()) // The caller tries again.
		cancel()
	}
	own := n.covered(dev.Stored())
	everybody := own
	n.mu.Lock()
	for _, m := range n.state.Members {
		everybody = min(everybody, n.reportLocked(m.ID).Committed)
	}
	n.mu.Unlock()
	keep := min(max(dev.VerifyBytes(), keepLeastSegments*n.o.segmentBytes), keepMostBytes)
	if space, err := dev.Statfs(); err == nil {
		keep = min(keep, int64(space.Avail))
	}
	for {
		index := everybody
		size, _ := n.log.Bytes()
		if base, last := n.log.Bounds(); full || size > keep || last-base > keepMostEntries {
			index = own
		}
		if dropped, err := n.log.DropSegment(index); !dropped || err != nil {
			return err
		}
	}
}

// eachEntry calls fn for the entries in (after, last] that the log still has.
func eachEntry(log *raftlog.Log, after, last uint64, fn func(*pb.Entry) error) error {
	for {
		base, _ := log.Bounds()
		if after = max(after, base); after >= last {
			return nil
		}
		entries, err := log.Entries(after+1, last+1, messageBytes)
		if now, _ := log.Bounds(); err != nil && (err != raft.ErrCompacted || now == base) {
			return err
		}
		for _, e := range entries {
			if err := fn(e); err != nil {
				return err
			}
			after++
		}
	}
}

// finalState is the state if every entry of a log were committed.
func finalState(log *raftlog.Log) (state, error) {
	s, err := stateOf(log.Checkpoint())
	if err == nil {
		_, last := log.Bounds()
		err = eachEntry(log, s.Index, last, func(e *pb.Entry) error {
			_, err := s.apply(e)
			return err
		})
	}
	return s, err
}
