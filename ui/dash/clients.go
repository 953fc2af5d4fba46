package dash

import (
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// clientsView is the JSON of /api/v1/clients.
type clientsView struct {
	AtMs    int64        `json:"atMs"`
	Health  admin.Health `json:"health"`
	Clients []clientCard `json:"clients"`
	More    int          `json:"more,omitempty"` // those that are not listed
}

// clientCard is a mount.
type clientCard struct {
	health.Origin
	Host          string          `json:"host"`
	Mount         string          `json:"mount"`
	Version       string          `json:"version,omitempty"`
	SinceMs       int64           `json:"sinceMs,omitempty"`
	Severity      admin.Severity  `json:"tone"`
	SkewMs        *int64          `json:"skewMs,omitempty"` // its clock against that of the MGS; positive: ahead
	Imports       int             `json:"imports"`
	Broken        []health.Import `json:"broken"` // those that do not work, maxBroken at most
	InFlight      int64           `json:"rpcsInFlight"`
	Locks         int64           `json:"locks"`
	Inodes        int64           `json:"inodes"`
	CacheBytes    int64           `json:"cacheBytes"`
	DirtyBytes    int64           `json:"dirtyBytes"`
	UnstableBytes int64           `json:"unstableBytes"`
	ReadPerSec    *float64        `json:"readPerSec,omitempty"`
	WritePerSec   *float64        `json:"writePerSec,omitempty"`
	OpsPerSec     *float64        `json:"opsPerSec,omitempty"`
	Busiest       *busiest        `json:"busiest,omitempty"` // what its applications wait for most

	Writeback *writebackView `json:"writeback,omitempty"` // nil unless a mount has -o writeback
	// MissingObjects is the parameter missing_objects of any mount.
	MissingObjects bool `json:"missingObjects,omitempty"`
}

// writebackView is what the mounts of a client have deferred.
type writebackView struct {
	Changes int64 `json:"changes"` // that the MDT has not acknowledged
	Bytes   int64 `json:"bytes"`
	Inodes  int64 `json:"inodes"`
	Batches int64 `json:"batches"` // since the mount
	Recalls int64 `json:"recalls"` // since the mount
}

// add counts a mount's parameter writeback_<name>.
func (w *writebackView) add(name string, n int64) {
	switch name {
	case "changes":
		w.Changes += n
	case "bytes":
		w.Bytes += n
	case "inodes":
		w.Inodes += n
	case "batches":
		w.Batches += n
	case "recalls":
		w.Recalls += n
	}
}

// busiest is an operation of the kernel over the last interval.
type busiest struct {
	Op     string  `json:"op"`
	PerSec float64 `json:"perSec"`
	MeanNs float64 `json:"meanNs"`
}
