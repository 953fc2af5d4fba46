package virtual

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/fid"
)

// Damaged is the prefix of the names whose values are a DamagedPage as JSON. DamagedQuery makes such a name.
const Damaged = "strake.damaged."

// DamagedQuery asks one target for the files that it knows to be damaged, in order of FID.
type DamagedQuery struct {
	// Kind is KindMDT or KindOST.
	Kind  string
	Index uint32
	// After is the last FID of the page before, zero for the first page.
	After fid.FID
}

// Name is the attribute that holds the page.
func (q DamagedQuery) Name() string {
	return fmt.Sprintf("%s%s.%d.%v", Damaged, q.Kind, q.Index, q.After)
}

// ParseDamaged is the reverse of Name. It returns false for any other name.
func ParseDamaged(name string) (q DamagedQuery, ok bool) {
	rest, ok := strings.CutPrefix(name, Damaged)
	parts := strings.Split(rest, ".")
	if !ok || len(parts) != 3 || (parts[0] != KindMDT && parts[0] != KindOST) {
		return q, false
	}
	index, err1 := strconv.ParseUint(parts[1], 10, 32)
	after, err2 := fid.Parse(parts[2])
	return DamagedQuery{Kind: parts[0], Index: uint32(index), After: after}, err1 == nil && err2 == nil
}

// DamagedPage is a part of a target's damaged files.
type DamagedPage struct {
	FIDs []string `json:"fids"`
	More bool     `json:"more,omitempty"`
	// Unlisted says that the target knows of damage that it cannot name a file for.
	Unlisted bool `json:"unlisted,omitempty"`
}
