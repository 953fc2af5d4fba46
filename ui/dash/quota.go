package dash

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// QuotaID is what a user, group or project uses, and what it may use. Space is in bytes; a limit of 0 is none.
type QuotaID struct {
	// Kind is usr, grp or prj.
	Kind string
	ID   uint32
	// Name is what the host of the MDS calls the id; it may be empty.
	Name string
	// Space and Inodes are what the limits are on.
	Space, Inodes QuotaUse
	// QunitBytes is how much a target gets at once.
	QunitBytes uint64
	// Default says that the limits are the default ones of the kind; Missing that a target did not answer, so that usage may be more.
	Default, Missing bool
	Targets          []QuotaShare
}

// Grace is how long the ids of a kind may stay above a soft limit.
type Grace struct {
	Kind      string `json:"kind" enum:"usr,grp,prj"`
	SpaceSec  uint64 `json:"spaceSec"`
	InodesSec uint64 `json:"inodesSec"`
}

// QuotaUse is usage against its limits.
type QuotaUse struct {
	Used, Soft, Hard uint64
	// GraceEnds is when the soft limit begins to act as a hard one; zero while it is kept.
	GraceEnds time.Time
}

// QuotaShare is what an id uses at a target, and may use there without asking the master.
type QuotaShare struct {
	Name                        string
	Bytes, GrantedBytes, Inodes uint64
	Missing                     bool
}

// fullness is the use as a share of the limit that is reached first; 0 without a limit.
func (u *QuotaUse) fullness(now time.Time) float64 {
	limit := u.Hard
	if expired := !u.GraceEnds.IsZero() && !u.GraceEnds.After(now); u.Soft != 0 && (limit == 0 || expired) {
		limit = u.Soft
	}
	if limit == 0 {
		return 0
	}
	return float64(u.Used) / float64(limit)
}

// over reports whether the soft limit is passed.
func (u *QuotaUse) over() bool { return u.Soft != 0 && u.Used > u.Soft }

// blocked reports whether more is refused. A soft limit refuses nothing before its grace time has ended.
func (u *QuotaUse) blocked(now time.Time) bool {
	return u.fullness(now) >= 1 && (u.Hard != 0 || !u.GraceEnds.IsZero() && !u.GraceEnds.After(now))
}

// Fullness is how much of its nearest limit an id has used: 1 is all.
func (q *QuotaID) Fullness(now time.Time) float64 {
	return max(q.Space.fullness(now), q.Inodes.fullness(now))
}

func (q *QuotaID) above(now time.Time) bool {
	return q.Space.blocked(now) || q.Inodes.blocked(now) || q.Space.over() || q.Inodes.over()
}

// Near reports whether the id is near a limit, or above a soft one.
func (q *QuotaID) Near(now time.Time) bool {
	return q.Fullness(now) >= health.NearLimit || q.Space.nearSoft() || q.Inodes.nearSoft()
}

func (u *QuotaUse) nearSoft() bool {
	return u.Soft != 0 && float64(u.Used) >= health.NearLimit*float64(u.Soft)
}

const (
	// quotaIDs is how many ids are asked for and shown at most, those nearest to a limit first.
	quotaIDs = 256
	// quotaEvery is how often they are asked for at most, quotaPart the part of the time that this may take.
	quotaEvery = 5 * time.Second
	quotaPart  = 50
)

// quotaView is the JSON of /api/v1/quota.
type quotaView struct {
	AtMs   int64        `json:"atMs"`
	Health admin.Health `json:"health"`
	// TakenMs is when the ids were read; 0 before.
	TakenMs int64               `json:"taken_ms"`
	IDs     []health.QuotaOwner `json:"ids"`
	Problem string              `json:"problem,omitempty"`
	// Largest use the most space, with or without limits. Only the route has them, not the live feed.
	Largest        []health.QuotaOwner `json:"largest,omitempty"`
	LargestProblem string              `json:"largest_problem,omitempty"`
	Grace          []Grace             `json:"grace,omitempty"`
	quotaCounts
}

// quotaCounts are the figures of this process; nil where it has none.
type quotaCounts struct {
	RefusedWrites  *int64 `json:"refused_writes,omitempty"`
	RefusedCreates *int64 `json:"refused_creates,omitempty"`
	Acquiring      *int64 `json:"acquiring,omitempty"`
	AcquireNs      *int64 `json:"acquire_ns,omitempty"`
	Acquired       *int64 `json:"acquired,omitempty"`
	Denied         *int64 `json:"denied,omitempty"`
	Recalls        *int64 `json:"recalls,omitempty"`
}

// quotas asks for the ids near a limit, never twice at a time, and keeps the last answer.
type quotas struct {
	ask  func(ctx context.Context, limit int) ([]QuotaID, error) // nil: this process has no master of quota
	turn *semaphore.Weighted                                     // of weight 1: who has it may ask

	mu      sync.Mutex
	ids     []QuotaID // guarded by mu
	taken   time.Time // when ids were read; guarded by mu
	next    time.Time // when they may be read again; guarded by mu
	problem error     // of the last ask; guarded by mu
}

func newQuotas(ask func(context.Context, int) ([]QuotaID, error)) *quotas {
	return &quotas{ask: ask, turn: semaphore.NewWeighted(1)}
}

// refresh asks again unless that was done a moment ago. It blocks for viewTimeout at most, or until ctx ends.
func (q *quotas) refresh(ctx context.Context) {
	if q.ask == nil {
		return
	}
	if q.turn.Acquire(ctx, 1) != nil {
		return
	}
	defer q.turn.Release(1)
	began := time.Now()
	q.mu.Lock()
	fresh := began.Before(q.next)
	q.mu.Unlock()
	if fresh {
		return
	}
	askCtx, cancel := context.WithTimeout(ctx, viewTimeout)
	defer cancel()
	ids, err := q.ask(askCtx, quotaIDs)
	if ctx.Err() != nil {
		return // the asker left; that says nothing about the master
	}
	now := time.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.next, q.problem = now.Add(max(quotaEvery, quotaPart*now.Sub(began))), err
	if err == nil {
		q.ids, q.taken = ids, now
	}
}

// forget has the ids read anew at the next look: somebody has changed limits.
func (q *quotas) forget() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.next = time.Time{}
}

// view has no Health yet.
func (q *quotas) view(r *stats.Registry, now time.Time) quotaView {
	q.mu.Lock()
	ids, taken, problem := q.ids, q.taken, q.problem // replaced, never changed
	q.mu.Unlock()
	v := quotaView{AtMs: now.UnixMilli(), IDs: []health.QuotaOwner{}, quotaCounts: readQuotaCounts(r)}
	v.TakenMs = unixMilli(taken)
	if problem != nil {
		v.Problem = printable(problem.Error())
	}
	ids = slices.Clone(ids)
	slices.SortStableFunc(ids, func(a, b QuotaID) int {
		if a.above(now) != b.above(now) {
			return map[bool]int{true: -1, false: 1}[a.above(now)]
		}
		return cmp.Or(cmp.Compare(b.Fullness(now), a.Fullness(now)), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.ID, b.ID))
	})
	for i := range ids {
		v.IDs = append(v.IDs, viewQuota(&ids[i], now))
	}
	return v
}

func viewQuota(q *QuotaID, now time.Time) health.QuotaOwner {
	v := health.QuotaOwner{Kind: q.Kind, ID: q.ID, Name: printable(q.Name), Above: q.above(now), Severity: admin.OK, Near: q.Near(now), Space: q.Space.view(now), Inodes: q.Inodes.view(now),
		Qunit: q.QunitBytes, Default: q.Default, Missing: q.Missing, Targets: []health.QuotaShare{}}
	switch {
	case v.Space.Blocked || v.Inodes.Blocked:
		v.Severity = admin.Critical
	case v.Near:
		v.Severity = admin.Warning
	}
	for _, t := range q.Targets {
		v.Granted += t.GrantedBytes
		v.Targets = append(v.Targets, health.QuotaShare{Name: printable(t.Name), Bytes: t.Bytes, Granted: t.GrantedBytes, Inodes: t.Inodes, Missing: t.Missing})
	}
	slices.SortStableFunc(v.Targets, func(a, b health.QuotaShare) int { return cmp.Compare(b.Bytes, a.Bytes) })
	return v
}

func (u *QuotaUse) view(now time.Time) health.QuotaUse {
	v := health.QuotaUse{Used: u.Used, Soft: u.Soft, Hard: u.Hard, Share: u.fullness(now), Blocked: u.blocked(now)}
	if !u.GraceEnds.IsZero() {
		v.GraceEndsMs = new(u.GraceEnds.UnixMilli())
	}
	return v
}

// readQuotaCounts sums the figures of this process's master and targets.
func readQuotaCounts(r *stats.Registry) quotaCounts {
	var c quotaCounts
	for path, to := range map[string]**int64{
		"osd-strake.*.quota_slave.edquot": &c.RefusedWrites, "osd-strake.*.quota_slave.acquiring": &c.Acquiring,
		"osd-strake.*.quota_slave.acquire_time": &c.AcquireNs,
		"qmt.*.md-0x0.edquot":                   &c.RefusedCreates, "qmt.*.dt-0x0.acquired": &c.Acquired, "qmt.*.dt-0x0.edquot": &c.Denied, "qmt.*.dt-0x0.recalls": &c.Recalls,
	} {
		_ = r.Walk(path, func(e stats.Entry) error {
			n, ok := e.Value()
			if h, timed := e.Histogram(); timed {
				n, ok = int64(h.SumNs), true
			}
			if !ok {
				return nil
			}
			if *to == nil {
				*to = new(int64)
			}
			**to += n
			return nil
		})
	}
	return c
}
