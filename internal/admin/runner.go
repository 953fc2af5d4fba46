package admin

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/status"
)

// Executor carries out a command, and returns soon after ctx ends. Each report replaces the one before, and is not
// changed afterwards.
type Executor func(ctx context.Context, c Command, report func(Progress)) error

// Runner executes the commands of one job, one at a time. It is safe for concurrent use.
type Runner struct {
	job     Job
	ctx     context.Context
	spawn   func(func()) bool
	execute Executor

	mu     sync.Mutex
	last   Status             // guarded by mu
	cancel context.CancelFunc // ends the last command; guarded by mu
	ended  chan struct{}      // closed when the last command has returned; guarded by mu
	// yieldsTo are the verbs that replace a resumed command, for which nobody waits. guarded by mu
	yieldsTo []Verb
}

// NewRunner makes the runner of a job. Commands end with ctx. spawn starts a goroutine for which its owner will wait,
// or reports false once the owner is stopping.
func NewRunner(ctx context.Context, job Job, spawn func(func()) bool, execute Executor) *Runner {
	return &Runner{job: job, ctx: ctx, spawn: spawn, execute: execute}
}

// Submit starts a command, or with Cancel ends the one that runs. It does not wait for either. Errors: status.Invalid,
// status.Busy while another command runs, and status.Stopping.
func (r *Runner) Submit(c Command) error {
	if err := r.job.check(c); err != nil {
		return err
	}
	r.displaceResumed(c.Verb)
	r.mu.Lock()
	defer r.mu.Unlock()
	running := r.last.State == Running
	switch {
	case c.Verb == Cancel && running:
		r.cancel()
		return nil
	case c.Verb == Cancel && r.job.Kind == BackupJob:
		return status.Errorf(status.Invalid, "no backup of %s runs", r.job.Target)
	case c.Verb == Cancel:
		return nil
	case running:
		return r.job.busy(r.last.Command)
	}
	return r.startLocked(c)
}

// Resume starts a command that an earlier MDT has not finished, unless another runs. A command with the same verb, or
// with one of others, replaces it.
func (r *Runner) Resume(c Command, others ...Verb) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last.State != Running && r.startLocked(c) == nil {
		r.yieldsTo = append([]Verb{c.Verb}, others...)
	}
}

// displaceResumed ends a resumed command that yields to a verb, and waits for it.
func (r *Runner) displaceResumed(v Verb) {
	r.mu.Lock()
	yields := r.last.State == Running && slices.Contains(r.yieldsTo, v)
	cancel, ended := r.cancel, r.ended
	r.mu.Unlock() // Before the wait: the command needs mu to end.
	if yields {
		cancel()
		<-ended
	}
}

func (r *Runner) startLocked(c Command) error {
	ctx, cancel := context.WithCancel(r.ctx)
	ended := make(chan struct{})
	spawned := r.spawn(func() {
		defer close(ended) // After finish, so that a waiter reads the final status.
		defer cancel()
		r.finish(r.execute(ctx, c, r.report))
	})
	if !spawned {
		cancel()
		return status.Stopping
	}
	// The goroutine can neither report nor finish before these are set, since that takes mu.
	r.last = Status{State: Running, Command: c, Started: time.Now()}
	r.cancel = cancel
	r.ended = ended
	r.yieldsTo = nil
	return nil
}

func (r *Runner) report(p Progress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last.Progress = p
	r.last.Reported = true
}

func (r *Runner) finish(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last.Took = time.Since(r.last.Started)
	r.last.Err = err
	r.last.State = Complete
	if err != nil {
		r.last.State = Failed
	}
}

// Status tells of the last command.
func (r *Runner) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.last
	if s.State == Running {
		s.Took = time.Since(s.Started)
	}
	return s
}

// Wait returns the status once no command runs, or when ctx ends. The command goes on in that case.
func (r *Runner) Wait(ctx context.Context) Status {
	for {
		s := r.Status()
		if s.State != Running || ctx.Err() != nil {
			return s
		}
		r.mu.Lock()
		ended := r.ended
		r.mu.Unlock()
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
}
