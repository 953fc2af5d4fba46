package fusefs

import (
	"errors"
	"math"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/internal/procfs"
	"github.com/strakefs/strake/fs/internal/remover"
	"github.com/strakefs/strake/fs/mdc"
	"golang.org/x/sys/unix"
)

// This file finds out who has sent a request. The request has the caller's thread and, unless the mount allows id-mapped mounts, its ids. Groups,
// capabilities and the user namespace come from the thread. A thread outside this process's pid namespace has number 0 and cannot be looked at: it
// counts as privileged if it is user 0, and its groups are unknown. A kernel thread, as of nfsd, acts for somebody whom only the request's ids could name:
// without them it counts as nobody.

const (
	// noID is the uid and gid in a request that has none.
	noID = math.MaxUint32
	// nobody stands for a caller whose ids are neither in the request nor to be found.
	nobody = 65534
)

// callers identifies the callers of one mount.
type callers struct {
	proc     *procfs.FS
	groups   groupCache
	pidfds   pidfds
	removers *remover.Tracker
	// checked is what the kernel's check is worth on this mount; stripsSgid says that the kernel itself takes set-gid from the mode of a new file.
	checked    attr.Claims
	stripsSgid bool
	// noPidfd says that the kernel does not tell a thread's ids through a pidfd, as before Linux 6.13.
	noPidfd atomic.Bool
}

func (c *callers) init(o *Options) {
	c.proc = procfs.Mount()
	c.checked = checkedClaims(o)
	c.stripsSgid = kernelStripsSgid()
	c.removers = remover.New(c.proc)
}

func (c *callers) close() {
	c.pidfds.close()
	c.proc.Close()
}

// caller tells who sent a request, and claims the kernel's check for it. A handler takes that claim back where the kernel has made none.
func (f *FS) caller(h *fuse.InHeader, umask uint32, who *mdc.Caller) {
	*who = mdc.Caller{Cred: attr.Cred{UID: h.Uid, GID: h.Gid, Umask: umask & 0o777, Claims: f.callers.claims(h.Opcode)}, PID: h.Pid}
	if mostlyCached(h.Opcode) && (h.Uid != noID || !f.opts.Jobs.on()) {
		who.Identify = &f.callers
	} else {
		who.Cred = f.callers.Identify(h.Pid, who.Cred)
	}
	who.Job = f.opts.Jobs.of(f.callers.proc, h.Pid, who.UID, who.GID)
}

// mostlyCached reports whether the client serves most requests of a kind without the MDT, and never looks at their caller itself.
func mostlyCached(opcode uint32) bool {
	return opcode == kernelLookup || opcode == kernelGetattr || opcode == kernelGetxattr || opcode == kernelWrite
}

// writer is the caller of a WRITE of which the kernel says that it lacks CAP_FSETID. Most files have no set-id bits, and it is not identified then.
func (f *FS) writer(h *fuse.InHeader) *mdc.Caller {
	who := new(mdc.Caller)
	f.caller(h, 0, who)
	if who.Identify == nil {
		who.SetCaps(attr.CapFsetid, false)
	} else {
		who.Identify = (*writers)(&f.callers)
	}
	return who
}

// writers identifies callers that lack CAP_FSETID.
type writers callers

// Identify implements mdc.Identifier.
func (w *writers) Identify(thread uint32, cred attr.Cred) attr.Cred {
	cred = (*callers)(w).Identify(thread, cred)
	cred.SetCaps(attr.CapFsetid, false)
	return cred
}

// Identify implements mdc.Identifier.
func (c *callers) Identify(thread uint32, cred attr.Cred) attr.Cred {
	withoutIDs := cred.UID == noID
	if withoutIDs {
		cred.UID, cred.GID = c.idsOf(thread)
	}
	caps, seen := capsOf(thread)
	if !seen {
		cred.Claims |= attr.ClaimGroupsUnknown
		return cred
	}
	e := c.groups.of(c.proc, groupKey{thread, cred.UID, cred.GID, caps, withoutIDs})
	if e.kernel {
		cred.UID = nobody
		cred.GID = nobody
	}
	cred.Groups = e.groups
	cred.Claims = cred.Claims | attr.ClaimCaps
	if e.privileged {
		cred.Caps = caps
	}
	if !e.known {
		cred.Claims |= attr.ClaimGroupsUnknown
	}
	return cred
}

// exempt reports whether the caller of a WRITE is exempt from quota. The request says whether it holds CAP_FSETID. That exposes a thread whose
// capabilities are not those of the write, and is all there is to know of one that cannot be seen.
func (c *callers) exempt(in *fuse.WriteIn) bool {
	fsetid := in.WriteFlags&writeKillSuidgid == 0
	caps, seen := capsOf(in.Pid)
	switch {
	case !seen:
		return fsetid && (in.Uid == 0 || in.Uid == noID)
	case caps&attr.CapsQuota == 0, fsetid != (caps&attr.CapFsetid != 0):
		return false
	}
	// The kernel counts CAP_FSETID only in the initial user namespace.
	withoutIDs := in.Uid == noID
	return (fsetid && !withoutIDs) || c.groups.of(c.proc, groupKey{in.Pid, noID, noID, caps, withoutIDs}).privileged
}

// own returns the header of a request with the thread's own ids. On a mount that allows id-mapped mounts a create has mapped ones, and other requests none.
func (c *callers) own(h *fuse.InHeader) *fuse.InHeader {
	own := *h
	own.Uid, own.Gid = c.idsOf(h.Pid)
	return &own
}

// capsOf returns the effective capabilities of a thread in its own user namespace, and whether the thread can be seen.
func capsOf(thread uint32) (caps attr.Caps, seen bool) {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3, Pid: int32(thread)}
	var sets [2]unix.CapUserData
	if thread == 0 || unix.Capget(&header, &sets[0]) != nil {
		return 0, false
	}
	return attr.Caps(sets[0].Effective) & attr.CapsAll, true
}

// idsOf returns the file system ids that a thread has now. They are never cached: a file server changes them between any two calls.
func (c *callers) idsOf(thread uint32) (uid, gid uint32) {
	if thread == 0 {
		return nobody, nobody
	}
	if !c.noPidfd.Load() {
		uid, gid, err := c.pidfds.ids(thread)
		if err == nil {
			return uid, gid
		}
		c.noPidfd.Store(errors.Is(err, unix.ENOTTY))
	}
	status, _ := c.proc.Read(thread, "status")
	if uid, gid, ok := procfs.StatusIDs(status); ok {
		return uid, gid
	}
	return nobody, nobody
}
