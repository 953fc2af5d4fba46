package health

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
)

const (
	// recoveryNews is how long the outcome of a recovery stays a finding.
	recoveryNews = 10 * time.Minute
	// goneLong is how long a connection may be away before that is more than a restart.
	goneLong = 30 * time.Second
)

// Recovery has the targets and the connections of some processes.
type Recovery struct {
	Targets []TargetRecovery
	Imports []Import
}

// TargetRecovery is how far a target is in getting its clients back after a restart.
type TargetRecovery struct {
	Origin
	Name     string          `json:"name"`
	Kind     string          `json:"kind"`
	Status   string          `json:"status"`
	Severity admin.Severity  `json:"tone"`
	Clients  RecoveryClients `json:"clients"`

	QueuedRequests   int `json:"queued_requests"`
	HeldRequests     int `json:"held_requests"`
	ReplayedRequests int `json:"replayed_requests"`
	RefusedRequests  int `json:"refused_requests"`
	ReplayedLocks    int `json:"replayed_locks"`

	TimeRemainingSec *float64 `json:"time_remaining_sec,omitempty"` // while it recovers
	DurationSec      *float64 `json:"duration_sec,omitempty"`       // until now while it recovers
	EndedMs          *int64   `json:"ended_ms,omitempty"`

	// Transnos are text: they are above what a JavaScript number holds.
	LastTransno   string `json:"last_transno"`
	LastCommitted string `json:"last_committed"`
	Uncommitted   uint64 `json:"uncommitted"`
	VBR           bool   `json:"vbr"`
	// Restored is what is kept since the target was restored from a backup, as lctl restored prints it.
	Restored string         `json:"restored,omitempty"`
	COS      *CommitOnShare `json:"cos,omitempty"` // of an MDT
}

// RecoveryClients counts the clients of a recovery by how far they are, and names those that are missing.
type RecoveryClients struct {
	Known     int      `json:"known"`
	Connected int      `json:"connected"`
	Replaying int      `json:"replaying"`
	Locking   int      `json:"locking"`
	Completed int      `json:"completed"`
	Evicted   int      `json:"evicted"`
	Missing   []string `json:"missing"`
}

// CommitOnShare counts the commits that an MDT makes so that one client's changes do not depend on another's.
type CommitOnShare struct {
	Mode          int64    `json:"mode"`
	ForcedCommits int64    `json:"forced_commits"`
	Waits         int64    `json:"waits"`
	WaitedSec     float64  `json:"waited_sec"`
	ForcedPerSec  *float64 `json:"forced_per_sec,omitempty"`
}

// Import is one connection of a process to a target.
type Import struct {
	Origin
	Name       string         `json:"name"`
	Target     string         `json:"target"`
	State      string         `json:"state"`
	Severity   admin.Severity `json:"tone"`
	Active     bool           `json:"active"`
	SinceMs    int64          `json:"since"`
	LostMs     int64          `json:"lost,omitempty"` // for how long it has had no connection; SinceMs moves with each retry
	Address    string         `json:"address,omitempty"`
	Error      string         `json:"error,omitempty"`
	Reconnects int64          `json:"reconnects"`
	Evictions  int64          `json:"evictions"`
	InFlight   int64          `json:"rpcs_in_flight"`
	Replay     *int64         `json:"replay_requests,omitempty"` // answered, and kept until they are on the target's disk
}

// ImportFull is the state of an Import in which requests flow.
const ImportFull = "FULL"

// ImportIdle is the state of an Import that has no connection because nothing needs one.
const ImportIdle = "IDLE"

// ofMDT reports whether it connects the MDT to an OST.
func (i *Import) ofMDT() bool { return strings.HasPrefix(i.Name, "osp.") }

func (t *TargetRecovery) recovers() bool { return t.TimeRemainingSec != nil }

// CheckRecovery says whether a target waits for its clients, whether a recovery has lost something, and which
// connection is away.
func CheckRecovery(r Recovery, now time.Time) admin.Health {
	h := noFindings(admin.OK, "")
	var recovering []*TargetRecovery
	silent := 0
	for i := range r.Targets {
		t := &r.Targets[i]
		if t.Stale {
			silent++
			continue
		}
		if t.recovers() {
			recovering = append(recovering, t)
		}
		h.Findings = append(h.Findings, checkTargetRecovery(t, now)...)
	}
	away := 0
	named := map[string]bool{}
	for i := range r.Imports {
		one := &r.Imports[i]
		if one.Stale {
			continue
		}
		if f, wrong := checkImport(one, now); wrong && !named[f.Subject+f.Remedy] { // Once, however many miss the target.
			named[f.Subject+f.Remedy] = true
			h.Findings = append(h.Findings, f)
		}
		if one.Severity == admin.Warning || one.Severity == admin.Transient {
			away++
		}
	}

	switch {
	case len(r.Targets)+len(r.Imports) == 0:
		h.Severity = admin.Hint
		h.Title = "This process has no target and no connection to one."
	case len(recovering) == 1:
		t := recovering[0]
		h.Severity = admin.Transient
		h.Title = fmt.Sprintf("%s takes its clients back: %d of %d are here, %d are done.",
			t.Name, t.Clients.Connected, t.Clients.Known, t.Clients.Completed)
	case len(recovering) > 1:
		h.Severity = admin.Transient
		h.Title = fmt.Sprintf("%d targets take their clients back.", len(recovering))
	case silent > 0:
		h.Severity = admin.Warning
		h.Title = phrase.Count(silent, "target does", "targets do") + " not report."
	case away > 0:
		h.Severity = admin.Transient
		h.Title = phrase.Count(away, "connection is", "connections are") + " not up."
	case len(r.Targets) == 0:
		h.Title = "All connections are up."
	case len(r.Targets) == 1:
		h.Title = r.Targets[0].Name + " is in service."
	default:
		h.Title = fmt.Sprintf("All %d targets are in service.", len(r.Targets))
	}
	if countOf(h.Findings, admin.Warning) > 0 {
		h.Severity = admin.Warning
	}
	return h
}

func checkTargetRecovery(t *TargetRecovery, now time.Time) (found []admin.Finding) {
	recent := t.EndedMs != nil && now.Sub(time.UnixMilli(*t.EndedMs)) < recoveryNews
	if missing := t.Clients.Missing; len(missing) > 0 && t.recovers() {
		found = append(found, admin.Transient.Finding(admin.KindRecovery, t.Name,
			"waits for "+phrase.Count(len(missing), "client", "clients")+": "+phrase.Some(3, missing),
			fmt.Sprintf("They come back by themselves when their hosts are up. In %.0f s they are evicted. "+
				"If they will not come, end the wait: lctl abort_recovery %s", *t.TimeRemainingSec, t.Name)))
	}
	if t.Clients.Evicted > 0 && recent {
		found = append(found, admin.Warning.Finding(admin.KindEviction, t.Name,
			"evicted "+phrase.Count(t.Clients.Evicted, "client that was", "clients that were")+" not back in time",
			"What these had not written back is lost, and their applications are told. "+
				"The log names them; look at their hosts and network."))
	}
	if t.RefusedRequests > 0 && (recent || t.recovers()) {
		found = append(found, admin.Warning.Finding(admin.KindRecovery, t.Name,
			"refused to replay "+phrase.Count(t.RefusedRequests, "request", "requests")+
				": what they stand on was lost with a client",
			"The log of the clients names the files. commit_on_sharing=1 keeps this from happening."))
	}
	if t.Restored != "" {
		found = append(found, admin.Warning.Finding(admin.KindRestored, t.Name,
			"was restored from a backup or has lost commits to a damaged disk or lctl replica_force, "+
				"and the OSTs keep the objects made since",
			"Start all OSTs, or deactivate lost ones: mirrored files wait for them. "+
				"See what is kept: lctl restored "+t.Name+". Then have it destroyed or left: --destroy-orphans or --keep-orphans."))
	}
	return found
}

// checkImport returns the finding about a connection, and false if there is none.
func checkImport(i *Import, now time.Time) (admin.Finding, bool) {
	if !i.Active {
		where := "here"
		if i.Node != "" {
			where = "on " + i.Node
		}
		effect := "fails its requests at once"
		if i.ofMDT() {
			effect = "gets no new files"
		}
		device := i.Name[strings.IndexByte(i.Name, '.')+1:]
		return admin.Warning.Finding(admin.KindTargetDeactivated, i.Target, "is deactivated "+where+" and "+effect,
			"When it is to be used again: lctl activate "+device), true
	}
	awayMs := now.UnixMilli() - i.SinceMs
	if i.Severity != admin.Warning || awayMs < goneLong.Milliseconds() {
		return admin.Finding{}, false
	}
	title := fmt.Sprintf("cannot be reached from %s for %s", cmp.Or(i.Node, "here"), phrase.Age(awayMs))
	if i.Error != "" {
		title += " (" + i.Error + ")"
	}
	return admin.Warning.Finding(admin.KindTargetUnreachable, i.Target, title,
		"Calls that need it wait and go on by themselves. Start its process, or look at the network; "+
			"if it will not come back: lctl deactivate "+i.Target), true
}
