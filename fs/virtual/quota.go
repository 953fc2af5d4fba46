package virtual

import (
	"fmt"
	"strconv"
	"strings"
)

// Quota begins the names by which a tool asks the master of quota, or sets limits there; QuotaQuery makes and reads them. A value is a
// QuotaAnswer as JSON when it is read, a QuotaSetting when it is set.
//
//	strake.quota.id.usr.1000           an id's usage and limits; setting changes its limits, removing gives it the default ones again
//	strake.quota.id.usr.1000.targets   the same, with the shares of the targets
//	strake.quota.list.grp.0-4294967294 the ids of a kind that use something or have limits, in order; the answer may hold a part of them
//	strake.quota.grace.prj             the kind's grace times
//	strake.quota.default.usr           the limits of ids that have none of their own
const Quota = "strake.quota."

// Project holds the project id of a file or folder and whether what is made in the folder inherits it, a ProjectInfo as JSON. Setting it takes
// a ProjectSetting, and changes both at once; removing it takes the file out of its project.
const Project = "strake.project"

// ValueMax bounds a value, in bytes: the most that the kernel hands over at once.
const ValueMax = 64 << 10

// IDMax is the largest id of a user, group or project; the number above it means none.
const IDMax = 1<<32 - 2

// QuotaKind is a kind of ids. Numbers are those of the protocol.
type QuotaKind uint32

// Kinds of ids.
const (
	QuotaUser QuotaKind = 1 + iota
	QuotaGroup
	QuotaProject
)

var kindWords = [...]string{QuotaUser: "usr", QuotaGroup: "grp", QuotaProject: "prj"}

// String gives the kind's word in names and titles: usr, grp or prj.
func (k QuotaKind) String() string {
	if k < QuotaUser || k > QuotaProject {
		return fmt.Sprintf("kind %d", uint32(k))
	}
	return kindWords[k]
}

// QuotaAbout is what a question is about.
type QuotaAbout string

// Subjects of questions.
const (
	QuotaOfID    QuotaAbout = "id"
	QuotaList    QuotaAbout = "list"
	QuotaGrace   QuotaAbout = "grace"
	QuotaDefault QuotaAbout = "default"
)

// QuotaQuery is a question to the master of quota.
type QuotaQuery struct {
	About QuotaAbout
	Kind  QuotaKind
	// ID is the id meant, or the first of a list; Last is the last of a list.
	ID, Last uint32
	// Targets asks for the shares of the targets too.
	Targets bool
}

const targetsSuffix = ".targets"

// Name is the attribute that asks the question.
func (q QuotaQuery) Name() string {
	name := Quota + string(q.About) + "." + q.Kind.String()
	switch q.About {
	case QuotaOfID:
		name += "." + strconv.FormatUint(uint64(q.ID), 10)
	case QuotaList:
		name += fmt.Sprintf(".%d-%d", q.ID, q.Last)
	}
	if q.Targets {
		name += targetsSuffix
	}
	return name
}

// ParseQuota reads the question in an attribute's name; false if there is none.
func ParseQuota(name string) (QuotaQuery, bool) {
	var q QuotaQuery
	text, ok := strings.CutPrefix(name, Quota)
	if !ok {
		return q, false
	}
	text, q.Targets = strings.CutSuffix(text, targetsSuffix)
	about, text, _ := strings.Cut(text, ".")
	kind, ids, hasIDs := strings.Cut(text, ".")
	for k, word := range kindWords {
		if word != "" && word == kind {
			q.Kind = QuotaKind(k)
		}
	}
	q.About = QuotaAbout(about)
	switch q.About {
	case QuotaOfID:
		q.ID, ok = parseID(ids)
	case QuotaList:
		first, last, _ := strings.Cut(ids, "-")
		var okLast bool
		q.ID, ok = parseID(first)
		q.Last, okLast = parseID(last)
		ok = ok && okLast && q.ID <= q.Last
	case QuotaGrace, QuotaDefault:
		ok = !hasIDs && !q.Targets
	default:
		ok = false
	}
	return q, ok && q.Kind != 0
}

func parseID(text string) (uint32, bool) {
	n, err := strconv.ParseUint(text, 10, 32)
	return uint32(n), err == nil && n <= IDMax && text[0] != '+'
}

// QuotaLimits are an id's. Space is in bytes; 0 is no limit.
type QuotaLimits struct {
	BlockSoft uint64 `json:"block_soft,omitempty"`
	BlockHard uint64 `json:"block_hard,omitempty"`
	InodeSoft uint64 `json:"inode_soft,omitempty"`
	InodeHard uint64 `json:"inode_hard,omitempty"`
	// BlockGrace and InodeGrace are when the grace time ends, in seconds since 1970; 0 while the soft limit is kept.
	BlockGrace int64 `json:"block_grace,omitempty"`
	InodeGrace int64 `json:"inode_grace,omitempty"`
	// Default says that these are the default ones of the kind.
	Default bool `json:"default,omitempty"`
}

// QuotaTarget is what an id uses at one target, and may use there of its limit without asking.
type QuotaTarget struct {
	Name          string `json:"name"`
	Bytes         uint64 `json:"bytes,omitempty"`
	Inodes        uint64 `json:"inodes,omitempty"`
	GrantedBytes  uint64 `json:"granted_bytes,omitempty"`
	GrantedInodes uint64 `json:"granted_inodes,omitempty"`
	// Missing says that the target did not answer.
	Missing bool `json:"missing,omitempty"`
}

// QuotaReport is an id's usage and limits.
type QuotaReport struct {
	ID      uint32        `json:"id"`
	Bytes   uint64        `json:"bytes"`
	Inodes  uint64        `json:"inodes"`
	Limits  QuotaLimits   `json:"limits"`
	Targets []QuotaTarget `json:"targets,omitempty"`
	// Missing says that a target did not answer, so that usage may be too low or too high.
	Missing bool `json:"missing,omitempty"`
	// Qunit is how much a target gets at once, in bytes.
	Qunit uint64 `json:"qunit,omitempty"`
}

// QuotaAnswer is what the master says.
type QuotaAnswer struct {
	// Reports are one, of the id or the default limits, or those of a list in the order of ids.
	Reports []QuotaReport `json:"reports,omitempty"`
	// More says that the list goes on at the id Next.
	More bool   `json:"more,omitempty"`
	Next uint32 `json:"next,omitempty"`
	// BlockGrace and InodeGrace are the kind's grace times in seconds.
	BlockGrace uint64 `json:"block_grace"`
	InodeGrace uint64 `json:"inode_grace"`
}

// QuotaSetting changes limits (bytes, or inodes) or grace times (seconds); what is nil stays.
type QuotaSetting struct {
	BlockSoft  *uint64 `json:"block_soft,omitempty"`
	BlockHard  *uint64 `json:"block_hard,omitempty"`
	InodeSoft  *uint64 `json:"inode_soft,omitempty"`
	InodeHard  *uint64 `json:"inode_hard,omitempty"`
	BlockGrace *uint64 `json:"block_grace,omitempty"`
	InodeGrace *uint64 `json:"inode_grace,omitempty"`
}

// ProjectInfo is the value of Project.
type ProjectInfo struct {
	ID uint32 `json:"id"`
	// Inherit says that what is made in the folder belongs to the project too.
	Inherit bool `json:"inherit"`
}

// ProjectSetting is what Project is set to; what is nil stays.
type ProjectSetting struct {
	ID      *uint32 `json:"id,omitempty"`
	Inherit *bool   `json:"inherit,omitempty"`
}
