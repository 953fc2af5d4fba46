package virtual

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strings"
)

// Trash is the prefix of the names that reach the trash. They are used on a directory, which paths are relative to. The value of each is a
// TrashResult as JSON.
//
// A list is one getxattr(2) of TrashListName, so that it works on a read-only mount. A change takes two calls with the name TrashChange and a random
// token, for the reasons given at Mirror: setxattr(2) hands over a TrashRequest as JSON, and getxattr(2) carries it out.
const (
	Trash       = "system.strake.trash."
	TrashChange = Trash + "change."
	trashList   = Trash + "list."
)

// TrashVerb is what a TrashRequest asks for.
type TrashVerb uint32

// The verbs. A restore and an emptying are fixed in time first, so that repeating them after a lost reply does nothing more.
const (
	// TrashList returns a page of the entries at or below Path, oldest first.
	TrashList TrashVerb = iota
	// TrashPlan returns the Selection of a restore, and changes nothing.
	TrashPlan
	// TrashRestore restores a Selection that TrashPlan has returned.
	TrashRestore
	// TrashEmpty purges the entries at or below Path.
	TrashEmpty
	// TrashNow returns the MDT's time in Selection.UntilNs.
	TrashNow
)

// TrashSelection narrows a request by the times of removal, in nanoseconds since the epoch. A field that is 0 does not narrow it.
type TrashSelection struct {
	// RemovedNs picks one of the entries that have the request's path, with what was in it. Without it a restore takes the newest.
	// For TrashPlan it may also be that of an entry below the path, and picks its removal.
	RemovedNs int64 `json:"removed_ns,omitempty"`
	// SinceNs and UntilNs are inclusive. Without SinceNs a restore takes one removal. With 1 it takes temporary files too.
	SinceNs int64 `json:"since_ns,omitempty"`
	UntilNs int64 `json:"until_ns,omitempty"`
	// Removal narrows a restore to the entries whose Remover has it. TrashPlan sets it.
	Removal uint64 `json:"removal,omitempty"`
}

// TrashRequest is one operation on the trash. Paths are bytes, since names need not be UTF-8.
type TrashRequest struct {
	Verb TrashVerb `json:"verb"`
	// Path is empty for everything. To is where a restore puts the entry, empty for where it was.
	Path []byte `json:"path,omitempty"`
	To   []byte `json:"to,omitempty"`
	TrashSelection
	// Cursor is that of the previous page of a list.
	Cursor []byte `json:"cursor,omitempty"`
	// Tops leaves the contents of removed directories out of a list.
	Tops bool `json:"tops,omitempty"`
}

// TrashEntry is one removed name. Path and RemovedNs identify it.
type TrashEntry struct {
	// Path has no leading slash, and follows renames of the directories above. It begins with the FID of a directory that is gone for good.
	Path      []byte `json:"path"`
	RemovedNs int64  `json:"removed_ns"`
	FID       string `json:"fid"`
	Mode      uint32 `json:"mode"`
	UID       uint32 `json:"uid"`
	GID       uint32 `json:"gid"`
	Size      uint64 `json:"size"`
	// Link says that it was not the last name of its file.
	Link bool    `json:"link,omitempty"`
	By   Remover `json:"by,omitzero"`
}

// TrashResult is the outcome of a TrashRequest.
type TrashResult struct {
	// Enabled is the parameter trash_enabled.
	Enabled bool `json:"enabled"`
	// Entries may be empty although Cursor says that a list goes on.
	Entries   []TrashEntry   `json:"entries,omitempty"`
	Cursor    []byte         `json:"cursor,omitempty"`
	Selection TrashSelection `json:"selection"`
	// Done counts the entries that were restored or purged. Earlier counts those of a tree that are of other removals, and Taken those
	// whose name is in use. Failed counts the others that stay, and Problem has the first reason. Without Failed, a Problem is the refusal of the request.
	Done    uint64 `json:"done,omitempty"`
	Earlier uint64 `json:"earlier,omitempty"`
	Taken   uint64 `json:"taken,omitempty"`
	Failed  uint64 `json:"failed,omitempty"`
	Problem string `json:"problem,omitempty"`
	// Temporary, of a plan, counts the temporary files that stay. Left has the paths of the newest few of these and of Earlier.
	Temporary uint64   `json:"temporary,omitempty"`
	Left      [][]byte `json:"left,omitempty"`
	// Incomplete, of a plan or a restore, says that some of what was removed with the tree has been purged.
	Incomplete bool `json:"incomplete,omitempty"`
}

// TrashListName is the name that holds a page of a list. A path that does not fit a name is cut to a directory above it, so the caller has to filter.
func TrashListName(q *TrashRequest) string {
	name, dir := fmt.Sprintf("%s%t.%x.", trashList, q.Tops, q.Cursor), q.Path
	if room := 255 - len(name); len(dir) > room {
		dir = dir[:max(bytes.LastIndexByte(dir[:room], '/'), 0)]
	}
	return name + string(dir)
}

// ParseTrashList is the reverse of TrashListName. It returns false for any other name.
func ParseTrashList(name string) (q TrashRequest, ok bool) {
	rest, ok := strings.CutPrefix(name, trashList)
	parts := strings.SplitN(rest, ".", 3)
	if !ok || len(parts) != 3 {
		return q, false
	}
	cursor, err := hex.DecodeString(parts[1])
	return TrashRequest{Tops: parts[0] == "true", Cursor: cursor, Path: []byte(parts[2])}, err == nil
}

// MigratePrefix begins the name that lfs gives a temporary file where it cannot use O_TMPFILE. Such a file does not go to the trash.
const MigratePrefix = ".lfs-migrate-"
