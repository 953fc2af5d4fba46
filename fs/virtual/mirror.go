package virtual

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Mirror is the prefix of the names that change or check the mirrors of a file; MirrorQuery makes them. Reading one does the work, and its value
// is a MirrorResult as JSON.
//
// A change takes two calls with one name. setxattr(2) hands over a MirrorChange as JSON, so that the kernel checks that the mount
// may write. getxattr(2) carries it out, because the MDT then recalls this mount's own LAYOUT lock: writing mapped pages back can need the
// inode's lock, which the kernel holds during setxattr.
//
// In the namespace "system" the kernel leaves permissions to the file system. In others it would refuse the owner of a file of mode 0444.
const Mirror = "system.strake.mirror."

// Verbs of a MirrorQuery.
const (
	MirrorSet    = "set"
	MirrorResync = "resync"
	MirrorVerify = "verify"
	MirrorRepair = "repair"
	MirrorRead   = "read"
)

// MirrorQuery is one step of work on a file's mirrors.
type MirrorQuery struct {
	Verb string
	// Cursor is that of the previous result, empty at first. For MirrorSet it is a random token that joins the two calls.
	Cursor []byte
	// Mirrors has the ID of the mirror that MirrorRead reads, or those that MirrorRepair may overwrite.
	Mirrors []uint16
}

// Name is the attribute for the step.
func (q MirrorQuery) Name() string {
	name := fmt.Sprintf("%s%s.%x", Mirror, q.Verb, q.Cursor)
	for _, id := range q.Mirrors {
		name += fmt.Sprintf(".%04x", id)
	}
	return name
}

// ParseMirror is the reverse of Name. It returns false for any other name.
func ParseMirror(name string) (MirrorQuery, bool) {
	rest, ok := strings.CutPrefix(name, Mirror)
	if !ok {
		return MirrorQuery{}, false
	}
	parts := strings.Split(rest, ".")
	verbs := []string{MirrorSet, MirrorResync, MirrorVerify, MirrorRepair, MirrorRead}
	if len(parts) < 2 || !slices.Contains(verbs, parts[0]) {
		return MirrorQuery{}, false
	}
	cursor, err := hex.DecodeString(parts[1])
	q := MirrorQuery{Verb: parts[0], Cursor: cursor}
	for _, text := range parts[2:] {
		id, err := strconv.ParseUint(text, 16, 16)
		if err != nil || len(text) != 4 {
			return MirrorQuery{}, false
		}
		q.Mirrors = append(q.Mirrors, uint16(id))
	}
	return q, err == nil
}

// MirrorChange says which mirrors a file is to have.
type MirrorChange struct {
	// Layout is an encoded template with the file's components.
	Layout []byte `json:"layout"`
	// Into is the FID of an empty file that gets the one mirror that Layout lacks. Without it such mirrors are destroyed.
	Into string `json:"into,omitempty"`
}

// MirrorResult is the outcome of one step.
type MirrorResult struct {
	// Cursor is empty when the work is done.
	Cursor    []byte `json:"cursor,omitempty"`
	BytesDone uint64 `json:"bytes_done"`
	BytesLeft uint64 `json:"bytes_left"`
	// Problem says why the work cannot be done.
	Problem string `json:"problem,omitempty"`
	// Differences has the first MirrorDifferencesMax of the step.
	Differences []MirrorDifference `json:"differences,omitempty"`
	// Data is what MirrorRead has read, and ends at the file offset BytesDone.
	Data []byte `json:"data,omitempty"`
}

// MirrorDifferencesMax keeps a MirrorResult below ValueMax.
const MirrorDifferencesMax = 256

// MirrorDifference is a half-open range of a file's bytes in which a mirror differs from the primary one, or is damaged.
type MirrorDifference struct {
	Mirror  uint32 `json:"mirror"`
	Primary uint32 `json:"primary"`
	OST     uint32 `json:"ost"`
	Start   uint64 `json:"start"`
	End     uint64 `json:"end"`
	Damaged bool   `json:"damaged,omitempty"`
	// Coded says that the object belongs to an erasure-coded component, so that no mirror is meant. Parity says that it holds parity. Start and
	// End then span the data that this parity is made from.
	Coded  bool `json:"coded,omitempty"`
	Parity bool `json:"parity,omitempty"`
}
