package admin

import (
	"context"
	"errors"
	"sync"
)

// ErrNoJob says that a job does not run in this process, or not at the moment.
var ErrNoJob = errors.New("this process has no such job")

// Jobs has the runners of a process. The zero value is ready for use, and a nil pointer has no jobs. It is safe for
// concurrent use.
type Jobs struct {
	mu      sync.Mutex
	runners map[Job]*Runner // guarded by mu
}

// Add offers a runner until its context ends. It replaces the job's earlier runner.
func (j *Jobs) Add(r *Runner) {
	j.mu.Lock()
	defer j.mu.Unlock()
	// Under mu: a start that a hung disk has delayed must not displace the runner of the start after it.
	if r.ctx.Err() != nil {
		return
	}
	if j.runners == nil {
		j.runners = map[Job]*Runner{}
	}
	j.runners[r.job] = r
	context.AfterFunc(r.ctx, func() { j.remove(r) })
}

// remove lets go of a runner, and with it of the target that has stopped.
func (j *Jobs) remove(r *Runner) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.runners[r.job] == r {
		delete(j.runners, r.job)
	}
}

func (j *Jobs) find(job Job) *Runner {
	if j == nil {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.runners[job]
}

// Submit is [Runner.Submit], or fails with ErrNoJob.
func (j *Jobs) Submit(job Job, c Command) error {
	if r := j.find(job); r != nil {
		return r.Submit(c)
	}
	return ErrNoJob
}

// Status is [Runner.Status]. A job without a runner is Idle.
func (j *Jobs) Status(job Job) Status {
	if r := j.find(job); r != nil {
		return r.Status()
	}
	return Status{}
}

// Wait is [Runner.Wait]. A job without a runner is Idle.
func (j *Jobs) Wait(ctx context.Context, job Job) Status {
	if r := j.find(job); r != nil {
		return r.Wait(ctx)
	}
	return Status{}
}
