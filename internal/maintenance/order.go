package maintenance

import (
	"slices"
	"time"

	"github.com/strakefs/strake/fs/status"
)

// How long a window lasts unless another time is given, and at most.
const (
	DefaultDuration = 2 * time.Hour
	MaxDuration     = 7 * 24 * time.Hour
)

// Verb is what an Order asks.
type Verb string

// The verbs. Only Enter and Leave change anything.
const (
	// Status asks for the open window, and takes no host.
	Status Verb = "status"
	// Check asks whether the host may stop now.
	Check Verb = "check"
	// Enter opens a window if the host may stop. Whoever has opened it renews it so, and another with Force.
	Enter Verb = "enter"
	// Returned asks whether the host is back, with its copies in sync.
	Returned Verb = "returned"
	// Leave closes the host's window.
	Leave Verb = "leave"
)

// Order is what an administrator asks of the leader.
type Order struct {
	Verb Verb   `json:"verb"`
	Host string `json:"host,omitempty"`
	// For is how long the window lasts; 0 for DefaultDuration. Force opens it despite every obstacle but another host's window.
	For   time.Duration `json:"for,omitempty"`
	Force bool          `json:"force,omitempty"`
	// Restarted makes Returned wait until each of the host's servers has started anew.
	Restarted bool `json:"restarted,omitempty"`
	// By names who sends the request. The process that receives it fills this in.
	By string `json:"by,omitempty"`
}

// Check says what is wrong with a request.
func (q *Order) Check() error {
	if !slices.Contains([]Verb{Status, Check, Enter, Returned, Leave}, q.Verb) {
		return status.Errorf(status.Invalid, "unknown order %.40q: take this command and the server from one build", q.Verb)
	}
	if q.For != 0 && (q.For < time.Second || q.For > MaxDuration) {
		return status.Errorf(status.Invalid, "maintenance lasts from a second to seven days, not %v: enter again to renew it", q.For)
	}
	return nil
}
