package throttle

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin/limit"
)

// pollEvery is how often a waiting request looks for a recall, and for a change of the rules.
const pollEvery = 50 * time.Millisecond

// Request is a request that may have to wait.
type Request interface {
	// Context ends with the request's connection.
	Context() context.Context
	// BeginLimitWait and EndLimitWait enclose the time in which the request is over a limit.
	BeginLimitWait()
	EndLimitWait()
	// ContinueLimitWait comes before each pause between those two.
	ContinueLimitWait(waited time.Duration)
	// Promoted reports whether the request must go on, now that it has waited so long.
	Promoted(waited time.Duration) bool
}

// Limiter has the buckets of one target. It is safe for concurrent use.
type Limiter struct {
	settings *stats.Selection
	waits    *stats.Counter
	timers   sync.Pool // of stopped timers

	mu    sync.Mutex
	rules atomic.Pointer[ruleSet] // written with mu held
}

// ruleSet is the buckets that were made from some settings. It never changes.
type ruleSet struct {
	from    *[]stats.Setting
	buckets []*bucket
}

// New returns a limiter that follows the permanent parameters of r, and counts below the target's path. With a nil r it never has a rule.
func New(r *stats.Registry, path string) *Limiter {
	l := &Limiter{settings: r.Select(limit.Prefix), waits: new(stats.Counter)}
	l.rules.Store(new(ruleSet))
	if r != nil {
		l.waits = r.Counter(path+".limit_waits", "Requests that were over a limit of lctl limit_add.")
		r.Text(path+".limit_backlog", "The limits that hold requests back, each with the milliseconds that a new request would wait.", l.backlogs)
	}
	return l
}

func (l *Limiter) backlogs() string {
	var lines []string
	for _, b := range l.buckets() {
		if ms := b.backlog().Milliseconds(); ms > 0 {
			lines = append(lines, fmt.Sprintf("%s: %d", b.rule.Name, ms))
		}
	}
	return strings.Join(lines, "\n")
}

// Active reports whether there is any rule, by one atomic load.
func (l *Limiter) Active() bool { return l.settings.Load() != nil }

// buckets returns those of the rules in force. A rule that has not changed keeps its bucket.
func (l *Limiter) buckets() []*bucket {
	if set := l.rules.Load(); set.from == l.settings.Load() {
		return set.buckets
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.rules.Load().buckets
	next := &ruleSet{from: l.settings.Load()}
	if next.from != nil {
		for _, r := range limit.Rules(*next.from) {
			if i := slices.IndexFunc(old, func(b *bucket) bool { return b.rule == r }); i >= 0 {
				next.buckets = append(next.buckets, old[i])
			} else {
				next.buckets = append(next.buckets, newBucket(r))
			}
		}
	}
	l.rules.Store(next)
	return next.buckets
}

// Selects reports whether a rule would charge who for such a cost.
func (l *Limiter) Selects(who *Who, cost Cost) bool {
	for _, b := range l.buckets() {
		counts := (cost.Ops > 0 && b.rule.Ops > 0) || (cost.Bytes > 0 && b.rule.Bandwidth > 0)
		if counts && b.selects(who) {
			return true
		}
	}
	return false
}

// Charge takes the tokens for work that cannot wait. Later requests of who wait for them.
func (l *Limiter) Charge(who *Who, cost Cost) {
	for _, b := range l.buckets() {
		if b.selects(who) {
			b.take(cost)
		}
	}
}

// Wait charges a request to each rule that selects it, and blocks until all allow it, are removed, or the request is promoted.
// It returns how long that took. The error is that of the request's context.
func (l *Limiter) Wait(r Request, who *Who, cost Cost) (time.Duration, error) {
	var began time.Time
	for _, b := range l.buckets() {
		if !b.selects(who) {
			continue
		}
		wait, taken := b.take(cost)
		if taken && wait == 0 {
			continue
		}
		if began.IsZero() {
			began = time.Now()
			l.waits.Inc()
			r.BeginLimitWait()
		}
		if l.await(r, began, debt{bucket: b, cost: cost, taken: taken, paidAt: time.Now().Add(wait)}) != nil {
			break
		}
	}
	if began.IsZero() {
		return 0, nil
	}
	r.EndLimitWait()
	return time.Since(began), r.Context().Err()
}

// debt is what one request owes one bucket.
type debt struct {
	bucket *bucket
	cost   Cost
	taken  bool
	paidAt time.Time // if taken
}

// await waits until a debt is paid or void. began is when the request began to wait.
func (l *Limiter) await(r Request, began time.Time, d debt) error {
	timer, _ := l.timers.Get().(*time.Timer)
	if timer == nil {
		timer = time.NewTimer(pollEvery)
	}
	defer l.timers.Put(timer)
	defer timer.Stop()
	for !r.Promoted(time.Since(began)) && slices.Contains(l.buckets(), d.bucket) {
		if !d.taken {
			var wait time.Duration
			wait, d.taken = d.bucket.take(d.cost)
			d.paidAt = time.Now().Add(wait)
		}
		pause := pollEvery
		if d.taken {
			pause = min(pause, time.Until(d.paidAt))
		}
		if pause <= 0 {
			return nil
		}
		r.ContinueLimitWait(time.Since(began))
		timer.Reset(pause)
		select {
		case <-timer.C:
		case <-r.Context().Done():
			return r.Context().Err()
		}
	}
	return nil
}
