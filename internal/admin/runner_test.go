package admin

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/status"
)

var drain = Job{Kind: DrainJob, Target: "fs-OST0000"}

// newRunner has a Move that runs until it is cancelled. Other commands end at once.
func newRunner(ctx context.Context) *Runner {
	spawn := func(fn func()) bool {
		if ctx.Err() != nil {
			return false
		}
		go fn()
		return true
	}
	return NewRunner(ctx, drain, spawn, func(ctx context.Context, c Command, report func(Progress)) error {
		if c.Verb != Move {
			return nil
		}
		report(Progress{Moved: Moved{Files: 1}})
		<-ctx.Done()
		return ctx.Err()
	})
}

func wantKind(t *testing.T, what string, err error, want status.Kind) {
	t.Helper()
	if status.Of(err) != want {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func TestOneCommandAtATime(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	r := newRunner(ctx)
	wantKind(t, "another job's verb", r.Submit(Command{Verb: Compact}), status.Invalid)
	wantKind(t, "nothing to cancel", r.Submit(Command{Verb: Cancel}), status.OK)
	wantKind(t, "first", r.Submit(Command{Verb: Move}), status.OK)
	wantKind(t, "second", r.Submit(Command{Verb: Move}), status.Busy)
	wantKind(t, "cancel", r.Submit(Command{Verb: Cancel}), status.OK)
	if s := r.Wait(t.Context()); s.State != Failed || !errors.Is(s.Err, context.Canceled) || s.Moved.Files != 1 {
		t.Errorf("after the cancel: %v", s)
	}
	stop()
	wantKind(t, "after the stop", r.Submit(Command{Verb: Count}), status.Stopping)
}

func TestResumedCommandYields(t *testing.T) {
	r := newRunner(t.Context())
	r.Resume(Command{Verb: Move}, Open)
	wantKind(t, "count", r.Submit(Command{Verb: Count}), status.Busy)
	wantKind(t, "open", r.Submit(Command{Verb: Open}), status.OK)
	if s := r.Wait(t.Context()); s.State != Complete || s.Command.Verb != Open || s.Reported {
		t.Errorf("after open: %v", s)
	}
}

func TestStoppedRunnerLeavesItsSuccessorAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var jobs Jobs
		ctx, stop := context.WithCancel(t.Context())
		jobs.Add(newRunner(ctx))
		stop()
		synctest.Wait()
		if err := jobs.Submit(drain, Command{Verb: Count}); err != ErrNoJob {
			t.Errorf("after the stop: %v", err)
		}
		jobs.Add(newRunner(t.Context()))
		jobs.Add(newRunner(ctx))
		wantKind(t, "the successor", jobs.Submit(drain, Command{Verb: Count}), status.OK)
	})
}
