package cross

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/rules/placement"
)

// An operation begins only when each of its participants has room. Until then it waits, and holds nothing at any of them. A refusal
// would make its client poll, and count the time against the mount's I/O timeout.

const (
	// admitMax is the pending work of a participant from which operations wait. The rest up to pendingMax is for operations
	// that have released a hold, and ask for it again.
	admitMax = pendingMax * 3 / 4
	// stuckAfter is how long a participant without room may finish nothing before its operations are refused. Waiting ones
	// take the request slots of their mounts, which other calls need.
	stuckAfter = 2 * time.Second
)

// errCrowded sends an admitted operation back to wait, because a participant has reached pendingMax.
var errCrowded = errors.New("a participant has no room")

// ticket is an operation that waits for room.
type ticket struct {
	mdts placement.MDTs
	// admitted is closed when the operation may begin.
	admitted chan struct{}
}

// admit waits for room at the participants of an operation. Unless it fails, begun must follow once the holds are asked for.
func (c *Coordinator) admit(ctx context.Context, parts map[uint32][]byte) (begun func(), err error) {
	t := &ticket{admitted: make(chan struct{})}
	for mdt := range parts {
		if mdt >= fid.MaxMDTs {
			return nil, status.Errorf(status.Invalid, "there is no MDT %d: indexes end at %d", mdt, fid.MaxMDTs-1)
		}
		t.mdts = t.mdts.With(mdt)
	}
	c.mu.Lock()
	c.waiting = append(c.waiting, t)
	c.mu.Unlock()
	leave := func() { c.leave(t) }
	for err = c.review(t); err == nil; {
		select {
		case <-t.admitted:
			return leave, nil
		case <-time.After(stuckAfter / 2):
			err = c.review(t)
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	leave()
	return nil, err
}

// review admits the operations that have room, and returns the reason why t must not wait any longer.
func (c *Coordinator) review(t *ticket) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.admitLocked()
	if !slices.Contains(c.waiting, t) {
		return nil
	}
	for mdt := range t.mdts.All {
		if err := c.refusalLocked(mdt); err != nil {
			return err
		}
		if l := &c.links[mdt]; l.load() >= admitMax && time.Since(l.lastProgress) >= stuckAfter {
			return status.Errorf(status.Again, "MDT %d has %d unfinished operations with other MDTs", mdt, l.load())
		}
	}
	return nil
}

// leave ends a ticket, whether it waits or is admitted.
func (c *Coordinator) leave(t *ticket) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.Index(c.waiting, t); i >= 0 {
		c.waiting = slices.Delete(c.waiting, i, i+1)
	} else {
		for mdt := range t.mdts.All {
			c.links[mdt].beginning--
		}
	}
	c.admitLocked()
}

// admitLocked admits the waiting operations that have room, in the order of their arrival. The oldest waiter reserves one place at
// each of its participants, or operations with fewer participants could pass it for ever.
func (c *Coordinator) admitLocked() {
	var kept placement.MDTs
	hasRoom := func(t *ticket) bool {
		for mdt := range t.mdts.All {
			load := c.links[mdt].load()
			if kept.Has(mdt) {
				load++
			}
			if load >= admitMax {
				return false
			}
		}
		return true
	}
	staying := c.waiting[:0]
	for _, t := range c.waiting {
		if !hasRoom(t) {
			staying = append(staying, t)
			kept = staying[0].mdts
			continue
		}
		for mdt := range t.mdts.All {
			c.links[mdt].beginning++
			c.links[mdt].lastProgress = time.Now()
		}
		close(t.admitted)
	}
	clear(c.waiting[len(staying):])
	c.waiting = staying
}

// finishedLocked notes that a participant has less pending work.
func (c *Coordinator) finishedLocked(mdt uint32) {
	c.links[mdt].lastProgress = time.Now()
	c.admitLocked()
}

// pending counts the holds and the unconfirmed decisions.
func (l *link) pending() int { return l.holds + len(l.decisions.Unconfirmed) }

// load is pending with the operations that are about to ask for a hold.
func (l *link) load() int { return l.pending() + l.beginning }
