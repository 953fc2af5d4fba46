package command

import (
	"context"
	"crypto/rand"
	"maps"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/admin/audit"
)

const (
	// pollWait is how long one poll waits for its job. It is well below the limit of a request between replicas.
	pollWait = 20 * time.Second
	// jobsMax bounds a command's jobs that run or wait to be collected. One more is refused.
	jobsMax = 64
	// resultKept is how long the result of a job waits for its requester.
	resultKept = time.Minute
	// slowJob is the time after which a job's failure becomes an event, since its requester may have left.
	slowJob = 2 * time.Second
)

// Polling lets a command outlast a request between replicas, which ends after a minute. The leader runs it as a job,
// and the requester polls for its end. The job goes on if the requester leaves. All fields are required.
type Polling[Q, R any] struct {
	Verb Verb[poll[Q], pollReply[R]]
	// Applies reports whether a request may take long.
	Applies func(Q) bool
	// Audit records the end of a job, at the leader. It takes the place of Spec.Audit.
	Audit func(audit.Trail, Q, error)
	// ErrInterrupted is for a job whose result is unknown, and ErrTooMany for one beyond jobsMax.
	ErrInterrupted, ErrTooMany error
}

// poll starts a job, or waits further for it.
type poll[Q any] struct {
	ID      string `json:"id"`
	Request Q      `json:"order"`
	By      string `json:"by"`
	// Started says that an earlier poll has started the job, perhaps at another leader.
	Started bool `json:"started,omitempty"`
}

// pollReply has no error: that of the job is the poll's.
type pollReply[R any] struct {
	Done  bool `json:"done"`
	Reply R    `json:"status"`
}

func (p *Polling[Q, R]) call(ctx context.Context, l Leader, q Q, by string) (R, error) {
	next := poll[Q]{ID: rand.Text(), Request: q, By: by}
	for {
		r, err := p.Verb.Call(ctx, l, next)
		if err != nil || r.Done {
			return r.Reply, err
		}
		next.Started = true
	}
}

// pollServer is the leader's side of one command's Polling.
type pollServer[Q, R any] struct {
	spec     Spec[Q, R]
	leader   Leader
	tasks    *admin.Tasks
	registry *stats.Registry

	mu   sync.Mutex
	jobs map[string]*job[R] // by the poll's ID; guarded by mu
}

func newPollServer[Q, R any](s Spec[Q, R], l Leader, tasks *admin.Tasks, registry *stats.Registry) *pollServer[Q, R] {
	return &pollServer[Q, R]{spec: s, leader: l, tasks: tasks, registry: registry, jobs: map[string]*job[R]{}}
}

type job[R any] struct {
	runner *admin.Runner
	reply  R // may be read once the runner has ended
}

func (j *job[R]) isAbandoned() bool {
	last := j.runner.Status()
	return last.State != admin.Running && time.Since(last.Started.Add(last.Took)) > resultKept
}

func (s *pollServer[Q, R]) serve(ctx context.Context, q poll[Q]) (pollReply[R], error) {
	j, err := s.findOrStart(q)
	if err != nil {
		return pollReply[R]{}, err
	}
	limited, cancel := context.WithTimeout(ctx, pollWait)
	defer cancel()
	last := j.runner.Wait(limited)
	if last.State == admin.Running {
		return pollReply[R]{}, ctx.Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.jobs, q.ID)
	return pollReply[R]{Done: true, Reply: j.reply}, last.Err
}

func (s *pollServer[Q, R]) findOrStart(q poll[Q]) (_ *job[R], err error) {
	s.mu.Lock() // Until the job is entered, so that a poll which is sent twice starts one job.
	defer s.mu.Unlock()
	maps.DeleteFunc(s.jobs, func(_ string, j *job[R]) bool { return j.isAbandoned() })
	switch {
	case s.jobs[q.ID] != nil:
		return s.jobs[q.ID], nil
	case q.Started:
		return nil, s.spec.Polling.ErrInterrupted
	case len(s.jobs) >= jobsMax:
		return nil, s.spec.Polling.ErrTooMany
	}
	j := new(job[R])
	j.runner, err = s.tasks.Run(func(ctx context.Context) (err error) {
		j.reply, err = s.execute(ctx, q)
		return err
	})
	if err != nil {
		return nil, s.spec.Polling.ErrInterrupted
	}
	s.jobs[q.ID] = j
	return j, nil
}

func (s *pollServer[Q, R]) execute(ctx context.Context, q poll[Q]) (R, error) {
	began := time.Now()
	reply, err := s.spec.Verb.Call(ctx, s.leader, q.Request)
	if err != nil && ctx.Err() != nil {
		err = s.spec.Polling.ErrInterrupted
	}
	if err == nil || time.Since(began) >= slowJob {
		s.spec.Polling.Audit(audit.Trail{Registry: s.registry, By: q.By}, q.Request, err)
	}
	return reply, err
}
