package posix

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/status"
)

// Creation is what a caller asks of a new inode.
type Creation struct {
	// Rdev counts only for a device, and Project only if the directory does not pass on its own.
	Mode, Rdev, Project uint32
	// Symlink is the length of a symbolic link's target.
	Symlink int
}

// NewAttr returns the first attributes of an inode in dir, but for FID and times. The mode is that before the umask or the
// directory's default ACL: see ApplyUmask. The error is Perm, for a device that the caller may not make.
func NewAttr(c *attr.Cred, dir *attr.Attr, what Creation) (attr.Attr, error) {
	a := attr.Attr{Mode: what.Mode, UID: c.UID, ProjID: what.Project, Nlink: 1, SizeValid: true}
	switch kind := a.Type(); kind {
	case attr.TypeDir:
		a.Mode &= attr.TypeMask | 0o1777
		a.Nlink = 2
		a.Size = attr.DirSize(0)
	case attr.TypeLink:
		a.Mode = attr.TypeLink | 0o777
		a.Size = uint64(what.Symlink)
	case attr.TypeChar, attr.TypeBlock:
		whiteout := kind == attr.TypeChar && what.Rdev == 0
		if !whiteout && !c.Checked() && !c.Can(attr.CapMknod) {
			return attr.Attr{}, status.Perm
		}
		a.Rdev = what.Rdev
	}
	a.Mode, a.GID = newOwner(c, dir, a.Mode)
	a.Flags = inheritedFlags(dir.Flags, a.Type())
	if dir.Flags&attr.FlagProjInh != 0 {
		a.ProjID = dir.ProjID
	}
	return a, nil
}

// ApplyUmask finishes the mode of a new inode in a directory without a default ACL.
func ApplyUmask(c *attr.Cred, a *attr.Attr) {
	if a.Type() != attr.TypeLink {
		a.Mode &^= c.Umask
	}
}

// newOwner gives mode and group of a new inode in a directory, before umask and ACLs: inode_init_owner and
// mode_strip_sgid of Linux.
func newOwner(c *attr.Cred, dir *attr.Attr, mode uint32) (uint32, uint32) {
	if dir.Mode&attr.SetGID == 0 {
		return mode, c.GID
	}
	if mode&attr.TypeMask == attr.TypeDir {
		return mode | attr.SetGID, dir.GID
	}
	if mode&(attr.SetGID|0o010) == attr.SetGID|0o010 && !KeepsSgid(c, dir.GID) {
		mode &^= attr.SetGID
	}
	return mode, dir.GID
}

// inheritedFlags are the chattr flags that a new inode takes from its directory: ext4's EXT4_FL_INHERITED, by type.
func inheritedFlags(dir attr.Flags, kind uint32) attr.Flags {
	switch kind {
	case attr.TypeDir:
		return dir & (attr.FlagSync | attr.FlagNoDump | attr.FlagNoAtime | attr.FlagDirSync | attr.FlagProjInh)
	case attr.TypeFile:
		return dir & (attr.FlagSync | attr.FlagNoDump | attr.FlagNoAtime)
	}
	return dir & (attr.FlagNoDump | attr.FlagNoAtime)
}
