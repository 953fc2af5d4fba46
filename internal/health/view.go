package health

import (
	"cmp"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
	"github.com/strakefs/strake/internal/redundancy"
)

// StaleAfter is how long a target may be silent before it is stale: two of its pings are lost then.
const StaleAfter = 11 * time.Second

// The states of a target that the rules know.
const (
	StateStarting    = "starting"
	StateActive      = "active"
	StateRecovering  = "recovering"
	StateReadOnly    = "read-only"
	StateFull        = "full"
	StateStalled     = "stalled"  // waits for room on its disk
	StateSlow        = "slow"     // its disk is very slow
	StateHung        = "hung"     // its disk does not complete writes
	StateInactive    = "inactive" // taken out by the administrator
	StateUnreachable = "unreachable"
	StateStopped     = "stopped"
	StateFailed      = "failed"      // stopped itself, since it could not store what it would acknowledge
	StateOutdated    = "outdated"    // rolled back to an earlier state, until the MDT has found what it lacks
	StateUnconfirmed = "unconfirmed" // not reached by the MDT since its start
)

// TargetReport is what the MGS has last heard of an MDT or OST.
type TargetReport struct {
	Name  string // "strake-OST0003"
	Kind  string // "MDT" or "OST"
	Index int
	// State is one of the State constants; another word is shown as it is.
	State   string
	Reason  string    // why the state is what it is, in words; may be empty
	Address string    // "10.0.0.2:9880", or "in-process"
	Since   time.Time // when it entered State; zero when not known

	// Away says that the MGS has taken an OST with a sick disk out of use.
	Away bool

	// Server is the process that registered it last, as in "oss1 (pid 7)".
	Server string
	// NodeName is that of wirepb.Target.
	NodeName string
	// FailureDomain is empty for an MDT, and for an OST that does not know mirrors.
	FailureDomain string

	// Space as statfs gives it. TotalBytes 0 means not measured, and the same for Inodes.
	TotalBytes, FreeBytes, AvailBytes uint64
	Inodes, FreeInodes                uint64

	// PurgeableBytes is that of space.Account.
	PurgeableBytes uint64

	// NamesOnly says that new files keep no bytes on an MDT, for lack of space.
	NamesOnly bool

	// DamagedFiles and DamagedRanges count what reads and scrub have found: files, and records or pages of the database.
	DamagedFiles, DamagedRanges uint64
	ScrubOverdue                bool

	// RolledBack and Duplicate are those of wirepb.Target.
	RolledBack bool
	Duplicate  string

	Age time.Duration // since the last report of this target
}

// neverReported is the reason of a target of which nobody knows for how long it has been down.
const neverReported = "it has not reported since the MGS started"

// ReportOf converts a target of the MGS's view. address is where people reach it. Since stays zero.
func ReportOf(t *wirepb.Target, address string) TargetReport {
	r := TargetReport{
		Name: string(t.Name), Kind: "OST", Index: int(t.Index), State: string(t.State), Reason: string(t.Reason),
		Address: address, Away: t.Away, Server: string(t.Server), NodeName: string(t.NodeName), FailureDomain: string(t.FailureDomain),
		RolledBack: t.RolledBack, Duplicate: string(t.Duplicate), Age: time.Duration(t.AgeMsec) * time.Millisecond,

		TotalBytes: t.Statfs.GetTotalBytes(), FreeBytes: t.Statfs.GetFreeBytes(), AvailBytes: t.Statfs.GetAvailBytes(),
		Inodes: t.Statfs.GetInodes(), FreeInodes: t.Statfs.GetFreeInodes(), NamesOnly: t.Statfs.GetNamesOnly(),
		PurgeableBytes: t.Statfs.GetTrashBytes(),

		DamagedFiles: t.Integrity.GetDamagedFiles(), DamagedRanges: t.Integrity.GetDamagedRanges(),
		ScrubOverdue: t.Integrity.GetScrubOverdue(),
	}
	if t.Kind == mgc.KindMDT {
		r.Kind = "MDT"
	}
	switch r.State {
	case "serving":
		r.State = StateActive
	case "disconnected":
		r.State = StateUnreachable
		r.Reason = "its connection to the MGS is gone"
	case "":
		r.State = StateUnreachable
		r.Reason = neverReported
	}
	return r
}

// Target is a target as the rules see it and the dashboard shows it.
type Target struct {
	Node     string         `json:"node,omitempty"`
	Name     string         `json:"name"`
	Kind     string         `json:"kind"`
	Index    int            `json:"index"`
	State    string         `json:"state"`
	Severity admin.Severity `json:"tone"`
	Reason   string         `json:"reason,omitempty"`
	Address  string         `json:"address,omitempty"`
	SinceMs  int64          `json:"sinceMs,omitempty"` // Unix time at which it entered State
	AgeMs    int64          `json:"ageMs"`
	Stale    bool           `json:"stale"`
	Space    *Space         `json:"space,omitempty"`
	Inodes   *Inodes        `json:"inodes,omitempty"`
	// What reads and scrub have found.
	DamagedFiles  uint64 `json:"damagedFiles,omitempty"`
	DamagedRanges uint64 `json:"damagedRanges,omitempty"`
	ScrubOverdue  bool   `json:"scrubOverdue,omitempty"`
	RolledBack    bool   `json:"rolledBack,omitempty"`
	Duplicate     string `json:"duplicate,omitempty"`
	// The dashboard adds these, in bytes per second.
	ReadPerSec  *float64 `json:"readPerSec,omitempty"`
	WritePerSec *float64 `json:"writePerSec,omitempty"`

	FailureDomain string `json:"failureDomain,omitempty"`
	// Down says that the MGS does not hear the target. Stale alone can also mean that this process does not hear the MGS.
	Down bool   `json:"down,omitempty"`
	Host string `json:"-"`
	// Server is the name on its server's card.
	Server string `json:"-"`

	away           bool   // TargetReport.Away
	namesOnly      bool   // TargetReport.NamesOnly
	purgeableBytes uint64 // TargetReport.PurgeableBytes
	// Of an OST that is out of use: covered is set if other copies serve its files, and unneeded if it has none.
	covered  *redundancy.AwayOST
	byParity bool // Some of the covered files may be coded.
	unneeded bool
	// inMaintenance says that its rebuild is held.
	inMaintenance bool
}

// Space is in bytes, as statfs gives it.
type Space struct {
	TotalBytes uint64 `json:"totalBytes"`
	FreeBytes  uint64 `json:"freeBytes"`
	AvailBytes uint64 `json:"availBytes"`
}

// Inodes counts the inodes of a target.
type Inodes struct {
	Total uint64 `json:"total"`
	Free  uint64 `json:"free"`
}

// NewCluster makes the cluster of a view that was read at taken. Its targets have aged until now.
func NewCluster(fsname string, view []TargetReport, taken, now time.Time) *Cluster {
	c := &Cluster{FSName: fsname, Now: now, Taken: taken, Targets: []Target{}}
	for i := range view {
		c.Targets = append(c.Targets, newTarget(&view[i], max(now.Sub(taken), 0)))
	}
	slices.SortFunc(c.Targets, func(a, b Target) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Index, b.Index), cmp.Compare(a.Name, b.Name))
	})
	return c
}

func newTarget(r *TargetReport, passed time.Duration) Target {
	age := r.Age + passed
	t := Target{
		Name: r.Name, Kind: r.Kind, Index: r.Index, Address: r.Address,
		State: r.State, Severity: SeverityOf(r.State), Reason: phrase.Printable(r.Reason),
		AgeMs: age.Milliseconds(), Stale: age > StaleAfter, Down: r.Age > StaleAfter || r.State == StateUnreachable,
		DamagedFiles: r.DamagedFiles, DamagedRanges: r.DamagedRanges, ScrubOverdue: r.ScrubOverdue,
		RolledBack: r.RolledBack, Duplicate: phrase.Printable(r.Duplicate),
		FailureDomain: phrase.Printable(r.FailureDomain), Host: phrase.Printable(admin.WithoutPID(r.Server)), away: r.Away, namesOnly: r.NamesOnly,
		purgeableBytes: r.PurgeableBytes,
	}
	t.Server = cmp.Or(phrase.Printable(r.NodeName), t.Host)
	if !r.Since.IsZero() {
		t.SinceMs = r.Since.UnixMilli()
	}
	if r.TotalBytes > 0 {
		t.Space = &Space{r.TotalBytes, min(r.FreeBytes, r.TotalBytes), min(r.AvailBytes, r.TotalBytes)}
	}
	if r.Inodes > 0 {
		t.Inodes = &Inodes{r.Inodes, min(r.FreeInodes, r.Inodes)}
	}
	return t
}

// Target finds a target of the view, or returns nil.
func (c *Cluster) Target(name string) *Target {
	for i := range c.Targets {
		if c.Targets[i].Name == name {
			return &c.Targets[i]
		}
	}
	return nil
}

// outOfUse reports whether clients cannot use the target, or nobody here knows that they can.
func (t *Target) outOfUse() bool {
	switch t.State {
	case StateUnreachable, StateStopped, StateFailed, StateHung:
		return true
	}
	return t.Stale || t.away
}

// serves reports whether the target replies to requests.
func (t *Target) serves() bool {
	return (t.State == StateActive || t.State == StateFull) && !t.outOfUse()
}

// excused reports whether the target is out of use without keeping anybody waiting.
func (t *Target) excused() bool { return t.unneeded || t.covered != nil }
