package snapadmin

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/snapshots"
	"github.com/strakefs/strake/ui/internal/audit"
)

const (
	// pollWait is how long one poll waits for its job. It is well below the limit of a request between replicas.
	pollWait = 20 * time.Second
	// jobsMax bounds the jobs that run or wait to be collected. One more is refused.
	jobsMax = 64
	// resultKept is how long the result of a job waits for its requester.
	resultKept = time.Minute
	// slowJob is the time after which a job's failure becomes an event, since its requester may have left.
	slowJob = 2 * time.Second
)

// poll starts a job, or waits further for it.
type poll struct {
	ID    string          `json:"id"`
	Order snapshots.Order `json:"order"`
	By    string          `json:"by"`
	// Started says that an earlier poll has started the job, perhaps at another leader.
	Started bool `json:"started,omitempty"`
}

// progress is the reply to a poll. A job's error is the poll's.
type progress struct {
	Done   bool             `json:"done"`
	Status snapshots.Status `json:"status"`
}

// jobs are the changes that this process runs as the leader.
type jobs struct {
	execute  func(context.Context, snapshots.Order) (snapshots.Status, error)
	tasks    *tasks
	registry *stats.Registry
	pollWait time.Duration

	mu   sync.Mutex
	byID map[string]*job // guarded by mu
}

// job is one change. Its other fields may be read once done is closed.
type job struct {
	done    chan struct{}
	status  snapshots.Status
	err     error
	endedAt time.Time
}

func (j *job) isAbandoned() bool {
	select {
	case <-j.done:
		return time.Since(j.endedAt) > resultKept
	default:
		return false
	}
}

var errInterrupted = status.Errorf(status.Again, "the MDS has stopped, or the leader has changed: see with lctl snapshot_list whether this has taken effect")

func (js *jobs) serve(ctx context.Context, q *poll) (progress, error) {
	j, err := js.find(q)
	if err != nil {
		return progress{}, err
	}
	select {
	case <-j.done:
	case <-time.After(js.pollWait):
		return progress{}, nil
	case <-ctx.Done():
		return progress{}, ctx.Err()
	}
	js.mu.Lock()
	defer js.mu.Unlock()
	delete(js.byID, q.ID)
	return progress{Done: true, Status: j.status}, j.err
}

// find returns the job of a poll, which the first poll starts.
func (js *jobs) find(q *poll) (*job, error) {
	js.mu.Lock()
	defer js.mu.Unlock()
	maps.DeleteFunc(js.byID, func(_ string, j *job) bool { return j.isAbandoned() })
	switch {
	case js.byID[q.ID] != nil:
		return js.byID[q.ID], nil
	case q.Started:
		return nil, errInterrupted
	case len(js.byID) >= jobsMax:
		return nil, status.Errorf(status.Again, "%d snapshots wait to be made or destroyed: try again later", jobsMax)
	}
	j := &job{done: make(chan struct{})}
	if !js.tasks.start(func(ctx context.Context) { js.run(ctx, j, q) }) {
		return nil, errInterrupted
	}
	js.byID[q.ID] = j
	return j, nil
}

func (js *jobs) run(ctx context.Context, j *job, q *poll) {
	defer close(j.done)
	began := time.Now()
	j.status, j.err = js.execute(ctx, q.Order)
	j.endedAt = time.Now()
	if j.err != nil && ctx.Err() != nil {
		j.err = errInterrupted
	}
	if j.err == nil || j.endedAt.Sub(began) >= slowJob {
		audit.Trail{Registry: js.registry, By: q.By}.Snapshot(q.Order, j.err)
	}
}
