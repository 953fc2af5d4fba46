package fusefs

import (
	"github.com/strakefs/strake/fs/attr"
)

// Idmap says whether id-mapped mounts can be made of a mount (mount_setattr(2), Linux 6.12 and later).
//
// The price of allowing them is that the kernel leaves the caller's ids out of every request but those that create. The MDT then relies on the
// kernel's permission check, and all else that needs the ids takes them from the calling thread.
type Idmap uint8

const (
	// IdmapAuto allows them where every caller's thread can be seen, so that nothing is lost.
	IdmapAuto Idmap = iota
	// IdmapOn allows them in any pid namespace. Callers outside it count as user 65534 in the changelog and for the tools.
	IdmapOn
	// IdmapOff never allows them.
	IdmapOff
)

// allowsIdmap reports whether the kernel is offered id-mapped mounts. It logs why not, if they were asked for.
func (f *FS) allowsIdmap(o *MountOptions) bool {
	var why string
	switch {
	case o.Idmap == IdmapOff:
		return false
	case !o.ChecksAccepted:
		why = "the MDT squashes root or maps ids for this client, or is of an older version"
	case !f.callers.checked.Has(attr.ClaimChecked | attr.ClaimACL):
		why = "the mount has one of the options uid, gid, umask and noacl"
	default:
		return o.Idmap == IdmapOn || f.callers.proc.ShowsAll()
	}
	if o.Idmap == IdmapOn {
		f.log.Warn("id-mapped mounts are refused in spite of the option idmap", "why", why)
	}
	return false
}
