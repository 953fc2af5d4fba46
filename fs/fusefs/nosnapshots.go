package fusefs

import (
	"encoding/json"
	"strings"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/snapshots"
)

// This file has the rules of Options.NoSnapshots. No listing has .snapshots, so the kernel can enter a snapshot only
// by a LOOKUP: of that name, or of "." in the inode that a file handle names.

// hides reports whether a LOOKUP must not find an inode. It goes by the FID, so that it covers file handles, and
// spares a real entry that is called .snapshots.
func (o *Options) hides(f fid.FID) bool {
	return o.NoSnapshots && f.IsAlias() && f.Slot() != o.Root.Slot()
}

// reserves reports whether no new entry may get a name. A real .snapshots would take the place of the directory's
// snapshots on all other mounts. There the kernel refuses to make one, because its LOOKUP finds the name.
func (o *Options) reserves(name string) bool {
	return o.NoSnapshots && name == fid.SnapshotsName
}

// reservesByXattr is reserves for the virtual attribute that makes a directory.
func (o *Options) reservesByXattr(name string, value []byte) bool {
	if !o.NoSnapshots || name != virtual.Mkdir {
		return false
	}
	var dir virtual.NewDir
	return json.Unmarshal(value, &dir) == nil && o.reserves(string(dir.Name))
}

// hidesXattr reports whether a virtual attribute would list the names in hidden snapshots.
func (o *Options) hidesXattr(name string) bool {
	return o.NoSnapshots && strings.HasPrefix(name, virtual.SnapshotDiff)
}

// hiddenDiff is the value of such an attribute.
func hiddenDiff() []byte {
	value, _ := json.Marshal(snapshots.DiffResult{Problem: "this mount has the option nosnapshots"}) // It cannot fail.
	return value
}
