package undo

import (
	"context"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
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

// changeInSteps makes a change in steps, of which each frees the room that its images take. They begin at the end, so that an object is
// a beginning of its old bytes throughout a truncate. A snapshot may be cut between two steps.
func (s *Store) changeInSteps(ctx context.Context, e *env.Env, change ofd.Change) (ofd.Result, error) {
	e.WillWait()
	change.Reserved = false
	change.Overdraws = true
	steps, err := s.listSteps(e, change.ID, change.Zeroing().Extent)
	if err != nil {
		return ofd.Result{}, err
	}
	for _, step := range slices.Backward(steps) {
		part := change
		part.Extent = step
		if _, err := s.overdraw(ctx, e, &part); err != nil {
			return ofd.Result{}, err
		}
	}
	return s.overdraw(ctx, e, &change)
}

// listSteps covers an object's data in rest with ranges of overdraftBytes at most.
func (s *Store) listSteps(e *env.Env, id fid.ObjectID, rest extent.Extent) (steps []extent.Extent, err error) {
	ob, err := s.ofd.Objects.Acquire(e, id)
	if ob == nil {
		return nil, err
	}
	defer s.ofd.Objects.Release(ob)
	z := zeroing{s: s, e: e, ob: ob}
	for {
		step, err := z.nextStep(&rest)
		if err != nil || step.Empty() {
			return steps, err
		}
		step.End = min(step.End, step.Start/segmentBytes*segmentBytes+overdraftBytes)
		rest.Start = step.End
		steps = append(steps, step)
	}
}

// overdraw makes a change while no other uses the disk's reserve.
func (s *Store) overdraw(ctx context.Context, e *env.Env, change *ofd.Change) (ofd.Result, error) {
	s.overdrawing.Lock()
	defer s.overdrawing.Unlock()
	return s.ofd.Writer.Change(ctx, e, change)
}
