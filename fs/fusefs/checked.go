package fusefs

import (
	"fmt"
	"strings"
	"syscall"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/virtual"
	"golang.org/x/sys/unix"
)

// This file says what the kernel has checked of each request, and what it has decided about set-id bits.
//
// Invariant: a request goes to the MDT with attr.ClaimChecked only if the kernel's check covers all that the MDT would check of it.

// Flags by which the kernel has set-id bits cleared: in the open flags of OPEN and CREATE, and in the flags of SETXATTR.
const (
	openKillSuidgid     = 1 << 0
	setxattrACLKillSgid = 1 << 0
)

// kernelTmpfile is the opcode of a create without a name.
const kernelTmpfile = 51

// checkedClaims is what the kernel's check is worth on a mount: nothing where the kernel is shown other owners or modes than files have.
func checkedClaims(o *Options) attr.Claims {
	switch {
	case o.UID != nil, o.GID != nil, o.Umask != nil:
		return 0
	case o.ACL:
		return attr.ClaimChecked | attr.ClaimACL
	}
	return attr.ClaimChecked
}

// kernelStripsSgid reports whether the kernel takes set-gid from the mode of a new file whose creator may not have it, as Linux 6.0 and later do.
func kernelStripsSgid() bool {
	var name unix.Utsname
	var major int
	if unix.Uname(&name) == nil {
		_, _ = fmt.Sscanf(unix.ByteSliceToString(name.Release[:]), "%d.", &major) // 0 is the safe answer.
	}
	return major >= 6
}

// claims are those that hold for every request with an opcode.
func (c *callers) claims(opcode uint32) attr.Claims {
	createsFile := opcode == kernelCreate || opcode == kernelMknod || opcode == kernelTmpfile
	if c.checked != 0 && c.stripsSgid && createsFile {
		return c.checked | attr.ClaimSetGID
	}
	return c.checked
}

// killsOnTruncate takes from an open with O_TRUNC whether the caller holds CAP_FSETID. flags are those of open(2), openFlags the kernel's own.
func killsOnTruncate(who *mdc.Caller, flags, openFlags uint32) {
	if flags&(syscall.O_TRUNC|syscall.O_EXCL) == syscall.O_TRUNC { // The kernel does not tell for an exclusive create.
		who.SetCaps(attr.CapFsetid, openFlags&openKillSuidgid == 0)
	}
}

// setattrCaller fits the caller of a SETATTR to what it changes.
func setattrCaller(who *mdc.Caller, valid attr.Valid) {
	switch {
	case valid == 0: // The kernel checks nothing of a change that only clears set-id bits: see chownNobody.
		who.Uncheck()
	case valid.Has(attr.ValidSize):
		who.SetCaps(attr.CapFsetid, !valid.Has(attr.ValidKillSuid))
	case valid.Has(attr.ValidMode) && who.Checked(): // The kernel has taken set-gid from the mode if the caller may not set it.
		who.Claims |= attr.ClaimSetGID
	}
}

// aclCaller takes from a SETXATTR of the access ACL whether set-gid stays. Without POSIX ACLs on the mount no such request gets here.
func aclCaller(who *mdc.Caller, name string, flags uint32) {
	switch {
	case name != attr.XattrACLAccess || !who.Checked():
	case flags&setxattrACLKillSgid == 0:
		who.Claims |= attr.ClaimSetGID
	default:
		who.SetCaps(attr.CapFsetid, false)
	}
}

// xattrCaller fits the caller of a request about an extended attribute. For a virtual one the kernel has checked read or write permission of the
// inode, which is enough to change its own layout and to list its entries, and no more.
func xattrCaller(who *mdc.Caller, name string, sets bool) {
	if !client.Virtual(name) {
		return
	}
	if who.Identify != nil {
		who.Cred = who.Identify.Identify(who.PID, who.Cred)
		who.Identify = nil
	}
	if !who.Claims.Has(attr.ClaimACL) {
		who.Uncheck()
	}
	switch name {
	case virtual.Layout, virtual.Lov, virtual.Striping, virtual.LayoutAdd, virtual.LayoutDelete, virtual.LayoutFlags:
	default:
		if sets || !strings.HasPrefix(name, virtual.Entries) {
			who.Uncheck()
		}
	}
}

// flagsCaller fits the caller of an ioctl. The kernel checks the owner and CAP_LINUX_IMMUTABLE for the two commands that it knows to set flags, and
// passes every other one on as it is.
func flagsCaller(who *mdc.Caller, cmd uint32) {
	switch {
	case cmd != setFlags && cmd != setFsxattr:
		who.Uncheck()
	case who.Checked() && !who.Claims.Has(attr.ClaimCaps):
		who.SetCaps(attr.CapLinuxImmutable, true)
	}
}
