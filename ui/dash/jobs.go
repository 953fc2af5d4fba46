package dash

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/strakefs/strake/internal/admin"
)

// JobFigures are what a target has done for a job.
type JobFigures struct {
	Target string
	Job    string
	Other  bool // what has no line of its own, together
	Last   time.Time
	Ops    []JobOp
}

// JobOp is one kind of operation of a job. Unit is reqs, usecs or bytes.
type JobOp struct {
	Op                   string
	Unit                 string
	Samples              int64
	Min, Max, Sum, SumSq int64
}

// Bounds of jobs: those that a process reports, and those that are shown.
const (
	reportJobs = 100
	maxJobs    = 500
)

// jobsView is the JSON of /api/v1/jobs.
type jobsView struct {
	AtMs     int64        `json:"atMs"`
	Health   admin.Health `json:"health"`
	JobidVar string       `json:"jobidVar"` // how clients name jobs
	Jobs     []jobView    `json:"jobs"`
	Limits   []rateLimit  `json:"limits"`
}

// jobView is what a job does on all targets.
type jobView struct {
	Job         string         `json:"job"`
	Other       bool           `json:"other,omitempty"` // all that are not listed, together
	Targets     int            `json:"targets"`
	LastMs      int64          `json:"lastMs"`
	Ops         int64          `json:"ops"`
	OpsPerSec   *float64       `json:"opsPerSec,omitempty"`
	ReadBytes   int64          `json:"readBytes"`
	WriteBytes  int64          `json:"writeBytes"`
	ReadPerSec  *float64       `json:"readPerSec,omitempty"`
	WritePerSec *float64       `json:"writePerSec,omitempty"`
	WaitedMs    int64          `json:"waitedMs,omitempty"` // for rate limits, all requests together
	Waiting     *float64       `json:"waiting,omitempty"`  // how many requests have lately waited for one, on average
	Operations  []jobOperation `json:"operations"`
	// These three are the sums of the clients' JobReads. Flag says in a few words what the job wastes, if that is much.
	UsedBytes   int64  `json:"usedBytes,omitempty"`
	AgainBytes  int64  `json:"againBytes,omitempty"`
	AroundBytes int64  `json:"aroundBytes,omitempty"`
	Flag        string `json:"flag,omitempty"`
}

type jobOperation struct {
	Op      string `json:"op"`
	Samples int64  `json:"samples"`
	Unit    string `json:"unit"`
	Min     int64  `json:"min,omitempty"`
	Max     int64  `json:"max,omitempty"`
	Sum     int64  `json:"sum,omitempty"`
}

// jobsOf puts the jobs of this process's targets together, with their rates since the last report; those that do least become "other".
func jobsOf(figures []JobFigures, m, before *meters) []jobView {
	byName := map[string]*jobView{}
	for i := range figures {
		f := &figures[i]
		one := jobView{Job: printable(f.Job), Other: f.Other, Targets: 1, LastMs: unixMilli(f.Last)}
		for _, o := range f.Ops {
			one.Operations = append(one.Operations, jobOperation{o.Op, o.Samples, o.Unit, o.Min, o.Max, o.Sum})
			switch {
			case o.Op == "limit_wait":
				one.WaitedMs += o.Sum / 1000
			case o.Unit != "bytes":
				one.Ops += o.Samples
			case o.Op == "read_bytes":
				one.ReadBytes += o.Sum
			case o.Op == "write_bytes":
				one.WriteBytes += o.Sum
			}
		}
		addJob(byName, &one)
	}
	for _, j := range byName {
		key := fmt.Sprintf("job.%t.%s.", j.Other, j.Job)
		j.OpsPerSec = m.rate(before, key+"ops", float64(j.Ops))
		j.ReadPerSec, j.WritePerSec = m.rate(before, key+"read", float64(j.ReadBytes)), m.rate(before, key+"write", float64(j.WriteBytes))
		j.Waiting = m.rate(before, key+"waited", float64(j.WaitedMs)/1000)
	}
	return topJobs(byName, reportJobs)
}

// addJob adds one job's figures to those that are there under its name.
func addJob(byName map[string]*jobView, one *jobView) {
	key := one.Job
	if one.Other {
		key = "\x00" // no job's name: it would not print
	}
	have := byName[key]
	if have == nil {
		copied := *one
		copied.Operations = slices.Clone(one.Operations)
		byName[key] = &copied
		return
	}
	have.Targets += one.Targets
	have.LastMs = max(have.LastMs, one.LastMs)
	have.Ops, have.ReadBytes, have.WriteBytes = have.Ops+one.Ops, have.ReadBytes+one.ReadBytes, have.WriteBytes+one.WriteBytes
	have.OpsPerSec, have.ReadPerSec, have.WritePerSec = plus(have.OpsPerSec, one.OpsPerSec), plus(have.ReadPerSec, one.ReadPerSec), plus(have.WritePerSec, one.WritePerSec)
	have.WaitedMs += one.WaitedMs
	have.Waiting = plus(have.Waiting, one.Waiting)
	for _, o := range one.Operations {
		i := slices.IndexFunc(have.Operations, func(h jobOperation) bool { return h.Op == o.Op && h.Unit == o.Unit })
		if i < 0 {
			have.Operations = append(have.Operations, o)
			continue
		}
		h := &have.Operations[i]
		if h.Samples == 0 || o.Samples > 0 && o.Min < h.Min {
			h.Min = o.Min
		}
		h.Samples, h.Sum, h.Max = h.Samples+o.Samples, h.Sum+o.Sum, max(h.Max, o.Max)
	}
}

// plus adds what was measured.
func plus[T int64 | float64](a, b *T) *T {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	return new(*a + *b)
}

// topJobs sorts jobs, the busiest first, and puts what is past the limit together with what is "other" already, which stands last.
func topJobs(byName map[string]*jobView, limit int) []jobView {
	all := slices.SortedFunc(maps.Values(byName), func(a, b *jobView) int {
		if a.Other != b.Other {
			if a.Other {
				return 1
			}
			return -1
		}
		return cmp.Or(cmp.Compare(known(b.WritePerSec)+known(b.ReadPerSec), known(a.WritePerSec)+known(a.ReadPerSec)),
			cmp.Compare(known(b.OpsPerSec), known(a.OpsPerSec)), cmp.Compare(b.ReadBytes+b.WriteBytes, a.ReadBytes+a.WriteBytes),
			cmp.Compare(b.Ops, a.Ops), cmp.Compare(a.Job, b.Job))
	})
	out := make([]jobView, 0, min(len(all), limit+1))
	rest := map[string]*jobView{}
	for i, j := range all {
		slices.SortFunc(j.Operations, func(a, b jobOperation) int { return cmp.Compare(a.Op, b.Op) })
		if i < limit && !j.Other {
			out = append(out, *j)
			continue
		}
		other := *j
		other.Other, other.Job = true, ""
		addJob(rest, &other)
	}
	for _, j := range rest {
		out = append(out, *j)
	}
	return out
}

// allJobs puts the jobs of all targets together.
func (f *feed) allJobs(now time.Time) jobsView {
	v := jobsView{AtMs: now.UnixMilli(), Health: admin.Health{Severity: admin.OK, Findings: []admin.Finding{}}}
	byName := map[string]*jobView{}
	all := f.everybody(now)
	for _, n := range all {
		if n.JobidVar != "" && (v.JobidVar == "" || n.Client != nil) {
			v.JobidVar = n.JobidVar
		}
		stale := n.origin(now).Stale
		for _, j := range n.Jobs {
			if stale {
				j.OpsPerSec, j.ReadPerSec, j.WritePerSec = nil, nil, nil
				j.Waiting = nil
			}
			addJob(byName, &j)
		}
	}
	for _, n := range all {
		for i := range n.JobReads {
			if j := byName[n.JobReads[i].Job]; j != nil {
				j.addReads(&n.JobReads[i])
			}
		}
	}
	v.Jobs = topJobs(byName, maxJobs)
	v.Health.Findings = flagJobs(v.Jobs)
	v.Limits = rateLimitsOf(f.registry)
	switch {
	case v.JobidVar == "disable" || v.JobidVar == "":
		v.Health.Severity, v.Health.Title = admin.Hint, "Clients do not say which job asks: set jobid_var."
	case len(v.Jobs) == 0:
		v.Health.Severity, v.Health.Title = admin.Hint, "No job has done anything lately."
	case len(v.Health.Findings) > 0:
		v.Health.Severity, v.Health.Title = admin.Hint, v.Health.Findings[0].Title
	default:
		v.Health.Title = "Busiest: " + v.Jobs[0].title() + "."
	}
	return v
}

func (j *jobView) title() string {
	if j.Other {
		return "many small jobs"
	}
	return j.Job
}
