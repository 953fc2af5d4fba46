package undo

import (
	"context"
	"errors"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/store"
)

// overdraftBytes is how much of the disk's reserve the images of a reserved change take at a time.
const overdraftBytes = 4 * segmentBytes

// Change is ofd.Writer.Change, except that a full disk does not refuse a reserved truncate or punch: the file's other objects may have
// lost their bytes already. Such a change lacks room only if its reservation has ended early, and a snapshot was cut since it began.
// A replay finds its images on disk.
func (s *Store) Change(ctx context.Context, e *env.Env, change *ofd.Change) (ofd.Result, error) {
	result, err := s.ofd.Writer.Change(ctx, e, change)
	isFull := errors.Is(err, status.NoSpace) || errors.Is(err, store.ErrNoSpace)
	if isFull && change.Reserved && change.Frees() && change.Replay == 0 {
		return s.changeInSteps(ctx, e, *change)
	}
	return result, err
}

// changeInSteps punches the data out of a change's range, so that each step frees the room that its images take. Then it makes the change.
func (s *Store) changeInSteps(ctx context.Context, e *env.Env, change ofd.Change) (ofd.Result, error) {
	e.WillWait()
	change.Reserved = false
	change.Overdraws = true
	punch := change
	punch.Op = ofd.OpPunch
	punch.Extent = change.Zeroing().Extent
	for !punch.Extent.Empty() {
		var err error
		if punch.Extent, err = s.punchFirstData(ctx, e, punch); err != nil {
			return ofd.Result{}, err
		}
	}
	return s.overdraw(ctx, e, &change)
}

// punchFirstData makes a punch in the first overdraftBytes of its range that may have data, and returns the range behind them.
func (s *Store) punchFirstData(ctx context.Context, e *env.Env, punch ofd.Change) (rest extent.Extent, err error) {
	ob, err := s.ofd.Objects.Acquire(e, punch.ID)
	if ob == nil {
		return extent.Extent{}, err
	}
	rest = punch.Extent
	z := zeroing{s: s, e: e, ob: ob}
	step, err := z.nextStep(&rest)
	s.ofd.Objects.Release(ob)
	if err != nil || step.Empty() {
		return extent.Extent{}, err
	}
	step.End = min(step.End, step.Start/segmentBytes*segmentBytes+overdraftBytes)
	rest.Start = step.End
	punch.Extent = step
	_, err = s.overdraw(ctx, e, &punch)
	return rest, err
}

// overdraw makes a change while no other uses the disk's reserve.
func (s *Store) overdraw(ctx context.Context, e *env.Env, change *ofd.Change) (ofd.Result, error) {
	s.overdrawing.Lock()
	defer s.overdrawing.Unlock()
	return s.ofd.Writer.Change(ctx, e, change)
}
