package dash

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// tablesView is the JSON of /api/v1/hashtables.
type tablesView struct {
	AtMs   int64        `json:"atMs"`
	Health admin.Health `json:"health"`
	Tables []tableView  `json:"tables"`
	More   int          `json:"more,omitempty"` // those that are not listed
	// Bytes and Entries are the sums over all tables of all processes that report, as the history has them. The view of one process lacks them.
	Bytes   *float64 `json:"bytes,omitempty"`
	Entries *float64 `json:"entries,omitempty"`
}

// tableView is one table, its figures under the names of hash_stats and site_stats. What is not measured is left out.
type tableView struct {
	health.Origin
	Table    string         `json:"table"` // its path in the registry
	Name     string         `json:"name"`
	Help     string         `json:"help,omitempty"`
	Severity admin.Severity `json:"tone"`

	Cur     *int64   `json:"cur,omitempty"`
	Min     *int64   `json:"min,omitempty"`
	Max     *int64   `json:"max,omitempty"`
	Theta   *float64 `json:"theta,omitempty"`
	TMin    *float64 `json:"t_min,omitempty"`
	TMax    *float64 `json:"t_max,omitempty"`
	Rehash  *int64   `json:"rehash,omitempty"`
	Grows   *int64   `json:"grows,omitempty"`
	Shrinks *int64   `json:"shrinks,omitempty"`
	Count   *int64   `json:"count,omitempty"`
	Busy    *int64   `json:"busy,omitempty"`
	Maxdep  *int64   `json:"maxdep,omitempty"`
	Empty   *int64   `json:"empty,omitempty"`
	// Distribution counts buckets by the length of their chain, classes as in Chains.
	Distribution []int64  `json:"distribution,omitempty"`
	Chains       []string `json:"chains,omitempty"`

	Created   *int64 `json:"created,omitempty"`
	CacheHit  *int64 `json:"cache_hit,omitempty"`
	CacheMiss *int64 `json:"cache_miss,omitempty"`
	LRUPurged *int64 `json:"lru_purged,omitempty"`

	Bytes        *int64 `json:"bytes,omitempty"`
	LimitBytes   *int64 `json:"limit_bytes,omitempty"`
	LimitEntries *int64 `json:"limit_entries,omitempty"`
	Rule         string `json:"rule,omitempty"`
}

// readTables makes the view of /api/v1/hashtables: every table of the process, the largest first. Unless current is set, the figures of
// large tables may be old.
func readTables(r *stats.Registry, now time.Time, current bool) tablesView {
	v := tablesView{AtMs: now.UnixMilli(), Tables: []tableView{}}
	findings := []admin.Finding{}
	// The visitor returns no error and the empty pattern is valid.
	_ = r.Walk("", func(e stats.Entry) error {
		if s, ok := e.RoutineTable(); ok {
			if current {
				s, _ = e.Table()
			}
			t := tableOf(&s)
			t.Table, t.Help = e.TablePath(), e.Help
			if f, off := health.CheckTable(t.Table, &s); off {
				t.Severity = f.Severity
				findings = append(findings, f)
			}
			v.Tables = append(v.Tables, t)
		}
		return nil
	})
	v.finish(findings)
	return v
}

// finish sorts the tables and judges them.
func (v *tablesView) finish(findings []admin.Finding) {
	slices.SortStableFunc(v.Tables, func(a, b tableView) int {
		return cmp.Or(cmp.Compare(known(b.Bytes), known(a.Bytes)), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Table, b.Table))
	})
	v.Health = health.SummarizeTables(len(v.Tables)+v.More, findings)
}

func tableOf(s *stats.TableStats) tableView {
	t := tableView{Name: s.Name, Severity: admin.OK, Rule: s.Rule,
		Cur: measured(s.Buckets), Min: measured(s.MinBuckets), Max: measured(s.MaxBuckets), Rehash: measured(s.Rehash()),
		Grows: measured(s.Grows), Shrinks: measured(s.Shrinks), Count: measured(s.Entries), Busy: measured(s.Busy),
		Maxdep: measured(s.Longest), Empty: measured(s.Empty), Created: measured(s.Created), CacheHit: measured(s.Hits),
		CacheMiss: measured(s.Misses), LRUPurged: measured(s.Evictions), Bytes: measured(s.Bytes),
		LimitBytes: measured(s.LimitBytes), LimitEntries: measured(s.LimitEntries)}
	if theta, ok := s.Theta(); ok {
		t.Theta = new(math.Round(theta*1000) / 1000)
	}
	if s.GrowTheta > 0 {
		t.TMin, t.TMax = &s.ShrinkTheta, &s.GrowTheta
	}
	if s.HasChains() {
		t.Distribution = slices.Clone(s.Chains[:])
		for i := range s.Chains {
			t.Chains = append(t.Chains, stats.ChainClassName(i))
		}
	}
	return t
}

// measured is nil for a figure that was not.
func measured(v int64) *int64 {
	if v < 0 {
		return nil
	}
	return &v
}
