package dash

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/strakefs/strake/internal/redundancy"
)

// overview is the JSON of /api/v1/overview and of each tick.
type overview struct {
	AtMs    int64        `json:"atMs"` // Unix time of the view in milliseconds
	FSName  string       `json:"fsname"`
	Health  health       `json:"health"`
	Space   *space       `json:"space,omitempty"` // sum over the OSTs
	Files   *inodes      `json:"files,omitempty"` // sum over the MDTs
	Targets []targetView `json:"targets"`
	Nodes   []nodeView   `json:"nodes"`

	// Of the whole file system, once reports are there.
	Traffic    *trafficView    `json:"traffic,omitempty"`
	Operations []operationView `json:"operations,omitempty"`
	Forecast   *forecastView   `json:"forecast,omitempty"`
	Events     []eventView     `json:"events,omitempty"` // the newest

	// Group is there if the MDT has replicas. halted says that it keeps calls waiting.
	Group  *groupView `json:"group,omitempty"`
	halted bool

	// Redundancy is there while the MDT reports on the copies of files.
	Redundancy *redundancyView `json:"redundancy,omitempty"`

	// FirstSteps are there while a new file system lacks one of them.
	FirstSteps []firstStep `json:"firstSteps,omitempty"`
	// Problem says why the view is old or missing; empty when it is current.
	Problem string `json:"problem,omitempty"`
}

// trafficView is what the file system does now.
type trafficView struct {
	ReadPerSec  float64 `json:"readPerSec"`
	WritePerSec float64 `json:"writePerSec"`
	OpsPerSec   float64 `json:"opsPerSec"`
	Clients     int     `json:"clients"`
	Recovering  int     `json:"recovering"`
	Waiting     int64   `json:"waiting"` // requests that wait for a lock
}

// forecastView is when the space is used up if it goes on as it did.
type forecastView struct {
	BytesPerDay float64 `json:"bytesPerDay"`
	FullAtMs    int64   `json:"fullAtMs,omitempty"`
}

type space struct {
	TotalBytes uint64 `json:"totalBytes"`
	FreeBytes  uint64 `json:"freeBytes"`
	AvailBytes uint64 `json:"availBytes"`
}

// usedPercent is how full, as df counts it: what is reserved is neither used nor available.
func (s *space) usedPercent() float64 {
	used := s.TotalBytes - s.FreeBytes
	if used == 0 {
		return 0
	}
	return 100 * float64(used) / float64(used+s.AvailBytes)
}

type inodes struct {
	Total uint64 `json:"total"`
	Free  uint64 `json:"free"`
}

type targetView struct {
	Node    string  `json:"node,omitempty"`
	Name    string  `json:"name"`
	Kind    string  `json:"kind"`
	Index   int     `json:"index"`
	State   string  `json:"state"`
	Tone    string  `json:"tone"`
	Reason  string  `json:"reason,omitempty"`
	Address string  `json:"address,omitempty"`
	SinceMs int64   `json:"sinceMs,omitempty"` // Unix time in milliseconds
	AgeMs   int64   `json:"ageMs"`
	Stale   bool    `json:"stale"`
	Space   *space  `json:"space,omitempty"`
	Inodes  *inodes `json:"inodes,omitempty"`
	// What reads and scrub have found.
	DamagedFiles  uint64 `json:"damagedFiles,omitempty"`
	DamagedRanges uint64 `json:"damagedRanges,omitempty"`
	ScrubOverdue  bool   `json:"scrubOverdue,omitempty"`
	RolledBack    bool   `json:"rolledBack,omitempty"`
	Duplicate     string `json:"duplicate,omitempty"`
	// Bytes per second since the second before; only for targets of this process.
	ReadPerSec  *float64 `json:"readPerSec,omitempty"`
	WritePerSec *float64 `json:"writePerSec,omitempty"`

	FailureDomain string `json:"failureDomain,omitempty"`
	// Down says that the MGS does not hear the target. Stale alone can also mean that this process does not hear the MGS.
	Down bool `json:"down,omitempty"`
	host string
	away bool // Target.Away
	// Of an OST that is down: covered is set if other copies serve its files, unneeded if it has none.
	covered  *redundancy.AwayOST
	unneeded bool
}

type nodeView struct {
	Node    string   `json:"node,omitempty"`
	Host    string   `json:"host"`
	Address string   `json:"address,omitempty"`
	Roles   []string `json:"roles"`
	Version string   `json:"version,omitempty"`
	SinceMs int64    `json:"sinceMs,omitempty"`
	AgeMs   int64    `json:"ageMs"`
	Stale   bool     `json:"stale"`
	Down    bool     `json:"down,omitempty"`
}

// makeOverview prepares a view that was taken at taken for the page at now: ages grow by
// what passed between, sums are made of what was measured.
func makeOverview(v ClusterView, taken, now time.Time) overview {
	o := overview{AtMs: taken.UnixMilli(), FSName: v.FSName, Targets: []targetView{}, Nodes: []nodeView{}}
	passed := max(now.Sub(taken), 0)
	for _, t := range v.Targets {
		tv := targetOf(t, passed)
		o.Targets = append(o.Targets, tv)
		if strings.EqualFold(t.Kind, "OST") && tv.Space != nil {
			if o.Space == nil {
				o.Space = &space{}
			}
			o.Space.TotalBytes += tv.Space.TotalBytes
			o.Space.FreeBytes += tv.Space.FreeBytes
			o.Space.AvailBytes += tv.Space.AvailBytes
		}
		if strings.EqualFold(t.Kind, "MDT") && tv.Inodes != nil {
			if o.Files == nil {
				o.Files = &inodes{}
			}
			o.Files.Total += tv.Inodes.Total
			o.Files.Free += tv.Inodes.Free
		}
	}
	for _, n := range v.Nodes {
		nv := nodeView{Host: n.Host, Address: n.Address, Roles: n.Roles, Version: n.Version,
			SinceMs: unixMilli(n.Since), AgeMs: (n.Age + passed).Milliseconds(), Stale: n.Age+passed > StaleAfter}
		if nv.Roles == nil {
			nv.Roles = []string{}
		}
		o.Nodes = append(o.Nodes, nv)
	}
	slices.SortFunc(o.Targets, func(a, b targetView) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Index, b.Index), cmp.Compare(a.Name, b.Name))
	})
	slices.SortFunc(o.Nodes, func(a, b nodeView) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Address, b.Address))
	})
	o.Health = judge(&o)
	return o
}

func targetOf(t Target, passed time.Duration) targetView {
	age := t.Age + passed
	tv := targetView{
		Name: t.Name, Kind: t.Kind, Index: t.Index, State: t.State, Tone: toneOf(t.State), Reason: printable(t.Reason), away: t.Away,
		Address: t.Address, SinceMs: unixMilli(t.Since), AgeMs: age.Milliseconds(), Stale: age > StaleAfter,
		DamagedFiles: t.DamagedFiles, DamagedRanges: t.DamagedRanges, ScrubOverdue: t.ScrubOverdue, FailureDomain: printable(t.FailureDomain),
		RolledBack: t.RolledBack, Duplicate: printable(t.Duplicate),
		Down: t.Age > StaleAfter || t.State == StateUnreachable, host: printable(hostOfServer(t.Server)),
	}
	if t.TotalBytes > 0 {
		tv.Space = &space{t.TotalBytes, min(t.FreeBytes, t.TotalBytes), min(t.AvailBytes, t.TotalBytes)}
	}
	if t.Inodes > 0 {
		tv.Inodes = &inodes{t.Inodes, min(t.FreeInodes, t.Inodes)}
	}
	return tv
}

// unixMilli is 0 for a time that is not known.
func unixMilli(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}
