package cross

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/handover"
	"github.com/strakefs/strake/store"
)

// pendingMax bounds the holds and the unconfirmed decisions of one participant together, and so its recovery request.
const pendingMax = 64

// Operation is one cross operation.
type Operation struct {
	// Keys stand for its names and inodes. All moves of directories have one key in common.
	Keys []string
	// Parts has what each participant is to prepare, by its index.
	Parts map[uint32][]byte
	// Decide checks the participants' records, and returns the change that they apply. It must change nothing.
	Decide func(records map[uint32][]byte) (change []byte, err error)
	// Publish publishes rider on the coordinator's device, in one transaction with the caller's reply slot. It must not wait.
	Publish func(rider Rider) (store.Transno, error)
}

// Coordinator runs the cross operations on one start of MDT 0. Safe for concurrent use.
type Coordinator struct {
	table  Table
	starts uint64
	queue  queue

	mu       sync.Mutex
	links    [fid.MaxMDTs]link // guarded by mu
	serial   uint64            // of the latest session; guarded by mu
	lastHold HoldID            // guarded by mu
	pauses   int               // guarded by mu
	waiting  []*ticket         // in the order of arrival; guarded by mu
	// confirmed is closed and replaced whenever decisions are confirmed. guarded by mu
	confirmed chan struct{}
}

// link is what the coordinator knows of one participant.
type link struct {
	decisions Recovery
	// published is the transno of the latest decision, or 0 if that stems from an earlier start.
	published store.Transno
	// session is nil unless the participant has recovered on a connection that still works.
	session *session
	// holds counts the session's holds, and beginning the admitted operations that have not asked for theirs yet.
	holds, beginning int
	// lastProgress is when an operation was last admitted, or a hold or a decision has ended.
	lastProgress time.Time
	// failure and since are those of Status.
	failure error
	since   time.Time
	// bars counts the calls of Bar that are in force. removed says that Forget was called.
	bars    int
	removed bool
}

// NewCoordinator reads the decisions. starts must be committed, and higher than for any earlier start of MDT 0.
func NewCoordinator(table Table, starts uint64) (*Coordinator, error) {
	stored, err := table.loadDecisions()
	if err != nil {
		return nil, fmt.Errorf("cross: %w", err)
	}
	c := &Coordinator{table: table, starts: starts, confirmed: make(chan struct{})}
	for mdt := range stored {
		c.links[mdt].decisions = stored[mdt]
		c.links[mdt].since = time.Now()
	}
	return c, nil
}

// Do returns nil when an operation's decision is committed. The participants apply it afterwards, and until then keep
// its records locked. It waits for a busy participant. For an absent or stuck one it fails with status.Again.
//
// After an error the operation has no effect, unless Operation.Publish has succeeded.
func (c *Coordinator) Do(ctx context.Context, op Operation) error {
	decision, err := c.decideInTurn(ctx, op)
	if err != nil {
		return err
	}
	return c.table.Device.WaitCommitted(ctx, decision)
}

func (c *Coordinator) decideInTurn(ctx context.Context, op Operation) (store.Transno, error) {
	leave, err := c.queue.enter(ctx, op.Keys)
	if err != nil {
		return 0, err
	}
	defer leave()
	for {
		if decision, err := c.prepareAndDecide(ctx, op); !errors.Is(err, errCrowded) {
			return decision, err
		}
	}
}

func (c *Coordinator) prepareAndDecide(ctx context.Context, op Operation) (store.Transno, error) {
	begun, err := c.admit(ctx, op.Parts)
	if err != nil {
		return 0, err
	}
	p := newPreparation(op.Parts, c.startHold)
	defer p.releaseAll()
	err = p.startMissing()
	begun()
	if err != nil {
		return 0, err
	}
	if err := p.run(ctx); err != nil {
		return 0, err
	}
	change, refusal := op.Decide(p.records)

	// The mutex keeps a recovery from releasing a hold between this check and the decision.
	c.mu.Lock()
	defer c.mu.Unlock()
	for mdt, h := range p.holds {
		if c.links[mdt].session != h.session || c.links[mdt].isBarred() { // Even a refusal may then rest on records that never stood side by side.
			return 0, errAbsent(mdt)
		}
	}
	if refusal != nil {
		return 0, refusal
	}
	if c.pauses > 0 {
		return 0, errPaused
	}
	return c.publishLocked(op, change, p)
}

// publishLocked publishes a decision, and passes the holds of its preparation to the sessions.
func (c *Coordinator) publishLocked(op Operation, change []byte, p *preparation) (store.Transno, error) {
	decisions := make(map[uint32]Decision, len(p.holds))
	for mdt, h := range p.holds {
		decisions[mdt] = Decision{Number: c.links[mdt].decisions.Last + 1, Change: change, Hold: h.id}
	}
	transno, err := op.Publish(func(tx *store.Tx) {
		for mdt, d := range decisions {
			c.table.putDecision(tx, mdt, d)
		}
	})
	if err != nil {
		return 0, err
	}
	for mdt, d := range decisions {
		l := &c.links[mdt]
		if len(l.decisions.Unconfirmed) == 0 {
			l.since = time.Now()
		}
		l.decisions.Last = d.Number
		l.decisions.Unconfirmed = append(l.decisions.Unconfirmed, d)
		l.published = transno
		p.end(mdt, decided)
		handover.Wake(l.session.decided)
	}
	return transno, nil
}

// startHold sends a prepare request. Its one reply goes to a channel that must have room.
func (c *Coordinator) startHold(mdt uint32, part []byte, replies chan<- reply) (*hold, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.refusalLocked(mdt); err != nil {
		return nil, err
	}
	l := &c.links[mdt]
	if l.pending() >= pendingMax {
		return nil, errCrowded
	}
	c.lastHold++
	h := &hold{id: c.lastHold, session: l.session, outcome: make(chan outcome, 1)}
	l.holds++
	l.session.requests.Go(func() {
		defer c.endHold(mdt)
		h.run(part, replies)
	})
	return h, nil
}

func (c *Coordinator) endHold(mdt uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.links[mdt].holds--
	c.finishedLocked(mdt)
}

// refusalLocked says why a participant takes no operation now, however much room it has.
func (c *Coordinator) refusalLocked(mdt uint32) error {
	switch l := &c.links[mdt]; {
	case l.session == nil && errors.Is(l.failure, ErrDiverged):
		return status.Errorf(status.ReadOnly, "MDT %d and MDT 0 disagree since a restore: run strake check --repair", mdt)
	case l.session == nil || l.isBarred():
		return errAbsent(mdt)
	case c.pauses > 0:
		return errPaused
	}
	return nil
}

func errAbsent(mdt uint32) error {
	return status.Errorf(status.Again, "MDT %d is not connected to MDT 0", mdt)
}
