package snapshots

import (
	"strings"
	"time"

	"github.com/strakefs/strake/fs/status"
)

// Max is the most snapshots that a file system can have: the slots of a FID.
const Max = 254

// NameMax is the length of the longest name.
const NameMax = 64

// CheckName refuses a name that a new snapshot cannot have.
func CheckName(name string) error {
	allowed := func(r rune) bool {
		isLower := r >= 'a' && r <= 'z'
		isUpper := r >= 'A' && r <= 'Z'
		isDigit := r >= '0' && r <= '9'
		return isLower || isUpper || isDigit || strings.ContainsRune("._-+:@", r)
	}
	if name == "" || len(name) > NameMax || name[0] == '.' || name[0] == '-' || strings.ContainsFunc(name, func(r rune) bool { return !allowed(r) }) {
		return status.Errorf(status.Invalid,
			"%.80q cannot name a snapshot: use 1 to %d letters, digits and . _ - + : @, and begin with neither . nor -", name, NameMax)
	}
	return nil
}

// NotFound is the error for a name that no snapshot has.
func NotFound(name string) error {
	return status.Errorf(status.NotExist, "there is no snapshot %.80q: see lctl snapshot_list, or ls .snapshots", name)
}

// Verb says what an Order does.
type Verb string

// The verbs.
const (
	// Peek returns the status as it is known, and List first asks the OSTs for their space.
	Peek    Verb = "peek"
	List    Verb = "list"
	Create  Verb = "create"
	Destroy Verb = "destroy"
)

// Order is a request to the leading MDS. Its reply is the Status afterwards.
type Order struct {
	Verb Verb `json:"verb"`
	// FSName, unless it is empty, must be the file system's.
	FSName string `json:"fsname,omitempty"`
	Name   string `json:"name,omitempty"`
	// Preview only checks the order.
	Preview bool `json:"preview,omitempty"`
}

// Info describes one snapshot.
type Info struct {
	Name string    `json:"name"`
	Made time.Time `json:"made"`
	// Class is that of the schedule which has made it and will destroy it, or empty.
	Class string `json:"class,omitempty"`
	// Bytes is the space of all copies of what this snapshot has and no newer one, as far as the OSTs that are up have told.
	// Destroying the oldest snapshot frees its Bytes. Older snapshots may share those of any other.
	Bytes int64 `json:"bytes"`
	// Missed names the OSTs that were absent when it was made.
	Missed []string `json:"missed,omitempty"`
}

// Status is the snapshots of a file system.
type Status struct {
	FSName string `json:"fsname"`
	// Snapshots are in the order in which they were made.
	Snapshots []Info `json:"snapshots"`
	// Gone are those that a restore has brought back, although they were destroyed after the backup. They cannot be read.
	Gone []Info `json:"gone,omitempty"`
	// Bytes is the space that all of them hold, and Freeing what destroyed ones still hold.
	Bytes   int64 `json:"bytes"`
	Freeing int64 `json:"freeing_bytes"`
	// Making is the name of the snapshot that is being made, or empty.
	Making   string `json:"making,omitempty"`
	Schedule string `json:"schedule"`
	// Overdue are the snapshots that the schedule could not make.
	Overdue []Overdue `json:"overdue,omitempty"`
	// Tightest is the target with the lowest share of free space.
	Tightest *Space `json:"tightest,omitempty"`
	// Crowded is the tightest of the targets of which snapshots are known to hold NoticeablePercent. It is nil if there is none.
	Crowded *Space `json:"crowded,omitempty"`
	// Unaware names the OSTs that are up, and too old to keep history.
	Unaware []string `json:"unaware,omitempty"`
	// Damaged says that the MDT cannot read all of its list of snapshots.
	Damaged bool `json:"damaged,omitempty"`
}

// Overdue is a class of the schedule whose snapshot is missing.
type Overdue struct {
	Class string    `json:"class"`
	Since time.Time `json:"since"`
	Why   string    `json:"why"`
}

// Space is the room on one target. What purging the trash would free counts as free.
type Space struct {
	Target string `json:"target"`
	Total  int64  `json:"total_bytes"`
	Free   int64  `json:"free_bytes"`
	// Retained is about how much of the target's disk only snapshots hold. It is nil while a quarter of every target is free.
	Retained *int64 `json:"retained_bytes,omitempty"`
}

// The shares of free space, in percent, below which health warns of snapshots, and below which the schedule pauses.
const (
	WarnFreePercent  = 15
	PauseFreePercent = 5
)

// NoticeablePercent is the share of a target's size from which destroying snapshots is worth suggesting.
const NoticeablePercent = 1

// AddTarget makes a target Tightest and Crowded, if it is.
func (st *Status) AddTarget(s *Space) {
	isTighter := func(than *Space) bool { return than == nil || s.FreeShare() < than.FreeShare() }
	if isTighter(st.Tightest) {
		st.Tightest = s
	}
	if s.Retained != nil && *s.Retained >= s.Total/100*NoticeablePercent && isTighter(st.Crowded) {
		st.Crowded = s
	}
}

// FreeShare is the part of the target that is free, from 0 to 1.
func (s *Space) FreeShare() float64 { return float64(s.Free) / float64(max(s.Total, 1)) }

// Below reports whether less than a percentage of the target is free.
func (s *Space) Below(percent int64) bool { return s != nil && s.Free < s.Total/100*percent }
