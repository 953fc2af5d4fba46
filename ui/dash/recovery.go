package dash

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// RecoveryTarget is where a target of this process is in getting its clients back after a restart.
type RecoveryTarget struct {
	// Name is the target's, Kind "MDT" or "OST".
	Name, Kind string
	// Status is INACTIVE (no client was left by an earlier start), WAITING_FOR_CLIENTS, RECOVERING or COMPLETE.
	Status string
	// Started and Ended are zero where that has not been; Left is the time until clients that keep others waiting are evicted.
	Started, Ended time.Time
	Left           time.Duration
	// Known is how many clients there were; Replaying of them have not replayed all requests, Locking hand back opens and locks, Completed
	// are done, Evicted came too late.
	Known, Connected, Replaying, Locking, Completed, Evicted int
	// Missing names those that are waited for and have no connection.
	Missing []string
	// Queued are replays that wait for earlier ones, Held other requests that wait for the end; Replayed, Refused and Locks are done.
	Queued, Held, Replayed, Refused, Locks int
	// LastTransno is the newest transaction, LastCommitted the newest one on disk.
	LastTransno, LastCommitted uint64
	// Versions says that changes which depend on a missing client's are refused.
	Versions bool
}

// recoveryView is the JSON of /api/v1/recovery.
type recoveryView struct {
	AtMs    int64                   `json:"atMs"`
	Health  admin.Health            `json:"health"`
	Targets []health.TargetRecovery `json:"targets"`
	Imports []health.Import         `json:"imports"`
}

// recoveries makes the view and remembers what it needs from one time to the next.
type recoveries struct {
	ask func() []RecoveryTarget // nil: there is none

	mu      sync.Mutex
	entered map[string]entered // import -> its state, and when it was first seen in it; guarded by mu
	forced  map[string]forced  // target -> commits forced; guarded by mu
}

type entered struct {
	state string
	at    time.Time
}

type forced struct {
	n      int64
	at     time.Time
	perSec *float64
}

// rateAfter is the time over which a rate is measured at least.
const rateAfter = 900 * time.Millisecond

func newRecoveries(ask func() []RecoveryTarget) *recoveries {
	return &recoveries{ask: ask, entered: map[string]entered{}, forced: map[string]forced{}}
}

func (v *recoveries) view(r *stats.Registry, now time.Time) recoveryView {
	out := recoveryView{AtMs: now.UnixMilli(), Targets: []health.TargetRecovery{}}
	if v.ask != nil {
		for _, t := range v.ask() {
			out.Targets = append(out.Targets, v.target(r, &t, now))
		}
	}
	out.Imports = v.imports(r, now)
	out.Health = health.CheckRecovery(out.toCheck(), now)
	return out
}

func (v *recoveries) target(r *stats.Registry, t *RecoveryTarget, now time.Time) health.TargetRecovery {
	w := health.TargetRecovery{
		Name: t.Name, Kind: t.Kind, Status: t.Status, Severity: admin.OK, VBR: t.Versions,
		Clients: health.RecoveryClients{Known: t.Known, Connected: t.Connected, Replaying: t.Replaying, Locking: t.Locking,
			Completed: t.Completed, Evicted: t.Evicted, Missing: []string{}},
		QueuedRequests: t.Queued, HeldRequests: t.Held, ReplayedRequests: t.Replayed, RefusedRequests: t.Refused, ReplayedLocks: t.Locks,
		LastTransno: strconv.FormatUint(t.LastTransno, 10), LastCommitted: strconv.FormatUint(t.LastCommitted, 10),
	}
	for _, name := range t.Missing {
		w.Clients.Missing = append(w.Clients.Missing, printable(name))
	}
	slices.Sort(w.Clients.Missing)
	// Of two starts the difference says nothing: nothing of this one is committed then.
	if start := t.LastTransno >> startShift; start == t.LastCommitted>>startShift {
		w.Uncommitted = t.LastTransno - min(t.LastCommitted, t.LastTransno)
	} else if t.LastTransno > t.LastCommitted {
		w.Uncommitted = t.LastTransno & (1<<startShift - 1)
	}
	if !t.Started.IsZero() {
		end := now
		if !t.Ended.IsZero() {
			end = t.Ended
			w.EndedMs = new(t.Ended.UnixMilli())
		} else {
			left := max(t.Left, 0).Seconds()
			w.TimeRemainingSec, w.Severity = &left, admin.Transient
		}
		w.DurationSec = new(max(end.Sub(t.Started), 0).Seconds())
	}
	if t.Kind == "MDT" {
		w.COS = v.cos(r, t.Name, now)
		w.Restored = textAt(r, "mdt."+stats.Element(t.Name)+".restored")
	}
	return w
}

// startShift is where in a transno the start count stands: 20 bits above a counter of 44.
const startShift = 44

// cos reads commit on share, nil for a target that does not do it.
func (v *recoveries) cos(r *stats.Registry, name string, now time.Time) *health.CommitOnShare {
	base := "mdt." + stats.Element(name) + "."
	mode, err := strconv.ParseInt(textAt(r, base+"commit_on_sharing"), 10, 64)
	if err != nil {
		return nil
	}
	c := &health.CommitOnShare{Mode: mode}
	_ = r.Walk(base+"{async_commit_count,sync_count,commit_on_sharing_wait}", func(e stats.Entry) error {
		n, _ := e.Value()
		switch {
		case strings.HasSuffix(e.Path, ".async_commit_count"):
			c.ForcedCommits = n
		case strings.HasSuffix(e.Path, ".sync_count"):
			c.Waits = n
		default:
			if h, ok := e.Histogram(); ok {
				c.WaitedSec = float64(h.SumNs) / 1e9
			}
		}
		return nil
	})
	v.mu.Lock()
	defer v.mu.Unlock()
	f, known := v.forced[name]
	switch passed := now.Sub(f.at); {
	case !known:
		f = forced{n: c.ForcedCommits, at: now}
	case passed >= rateAfter:
		rate := float64(max(c.ForcedCommits-f.n, 0)) / passed.Seconds()
		f = forced{n: c.ForcedCommits, at: now, perSec: &rate}
	}
	v.forced[name] = f
	c.ForcedPerSec = f.perSec
	return c
}

// textAt is the text of one parameter, empty when there is none.
func textAt(r *stats.Registry, path string) (text string) {
	_ = r.Walk(path, func(e stats.Entry) error {
		text = e.Text()
		return nil
	})
	return text
}

// imports reads the connections of this process, those of servers first. An idle import is none, unless it is deactivated.
func (v *recoveries) imports(r *stats.Registry, now time.Time) []health.Import {
	all := []health.Import{}
	figures := map[string][]stats.Entry{} // One walk serves all imports, of which an MDS may have thousands.
	_ = r.Walk("*.*.{active,state,reconnects,evictions,rpcs_in_flight,replay_requests,lost_ms}", func(e stats.Entry) error {
		base := e.Path[:strings.LastIndexByte(e.Path, '.')]
		figures[base] = append(figures[base], e)
		return nil
	})
	_ = r.Walk("*.*.import", func(e stats.Entry) error {
		base := strings.TrimSuffix(e.Path, ".import")
		if i := v.imported(figures[base], base, e.Text(), now); i.State != health.ImportIdle || !i.Active {
			all = append(all, i)
		}
		return nil
	})
	slices.SortStableFunc(all, func(a, b health.Import) int {
		return cmp.Or(cmp.Compare(rankOf(a.Name), rankOf(b.Name)), cmp.Compare(a.Name, b.Name))
	})
	return all
}

// rankOf orders connections: an MDT's to its OSTs, a client's, everybody's to the MGS.
func rankOf(name string) int {
	return slices.Index([]string{"osp", "mdc", "osc", "mgc"}, name[:max(strings.IndexByte(name, '.'), 0)])
}

func (v *recoveries) imported(figures []stats.Entry, base, text string, now time.Time) health.Import {
	i := health.Import{Name: base, Active: true, State: lineOf(text, "state"), Target: lineOf(text, "target"),
		Address: cmp.Or(lineOf(text, "current_connection"), lineOf(text, "failover_nids")), Error: printable(lineOf(text, "last_error"))}
	since := int64(0)
	for _, e := range figures {
		n, _ := e.Value()
		switch e.Path[len(base)+1:] {
		case "active":
			i.Active = e.Text() != "0"
		case "state":
			since = lastSince(e.Text())
		case "reconnects":
			i.Reconnects = n
		case "evictions":
			i.Evictions = n
		case "rpcs_in_flight":
			i.InFlight = n
		case "lost_ms":
			if at, _ := strconv.ParseInt(e.Text(), 10, 64); at != 0 {
				i.LostMs = now.UnixMilli() - at
			}
		case "replay_requests":
			i.Replay = &n
		}
	}
	if i.State != health.ImportFull {
		i.LostMs = max(i.LostMs, 1) // 0 is from a client that is too old to tell.
	}
	v.mu.Lock()
	seen := v.entered[base]
	if seen.state != i.State {
		seen = entered{i.State, now}
		v.entered[base] = seen
	}
	v.mu.Unlock()
	if i.SinceMs = seen.at.UnixMilli(); since > 0 {
		i.SinceMs = since * 1000
	}
	switch {
	case !i.Active:
		i.Severity = admin.Hint
	case i.State == health.ImportFull:
		i.Severity, i.Error = admin.OK, ""
	case i.State == "DISCONN" || i.State == "EVICTED":
		i.Severity = admin.Warning
	default:
		i.Severity = admin.Transient
	}
	return i
}

// lineOf is the value of a "key: value" line.
func lineOf(text, key string) string {
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), key+":"); ok {
			value = strings.TrimSpace(value)
			if s, err := strconv.Unquote(value); err == nil {
				return s
			}
			return strings.Trim(value, "[] ")
		}
	}
	return ""
}

// lastSince is the time of the newest line of a state history, "- [ seconds, STATE ]"; 0 without one.
func lastSince(text string) (sec int64) {
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), "- [ "); ok {
			at, _, _ := strings.Cut(rest, ",")
			if n, err := strconv.ParseInt(at, 10, 64); err == nil {
				sec = n
			}
		}
	}
	return sec
}
