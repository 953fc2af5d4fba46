package snapadmin

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/internal/snapshots"
)

// verbChange carries a poll to the leader, and its reply is a progress.
const verbChange = "ui.snapshots"

const (
	// healthKept is how long the status for health is used before it is read anew.
	healthKept = time.Second
	// closeWait bounds Close, since a read of a disk that hangs cannot be ended.
	closeWait = time.Second
)

// Node is what this package needs of a server.Node.
type Node interface {
	Snapshots(ctx context.Context, o snapshots.Order) (snapshots.Status, error)
	AskLeader(ctx context.Context, verb string, in, out any) error
	HandleAtLeader(verb string, fn func(ctx context.Context, in json.RawMessage) (any, error))
}

// Service is one replica's access to the snapshots. Its methods may be called concurrently.
type Service struct {
	node  Node
	tasks *tasks
	jobs  *jobs

	mu      sync.Mutex
	health  *health.Snapshots // guarded by mu
	readAt  time.Time         // guarded by mu
	reading bool              // guarded by mu
}

// Start returns a service that records changes as events in registry. Close must follow.
func Start(node Node, registry *stats.Registry) *Service {
	s := &Service{node: node, tasks: newTasks()}
	s.jobs = &jobs{execute: node.Snapshots, tasks: s.tasks, registry: registry, pollWait: pollWait, byID: map[string]*job{}}
	node.HandleAtLeader(verbChange, func(ctx context.Context, in json.RawMessage) (any, error) {
		var q poll
		if err := json.Unmarshal(in, &q); err != nil {
			return nil, status.Errorf(status.Protocol, "%s: %v", verbChange, err)
		}
		return s.jobs.serve(ctx, &q)
	})
	return s
}

// Close interrupts the jobs, and waits briefly for them.
func (s *Service) Close() { s.tasks.stop() }

// Do has the leader execute a request in the name of the user by, and returns the status afterwards. A change may block for
// minutes, and goes on if ctx ends first. A leader that does not know snapshots gives status.NotSupport.
func (s *Service) Do(ctx context.Context, o snapshots.Order, by string) (st snapshots.Status, err error) {
	isChange := o.Verb == snapshots.Create || o.Verb == snapshots.Destroy
	if isChange && !o.Preview {
		st, err = s.change(ctx, o, by)
	} else {
		st, err = s.node.Snapshots(ctx, o)
	}
	if status.Of(err) == status.NotSystem {
		err = status.Errorf(status.NotSupport, "the leading MDS is too old for snapshots: upgrade strake on all replicas")
	}
	return st, err
}

func (s *Service) change(ctx context.Context, o snapshots.Order, by string) (snapshots.Status, error) {
	for q := (poll{ID: rand.Text(), Order: o, By: by}); ; q.Started = true {
		var p progress
		if err := s.node.AskLeader(ctx, verbChange, q, &p); err != nil || p.Done {
			return p.Status, err
		}
	}
}

// Health returns what was read last, or nil, and never blocks. It has that read anew in the background.
func (s *Service) Health() *health.Snapshots {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.reading && time.Since(s.readAt) >= healthKept {
		s.reading = s.tasks.start(s.readHealth)
	}
	return s.health
}

// readHealth reports nothing after an error: other findings cover an MDT that cannot be read.
func (s *Service) readHealth(ctx context.Context) {
	st, err := s.node.Snapshots(ctx, snapshots.Order{Verb: snapshots.Peek})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reading = false
	s.readAt = time.Now()
	s.health = nil
	if err == nil {
		s.health = health.SnapshotsOf(&st)
	}
}
