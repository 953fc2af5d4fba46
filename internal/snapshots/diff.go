package snapshots

import (
	"fmt"
	"strings"
)

// Change says how a path differs between two snapshots.
type Change byte

// The changes, as lfs prints them.
const (
	Added    Change = '+'
	Removed  Change = '-'
	Modified Change = 'M'
)

// DiffQuery asks for a page of what differs between two snapshots.
type DiffQuery struct {
	Old    string     `json:"old"`
	New    string     `json:"new"`
	Cursor DiffCursor `json:"cursor"`
}

// DiffCursor is where a page begins. The zero value is the start.
type DiffCursor struct {
	Epoch    uint32 `json:"e"`
	Seq      uint64 `json:"s"`
	OID      uint32 `json:"o"`
	Position uint64 `json:"p"`
}

// DiffPage is a part of a diff, in no order. A replaced path appears as removed and as added.
type DiffPage struct {
	Entries []DiffEntry `json:"entries"`
	// Unnamed has the inode numbers of modified files with more names than their inodes list.
	Unnamed []uint64 `json:"unnamed,omitempty"`
	// Denied counts the changes in directories that the caller may not list, or whose paths are too long.
	Denied int `json:"denied,omitempty"`
	// Epochs are those of the two snapshots, which differ if a name has passed to another snapshot.
	Epochs [2]uint32 `json:"epochs"`
	// Next is nil on the last page.
	Next *DiffCursor `json:"next,omitempty"`
}

// DiffEntry is one path, relative to the directory of the query.
type DiffEntry struct {
	Change Change `json:"c"`
	// Kind is the d_type.
	Kind uint8  `json:"k"`
	Path []byte `json:"p"`
}

// DiffResult is the value of a virtual attribute that asks for a page.
type DiffResult struct {
	DiffPage
	// Problem is the MDT's reason for a refusal, which an errno would lose.
	Problem string `json:"problem,omitempty"`
}

const cursorFormat = "%x.%x.%x.%x"

// String is the query as it ends the name of a virtual attribute: OLD/NEW/CURSOR.
func (q DiffQuery) String() string {
	at := q.Cursor
	return q.Old + "/" + q.New + "/" + fmt.Sprintf(cursorFormat, at.Epoch, at.Seq, at.OID, at.Position)
}

// ParseDiffQuery is the reverse of DiffQuery.String. It returns false for any other text.
func ParseDiffQuery(text string) (q DiffQuery, ok bool) {
	parts := strings.Split(text, "/")
	if len(parts) != 3 {
		return q, false
	}
	q.Old = parts[0]
	q.New = parts[1]
	at := &q.Cursor
	_, err := fmt.Sscanf(parts[2], cursorFormat, &at.Epoch, &at.Seq, &at.OID, &at.Position)
	return q, err == nil && q.String() == text
}
