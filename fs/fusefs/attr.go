package fusefs

import (
	"context"
	"errors"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
)

// GetAttr answers stat(2).
func (f *FS) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	var a attr.Attr
	byHandle := in.Flags()&fuse.FUSE_GETATTR_FH != 0
	if !byHandle && f.c.Permissions(f.node(in.NodeId), &a, func() bool { return f.callers.proc.OnlyChecks(in.Pid) }) {
		f.putAttr(&a, &out.Attr) // Without a timeout: whoever wants times or links asks again.
		f.cache.Inodes.RecordAttr(&in.InHeader, &a)
		return fuse.OK
	}
	if byHandle && f.isLost(in.Fh()) { // A read(2) asks first, and would otherwise end with ESTALE, or as if at the end of the file.
		return fuse.EIO
	}
	if code := f.getattr(cancel, &in.InHeader, byHandle, &a); code != fuse.OK {
		return code
	}
	f.putAttr(&a, &out.Attr)
	f.cache.Inodes.RecordAttr(&in.InHeader, &a)
	out.SetTimeout(f.attrTimeout(in.NodeId, &a))
	return fuse.OK
}

// isLost reports whether a file's handle has not survived a crash.
func (f *FS) isLost(fh uint64) bool {
	_, open := f.files.Load(fh)
	return !open && f.numbers.unknown(fh) == fuse.EIO
}

func (f *FS) getattr(cancel <-chan struct{}, h *fuse.InHeader, byHandle bool, a *attr.Attr) fuse.Status {
	ctx := f.begin(cancel, h.Pid, opGetattr)
	defer f.requests.free(ctx)
	var who mdc.Caller
	f.caller(h, 0, &who)
	err := f.cache.Attrs.Getattr(ctx, h, a, byHandle, func() error { return f.c.Getattr(ctx, &who, f.node(h.NodeId), a) })
	if k := status.Of(err); !byHandle && (k == status.NotExist || k == status.Stale) {
		if link, _, ok := f.ahead.linkOf(h.Pid, f.node(h.NodeId)); ok {
			*a = link
			return fuse.OK
		}
		err = status.Stale
		f.ahead.ask(h.Pid)
	}
	return f.code("getattr", h.NodeId, err)
}

// Bits of statx(2)'s mask and attributes.
const (
	statxBasic = 0x7ff
	statxBtime = 0x800
	// statxKnown are immutable, append and nodump, whose bits are those of package attr.
	statxKnown   = 0x10 | 0x20 | 0x40
	deviceMajor  = 0xfff00
	minorLowMask = 0xff
)

// Statx answers statx(2) where more than stat(2) is wanted: the birth time.
func (f *FS) Statx(cancel <-chan struct{}, in *fuse.StatxIn, out *fuse.StatxOut) fuse.Status {
	var a attr.Attr
	if code := f.getattr(cancel, &in.InHeader, in.GetattrFlags&fuse.FUSE_GETATTR_FH != 0, &a); code != fuse.OK {
		return code
	}
	var s fuse.Attr
	f.putAttr(&a, &s)
	f.cache.Inodes.RecordAttr(&in.InHeader, &a)
	out.SetTimeout(f.attrTimeout(in.NodeId, &a))
	out.Statx = fuse.Statx{
		Mask: statxBasic | statxBtime, Blksize: s.Blksize, Nlink: s.Nlink, Uid: s.Uid, Gid: s.Gid, Mode: uint16(s.Mode),
		Ino: s.Ino, Size: s.Size, Blocks: s.Blocks,
		Attributes: uint64(a.Flags) & statxKnown, AttributesMask: statxKnown,
		Atime: sxTime(a.Atime), Mtime: sxTime(a.Mtime), Ctime: sxTime(a.Ctime), Btime: sxTime(a.Btime),
		RdevMajor: a.Rdev & deviceMajor >> 8, RdevMinor: a.Rdev&minorLowMask | a.Rdev>>12&^minorLowMask,
	}
	return fuse.OK
}

func sxTime(t attr.Time) fuse.SxTime { return fuse.SxTime{Sec: uint64(t.Sec), Nsec: t.Nsec} }

// setattrBits pairs the kernel's bits with ours.
var setattrBits = [...]struct {
	kernel uint32
	valid  attr.Valid
}{
	{fuse.FATTR_MODE, attr.ValidMode},
	{fuse.FATTR_UID, attr.ValidUID},
	{fuse.FATTR_GID, attr.ValidGID},
	{fuse.FATTR_SIZE, attr.ValidSize},
	{fuse.FATTR_ATIME, attr.ValidAtime},
	{fuse.FATTR_MTIME, attr.ValidMtime},
	{fuse.FATTR_ATIME_NOW, attr.ValidAtimeNow},
	{fuse.FATTR_MTIME_NOW, attr.ValidMtimeNow},
	{fattrKillSuidgid, attr.ValidKillSuid},
}

// fattrKillSuidgid: this truncate clears set-uid, set-gid and capabilities.
const fattrKillSuidgid = 1 << 11

// SetAttr answers chmod(2), chown(2), truncate(2) and utimensat(2).
func (f *FS) SetAttr(cancel <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	ctx := f.begin(cancel, in.Pid, pick(in.Valid&fuse.FATTR_SIZE != 0, opTruncate, opSetattr))
	defer f.requests.free(ctx)
	var who mdc.Caller
	f.caller(&in.InHeader, 0, &who)
	var valid attr.Valid
	for _, b := range setattrBits {
		if in.Valid&b.kernel != 0 {
			valid |= b.valid
		}
	}
	setattrCaller(&who, valid)
	f.nameOwner(&who, &in.InHeader)
	// The kernel sets the plain bit with the now bit.
	if valid.Has(attr.ValidAtimeNow) {
		valid &^= attr.ValidAtime
	}
	if valid.Has(attr.ValidMtimeNow) {
		valid &^= attr.ValidMtime
	}
	set := client.Setting{Valid: valid, Attr: attr.Attr{
		Mode: in.Mode & attr.PermMask, UID: in.Uid, GID: in.Gid, Size: in.Size,
		Atime: attr.Time{Sec: int64(in.Atime), Nsec: in.Atimensec},
		Mtime: attr.Time{Sec: int64(in.Mtime), Nsec: in.Mtimensec},
	}}
	if fh, ok := in.GetFh(); ok && valid.Has(attr.ValidSize) {
		var code fuse.Status
		if set.Handle, code = f.handle(ctx, &in.InHeader, fh); code != fuse.OK && code != fuse.EBADF {
			return code
		}
	} else if file, open := f.files.Load(fh); ok && open {
		set.Handle = file.Ordinary()
	}
	var a attr.Attr
	sizeUnknown := false
	cacheable, err := f.cache.Attrs.Setattr(ctx, in, &a, func() error {
		if valid == 0 {
			return f.chownNobody(ctx, &who, f.node(in.NodeId), &a)
		}
		err := f.c.Setattr(ctx, &who, f.node(in.NodeId), &set, &a)
		sizeUnknown = errors.Is(err, client.ErrSizeUnknown)
		return pick(sizeUnknown, nil, err)
	})
	if err != nil {
		return f.code("setattr", in.NodeId, err)
	}
	f.putAttr(&a, &out.Attr)
	f.cache.Inodes.Set(in.NodeId, &a)
	if cacheable && !sizeUnknown {
		out.SetTimeout(f.attrTimeout(in.NodeId, &a))
	}
	return fuse.OK
}

// chownNobody is a change that sets nothing: chown(2) with -1 for both ids, or the kernel's own clearing of privileges
// before a write by somebody who need not be the owner. Both clear set-uid, and set-gid where the group can execute. For
// root the two cannot be told apart where the file has capabilities: then a write clears what a chown does.
func (f *FS) chownNobody(ctx context.Context, who *mdc.Caller, node fid.FID, a *attr.Attr) error {
	err := f.c.Getattr(ctx, who, node, a)
	if err == nil && !a.IsDir() && a.Mode&(attr.SetUID|attr.SetGID) != 0 {
		clears := a.Mode&(attr.SetUID|0o010) != 0 || !who.MayBeInGroup(a.GID) && !who.Can(attr.CapFsetid)
		if clears && who.UID != a.UID && !who.Can(attr.CapFowner) && f.callers.proc.AwaitCall(ctx, who.PID).Chowns() {
			return status.Perm // Write permission is enough for the write, but not for the chown.
		}
		set := client.Setting{Valid: attr.ValidKillSuid}
		if who.Can(attr.CapFsetid) && who.Can(attr.CapChown) {
			set = client.Setting{Valid: attr.ValidUID | attr.ValidGID, Attr: attr.Attr{UID: a.UID, GID: a.GID}}
		} else {
			who.SetCaps(attr.CapFsetid, false)
		}
		if err = f.c.Setattr(ctx, who, node, &set, a); status.Of(err) == status.Access {
			err = status.Perm // no writer asks: chown by who is not the owner
		}
	}
	return err
}

// GetXAttr reads an extended attribute; an empty dest asks for its length.
func (f *FS) GetXAttr(cancel <-chan struct{}, h *fuse.InHeader, name string, dest []byte) (uint32, fuse.Status) {
	if code := f.xattrName(name); code != fuse.OK {
		return 0, code
	}
	if f.opts.hidesXattr(name) {
		return f.fit(hiddenDiff(), dest, fuse.OK)
	}
	ctx := f.begin(cancel, h.Pid, opGetxattr)
	defer f.requests.free(ctx)
	var who mdc.Caller
	f.caller(h, 0, &who)
	xattrCaller(&who, name, false)
	b, keep, err := f.c.TellXattr(ctx, &who, f.node(h.NodeId), name, dest[:0])
	if !keep && (name == attr.XattrACLAccess || name == attr.XattrACLDefault) {
		// The kernel would cache it: not if its ACLs are dropped while it waits for the answer.
		f.cache.Attrs.Invalidate(h.NodeId)
	}
	if name == attr.XattrACLAccess && status.Of(err) == status.Stale { // It may be the permission check of an open.
		f.ahead.ask(h.Pid)
	}
	return f.fit(b, dest, f.xattrCode("getxattr", h.NodeId, err))
}

// ListXAttr lists the names; an empty dest asks for the length.
func (f *FS) ListXAttr(cancel <-chan struct{}, h *fuse.InHeader, dest []byte) (uint32, fuse.Status) {
	ctx := f.begin(cancel, h.Pid, opListxattr)
	defer f.requests.free(ctx)
	var who mdc.Caller
	f.caller(h, 0, &who)
	b, err := f.c.Listxattr(ctx, &who, f.node(h.NodeId), dest[:0])
	if err == nil && f.opts.UserXattr {
		b, err = f.c.ListStriping(ctx, &who, f.node(h.NodeId), b)
	}
	return f.fit(b, dest, f.xattrCode("listxattr", h.NodeId, err))
}

// fit answers with a value that was appended to dest[:0], ERANGE if it does not fit.
func (f *FS) fit(b, dest []byte, code fuse.Status) (uint32, fuse.Status) {
	switch {
	case code != fuse.OK:
		return 0, code
	case len(b) > len(dest):
		return uint32(len(b)), fuse.ERANGE
	}
	copy(dest, b)
	return uint32(len(b)), fuse.OK
}

func (f *FS) xattrCode(op string, n uint64, err error) fuse.Status {
	if status.Of(err) == status.NoData {
		return fuse.ENOATTR
	}
	return f.code(op, n, err)
}

// xattrName refuses names that the mount's options leave out.
func (f *FS) xattrName(name string) fuse.Status {
	acl := name == attr.XattrACLAccess || name == attr.XattrACLDefault
	user := len(name) >= len(attr.XattrUser) && name[:len(attr.XattrUser)] == attr.XattrUser
	if acl && !f.opts.ACL || user && !f.opts.UserXattr || f.opts.NoSELinux && name == "security.selinux" {
		return fuse.Status(syscall.EOPNOTSUPP)
	}
	return fuse.OK
}

// SetXAttr sets an extended attribute.
func (f *FS) SetXAttr(cancel <-chan struct{}, in *fuse.SetXAttrIn, name string, data []byte) fuse.Status {
	if code := f.xattrName(name); code != fuse.OK {
		return code
	}
	if f.opts.reservesByXattr(name, data) {
		return fuse.EPERM
	}
	if name == virtual.LayoutNext || name == virtual.LayoutBeside {
		return f.next.set(f.callers.own(&in.InHeader), data, name == virtual.LayoutBeside)
	}
	ctx := f.begin(cancel, in.Pid, opSetxattr)
	defer f.requests.free(ctx)
	var who mdc.Caller
	f.caller(&in.InHeader, 0, &who)
	xattrCaller(&who, name, true)
	f.nameOwner(&who, &in.InHeader)
	aclCaller(&who, name, in.SetXAttrFlags)
	return f.xattrCode("setxattr", in.NodeId, f.c.Setxattr(ctx, &who, f.node(in.NodeId), mdc.Xattr{Name: name, Value: data, Flags: in.Flags}))
}

// RemoveXAttr removes an extended attribute.
func (f *FS) RemoveXAttr(cancel <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	if code := f.xattrName(name); code != fuse.OK {
		return code
	}
	ctx := f.begin(cancel, h.Pid, opRemovexattr)
	defer f.requests.free(ctx)
	var who mdc.Caller
	f.caller(h, 0, &who)
	xattrCaller(&who, name, true)
	f.nameOwner(&who, h)
	if name == attr.XattrCapability {
		// The kernel has asked for CAP_SETFCAP already, or removes it by itself because its caller writes: with the
		// caller's ids, who need not be allowed to.
		who = mdc.Caller{PID: h.Pid}
	}
	return f.xattrCode("removexattr", h.NodeId, f.c.Removexattr(ctx, &who, f.node(h.NodeId), name))
}
