package dash

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// viewTimeout bounds one call of Options.Cluster.
const viewTimeout = 3 * time.Second

// poller asks for the view, at most once per interval whoever asks, and keeps the last one.
type poller struct {
	ask      func(context.Context) (ClusterView, error)
	interval time.Duration
	turn     *semaphore.Weighted // of weight 1: who has it may ask

	mu      sync.Mutex
	view    ClusterView // guarded by mu
	taken   time.Time   // when view was taken; guarded by mu
	asked   time.Time   // when ask last returned; guarded by mu
	problem error       // of the last ask; guarded by mu
}

func newPoller(ask func(context.Context) (ClusterView, error), interval time.Duration) *poller {
	return &poller{ask: ask, interval: interval, turn: semaphore.NewWeighted(1)}
}

// refresh asks again unless that was done within the interval. It blocks for viewTimeout at
// most, or until ctx ends.
func (p *poller) refresh(ctx context.Context) {
	if p.turn.Acquire(ctx, 1) != nil {
		return
	}
	defer p.turn.Release(1)
	p.mu.Lock()
	fresh := time.Since(p.asked) < p.interval/2
	p.mu.Unlock()
	if fresh || p.ask == nil {
		return
	}
	askCtx, cancel := context.WithTimeout(ctx, viewTimeout)
	defer cancel()
	view, err := p.ask(askCtx)
	if ctx.Err() != nil {
		return // the asker left; that says nothing about the cluster
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.asked, p.problem = time.Now(), err
	if err == nil {
		p.view, p.taken = view, p.asked
	}
}

// critical reports whether the last look found something that keeps work from being done. It judges as of that look, for targets do not
// fall silent because nobody asks here; a look of long ago says nothing.
func (p *poller) critical(now time.Time) bool {
	p.mu.Lock()
	asked := p.asked
	p.mu.Unlock()
	return now.Sub(asked) < 3*historyEvery && health.CheckTargets(p.overview(asked).cluster).Severity == admin.Critical
}

// overview makes the overview of the last view, with ages as of now.
func (p *poller) overview(now time.Time) overview {
	p.mu.Lock()
	view, taken, problem := p.view, p.taken, p.problem
	p.mu.Unlock()
	o := makeOverview(view, taken, now)
	o.cluster.NoView = p.ask == nil
	if problem != nil {
		o.Problem = problem.Error()
		o.cluster.Problem = o.Problem
	}
	return o
}
