package dash

import (
	"time"

	"github.com/strakefs/strake/internal/health"
)

// StaleAfter is how long a target or node may be silent before it is shown stale.
const StaleAfter = health.StaleAfter

// ClusterView is what the dashboard is told of the file system. All of it is as last heard;
// how long ago is in each Age.
type ClusterView struct {
	FSName  string
	Targets []Target // in any order
	Nodes   []Node   // in any order
}

// Target is one MDT or OST.
type Target health.TargetReport

// Node is one process of the cluster.
type Node struct {
	Host    string
	Address string
	Roles   []string // "mgs", "mds", "oss", "client"
	Version string
	Since   time.Time     // when the process joined; zero when not known
	Age     time.Duration // since its last report
}

// The states of a target that health knows.
const (
	StateStarting    = health.StateStarting
	StateActive      = health.StateActive
	StateRecovering  = health.StateRecovering
	StateReadOnly    = health.StateReadOnly
	StateFull        = health.StateFull
	StateStalled     = health.StateStalled
	StateSlow        = health.StateSlow
	StateHung        = health.StateHung
	StateInactive    = health.StateInactive
	StateUnreachable = health.StateUnreachable
	StateStopped     = health.StateStopped
	StateFailed      = health.StateFailed
)
