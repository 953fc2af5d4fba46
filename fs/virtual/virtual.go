package virtual

// Names. A value is text unless said otherwise.
const (
	// FID is an inode's FID, in the form of fid.FID.String.
	FID = "strake.fid"
	// Layout is the layout as package layout encodes it: of a file its own, of a folder its default (ENODATA without
	// one). Setting it on a folder sets the default, on a file never written its layout; removing it removes a
	// folder's default. Lov is its name in the field.
	Layout = "strake.layout"
	Lov    = "lustre.lov"
	// LayoutAdd, set on a file, puts the components of an encoded template behind its last one. A template begins at 0, like every layout: its
	// first component continues where the file's last one ends. Nobody can read it.
	LayoutAdd = "strake.layout.add"
	// LayoutDelete, set on a file, deletes components with their data: their ids in decimal, with commas between them, the file's last ones.
	LayoutDelete = "strake.layout.del"
	// LayoutFlags, set on a file, changes the flags of a component: "2:+0x6,-0x1" sets and clears flags of the one with id 2.
	LayoutFlags = "strake.layout.flags"
	// LayoutSwap, set on a file, exchanges its data with that of another file, which the value names by its FID. With a data version behind a blank, as
	// Version has it, the error is EBUSY if the file has another one by now.
	LayoutSwap = "strake.layout.swap"
	// LayoutNext, set on a folder, is the layout of the next file that the calling thread makes there with O_TMPFILE. Nothing is stored. The error is
	// EOPNOTSUPP where the mount cannot keep it in mind for this thread.
	LayoutNext = "strake.layout.next"
	// Striping is how wide a file is striped, or a folder's default, as ordinary tools copy it along with other attributes: an encoded template
	// without OSTs. It is listed where it says more than one stripe of the default size and the owner may write. Setting it is done where it can be, on a folder and on a file that was never
	// written, and changes nothing anywhere else; nor does removing it.
	Striping = "user.strake.layout"
	// Paths holds an inode's paths from the file system's root, without a leading slash but for the root itself, each
	// ended by NUL.
	Paths = "strake.paths"
	// PathsOf, with a FID behind it, does the same for any inode of the file system.
	PathsOf = "strake.paths."
	// SnapshotDiff, read on a directory with a query behind it, is a page of what differs there between two snapshots, as JSON. Package
	// internal/snapshots has both formats. The error is ENODATA if the mount or the MDT has no snapshots in its version.
	SnapshotDiff = "strake.snapshot.diff."
	// About is an Info as JSON.
	About = "strake.info"
	// Pools are the names of the file system's pools, a line each; PoolOf, with a pool's name behind it, is the indices of its OSTs, a line each.
	Pools  = "strake.pools"
	PoolOf = "strake.pools."
	// Space is a list of TargetSpace as JSON, the MDTs first.
	Space = "strake.space"
)

// Kinds of a target.
const (
	KindMGS = "MGS"
	KindMDT = "MDT"
	KindOST = "OST"
)

// Active is the State of a target that the mount is connected to; every other text says why it is not.
const Active = "ACTIVE"

// Inactive is the State of a target that does not answer. A mount that connects on demand takes the MDT's word on whether an OST without
// a connection is Active or Inactive, and calls it Idle if it cannot get that.
const (
	Inactive = "INACTIVE"
	Idle     = "IDLE"
)

// Deactivated is the State of one that an administrator has switched off for this mount.
const Deactivated = "DEACTIVATED"

// Target is a target as the tools list it.
type Target struct {
	Name   string `json:"name"`
	Kind   string `json:"kind"`
	Index  uint32 `json:"index"`
	State  string `json:"state"`
	Server string `json:"server"`
	// Domain is a hash of an OST's failure domain, whose name might not fit into a page. It is 0 if that is not known.
	Domain uint32 `json:"domain,omitempty"`
}

// Info describes the mount and its file system.
type Info struct {
	FSName string `json:"fsname"`
	// Instance is the mount's number in the names of its process's parameters: llite.FSNAME-INSTANCE.
	Instance int      `json:"instance"`
	Version  string   `json:"version"`
	Client   string   `json:"client"`
	Targets  []Target `json:"targets"`
	// ReadOnly says that the mount was made with -o ro.
	ReadOnly bool `json:"read_only,omitempty"`
	// Default is the file system's default layout, encoded.
	Default []byte `json:"default_layout"`
}

// TargetSpace is one target's space in bytes and inodes; Error says why it did not answer.
type TargetSpace struct {
	Name       string `json:"name"`
	Kind       string `json:"kind"`
	Index      uint32 `json:"index"`
	Total      uint64 `json:"total"`
	Free       uint64 `json:"free"`
	Avail      uint64 `json:"avail"`
	Inodes     uint64 `json:"inodes"`
	FreeInodes uint64 `json:"free_inodes"`
	Error      string `json:"error,omitempty"`
}
