package dash

import (
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// targetsView is the JSON of /api/v1/targets.
type targetsView struct {
	AtMs    int64        `json:"atMs"`
	Health  admin.Health `json:"health"`
	Targets []targetCard `json:"targets"`
}

// targetCard is a target with what its process says of it. Distributions are since that process started.
type targetCard struct {
	health.Origin
	Name         string         `json:"name"`
	Kind         string         `json:"kind"`
	Index        int            `json:"index"`
	State        string         `json:"state"`
	Severity     admin.Severity `json:"tone"`
	Reason       string         `json:"reason,omitempty"`
	Host         string         `json:"host"`
	Space        *health.Space  `json:"space,omitempty"`
	Inodes       *health.Inodes `json:"inodes,omitempty"`
	ReadPerSec   *float64       `json:"readPerSec,omitempty"`
	WritePerSec  *float64       `json:"writePerSec,omitempty"`
	OpsPerSec    *float64       `json:"opsPerSec,omitempty"`
	Service      *times         `json:"service,omitempty"` // requests from their arrival until they are answered
	Exports      *int64         `json:"exports,omitempty"`
	GrantedBytes *int64         `json:"grantedBytes,omitempty"`
	DirtyBytes   *int64         `json:"dirtyBytes,omitempty"`
	Store        *storeView     `json:"store,omitempty"`
	Machine      *machineView   `json:"machine,omitempty"`
	Scrub        *scrubView     `json:"scrub,omitempty"`

	FailureDomain string `json:"failureDomain,omitempty"`
	Down          bool   `json:"down,omitempty"`
	Dir           string `json:"dir,omitempty"` // its data directory
}

// storeView is the metadata store below a target.
type storeView struct {
	Commits          int64  `json:"commits"`
	Transactions     int64  `json:"transactions"`
	LastTransactions int64  `json:"lastTransactions"`
	LastBytes        int64  `json:"lastBytes"`
	Commit           *times `json:"commit,omitempty"`
	Flush            *times `json:"flush,omitempty"`
	FileBytes        *int64 `json:"fileBytes,omitempty"`
	FreePages        *int64 `json:"freePages,omitempty"`
	PendingPages     *int64 `json:"pendingPages,omitempty"`
	FreelistBytes    *int64 `json:"freelistBytes,omitempty"`
	OldestReadMs     *int64 `json:"oldestReadMs,omitempty"` // how long the oldest open read has kept pages from use
}

// machineView is the machine that a process runs on.
type machineView struct {
	CPUPermille      *int64 `json:"cpuPermille,omitempty"`
	IOWaitPermille   *int64 `json:"iowaitPermille,omitempty"`
	MemoryUsedBytes  *int64 `json:"memoryUsedBytes,omitempty"`
	MemoryTotalBytes *int64 `json:"memoryTotalBytes,omitempty"`
	LoadMilli        *int64 `json:"loadMilli,omitempty"`
}

// times are a distribution without its buckets.
type times struct {
	Count uint64 `json:"count"`
	MinNs int64  `json:"minNs"`
	MaxNs int64  `json:"maxNs"`
	P50Ns int64  `json:"p50Ns"`
	P99Ns int64  `json:"p99Ns"`
}
