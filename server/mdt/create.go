package mdt

import (
	"errors"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/osp"
)

// create makes an inode of any type under a name, or under none (O_TMPFILE), and opens it if asked. With open and without
// O_EXCL a name that is there is opened instead.
func (o *op) create() error {
	m := &o.req.create
	if err := o.decode(m); err != nil {
		return err
	}
	if err := o.as(m.Caller); err != nil {
		return err
	}
	parent, err := o.fid(m.ParentSeq, m.ParentOid)
	if err != nil {
		return err
	}
	f, err := anyFID(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	if m.Caller.Project, err = o.named(nodemap.Project, m.Caller.Project); err != nil {
		return err
	}
	if err := checkCreate(m); err != nil {
		return err
	}
	if err := o.cancels(m.Cancels); err != nil {
		return err
	}
	if err := o.throttle(false); err != nil {
		return err
	}
	if o.again.on && m.Open && !o.again.entry.Created { // It opened what was there.
		if f, err = o.fid(o.again.entry.Attr.GetSeq(), o.again.entry.Attr.GetOid()); err != nil {
			return err
		}
		return o.openFID(f, m.Flags|record.OCreat, m.Caller, nil, 0)
	}
	existing, err := o.tryCreate(m, parent, f)
	if err != nil || existing.IsZero() {
		return err
	}
	return o.openExisting(existing, m)
}

// checkCreate refuses what no create can ask for.
func checkCreate(m *wirepb.CreateRequest) error {
	kind := m.Mode & attr.TypeMask
	switch {
	case m.Mode > 0o177777:
		return status.Invalid
	case m.Tmpfile && kind != attr.TypeFile:
		return status.Invalid
	case m.Open && kind != attr.TypeFile:
		return status.Invalid
	}
	switch kind {
	case attr.TypeLink:
		if len(m.Symlink) == 0 {
			return status.NotExist
		}
		if len(m.Symlink) > attr.SymlinkMax {
			return status.NameTooLong
		}
		for _, c := range m.Symlink {
			if c == 0 {
				return status.Invalid
			}
		}
	case attr.TypeFile, attr.TypeDir, attr.TypeFifo, attr.TypeSocket, attr.TypeChar, attr.TypeBlock:
	default:
		return status.Invalid
	}
	if m.Tmpfile {
		return nil
	}
	return wire.Name(m.Name)
}

// tryCreate makes the inode. If the name is there and may be opened instead, it returns its FID and has done nothing.
func (o *op) tryCreate(m *wirepb.CreateRequest, parent, f fid.FID) (existing fid.FID, err error) {
	if err := o.get(parent, &o.folder); err != nil {
		return fid.FID{}, err
	}
	if err := record.MaySearch(&o.cred, &o.folder); err != nil {
		return fid.FID{}, err
	}
	claimed, err := o.claim(f)
	if err != nil {
		return fid.FID{}, err
	}
	var objects *osp.Allocation
	if m.Mode&attr.TypeMask == attr.TypeFile && !o.again.on {
		if objects, err = o.allocate(m.Layout, &o.folder, f); err != nil {
			claimed.unclaim(f)
			return fid.FID{}, err
		}
	}
	existing, err = o.createLocked(m, parent, f, objects)
	o.locks.release()
	if err != nil || !existing.IsZero() {
		objects.Cancel()
		claimed.unclaim(f)
		return existing, err
	}
	objects.Release()
	return fid.FID{}, nil
}

// allocate reserves objects by the file's own template, or its folder's default, or the file system's.
func (o *op) allocate(template []byte, folder *record.Inode, f fid.FID) (*osp.Allocation, error) {
	if err := o.wishFor(template, folder); err != nil {
		return nil, err
	}
	return o.reserveFirst(f, len(template) > 0)
}

// wishFor decodes the template that a new file in folder follows into o.wish.
func (o *op) wishFor(template []byte, folder *record.Inode) error {
	own := len(template) > 0
	if !own {
		template = o.defaultLayout(folder)
	}
	if err := o.wish.Decode(template); err != nil {
		return err
	}
	if own {
		if err := o.checkWish(); err != nil {
			return err
		}
	}
	o.complete()
	return nil
}

// complete makes o.wish, a template, what a new file's layout begins with.
func (o *op) complete() {
	o.fitData()
	o.wish.Inherit()
	o.wish.Number()
}

// defaultLayout is what new inodes in a folder follow: its own default, or the root folder's, or the built-in one.
func (o *op) defaultLayout(folder *record.Inode) []byte {
	if b := folder.DefaultLayout; len(b) > 0 {
		return b
	}
	if b := o.h.rootDef.Load(); b != nil {
		return *b
	}
	return o.h.o.Layout
}

// checkWish refuses a template that somebody asks for, in o.wish. A pool that is not there is an error to who names it; one that goes later is
// none to the files that follow a folder's default, nor to a replay.
func (o *op) checkWish() error {
	if err := checkTemplate(&o.wish); err != nil || o.again.on {
		return err
	}
	if o.wish.OnMDT() > 0 && !o.x.Features().Has(wire.FeatureData) {
		return errOldClient
	}
	return o.h.o.Objects.CheckPools(&o.wish)
}

// checkTemplate refuses a peer's template that holds objects or asks for what is not there yet.
func checkTemplate(l *layout.Layout) error {
	for i := range l.Components {
		c := &l.Components[i]
		if len(c.Stripes) > 0 {
			return status.Errorf(status.Invalid, "mdt: a layout template with objects")
		}
		if bad := c.Flags &^ (layout.FlagsOfUsers | layout.FlagExtension); bad != 0 {
			return status.Errorf(status.NotSupport, "mdt: a layout template with component flags %#x", uint32(bad))
		}
	}
	return nil
}

// createLocked does the create under its locks.
func (o *op) createLocked(m *wirepb.CreateRequest, parent, f fid.FID, objects *osp.Allocation) (existing fid.FID, err error) {
	o.locks.reset()
	if m.Tmpfile {
		o.locks.folder(parent, ldlm.CR)
	} else {
		o.locks.folder(parent, ldlm.CW)
		o.locks.name(parent, o.h.key.Hash(m.Name))
	}
	if err := o.lockAll(); err != nil {
		return fid.FID{}, err
	}
	o.locks.mark(parent)
	if err := o.get(parent, &o.folder); err != nil {
		return fid.FID{}, err
	}
	if err := record.MaySearch(&o.cred, &o.folder); err != nil {
		return fid.FID{}, err
	}
	entry := record.Dirent{Kind: uint8(attr.DirentType(m.Mode)), Child: f, Name: m.Name}
	if !m.Tmpfile {
		found, free, err := o.find(parent, m.Name)
		if err == nil {
			if m.Open && m.Flags&record.OExcl == 0 && !o.again.on {
				return found.Child, nil
			}
			return fid.FID{}, status.Exist
		}
		if !errors.Is(err, status.NotExist) {
			return fid.FID{}, err
		}
		o.free = free
	}
	if err := record.MayCreate(&o.cred, &o.folder); err != nil {
		return fid.FID{}, err
	}
	o.depends(o.folder.Own)
	if !m.Tmpfile {
		o.absent(parent, &o.free)
	}
	if err := o.agree(); err != nil {
		return fid.FID{}, err
	}
	o.beginTx()
	if err := o.newInode(m, f, objects); err != nil {
		return fid.FID{}, err
	}
	return fid.FID{}, o.publishCreate(m, &entry)
}

// newInode makes o.child in o.folder with all its first attributes.
func (o *op) newInode(m *wirepb.CreateRequest, f fid.FID, objects *osp.Allocation) error {
	folder, n := &o.folder, &o.child
	kind := m.Mode & attr.TypeMask
	mode := m.Mode
	switch kind {
	case attr.TypeDir:
		mode &= attr.TypeMask | 0o1777
	case attr.TypeLink:
		mode = attr.TypeLink | 0o777
	case attr.TypeChar, attr.TypeBlock:
		if !o.cred.Checked() && !o.cred.Can(attr.CapMknod) && (kind != attr.TypeChar || m.Rdev != 0) {
			return status.Perm
		}
	}
	*n = record.Inode{}
	n.FID, n.Nlink, n.SizeValid = f, 1, true
	n.UID = o.cred.UID
	n.Mode, n.GID = record.NewOwner(&o.cred, folder, mode)
	n.ProjID = m.Caller.Project
	if folder.Flags&attr.FlagProjInh != 0 {
		n.ProjID = folder.ProjID
	}
	if err := o.admit(n); err != nil {
		return err
	}
	n.Flags = inheritedFlags(folder.Flags, kind)
	n.Atime, n.Mtime, n.Ctime, n.Btime = o.now, o.now, o.now, o.now
	if kind == attr.TypeChar || kind == attr.TypeBlock {
		n.Rdev = m.Rdev
	}
	if !m.Tmpfile {
		n.AddParent(o.e, record.Link{Dir: folder.FID, Name: m.Name})
	}
	switch kind {
	case attr.TypeLink:
		n.Symlink = m.Symlink
		n.Size = uint64(len(m.Symlink))
		return nil
	case attr.TypeDir:
		n.Nlink = 2
		n.Size = record.DirSize(0)
		if err := o.newFolderDefault(m, folder, n); err != nil {
			return err
		}
	case attr.TypeFile:
		if o.again.on {
			if err := o.replayObjects(); err != nil {
				return err
			}
			break
		}
		objects.Fill(&o.tmpl, o.tx, o.e)
		n.Layout = o.encodeLayout(&o.tmpl)
	}
	o.inheritACL(folder, n)
	return nil
}

// newFolderDefault gives a new folder its default layout: the one asked for, or its parent's. The root's default stays
// where it is, so that changing it reaches all that have none of their own.
func (o *op) newFolderDefault(m *wirepb.CreateRequest, folder, n *record.Inode) error {
	if len(m.Layout) > 0 {
		if err := o.wish.Decode(m.Layout); err != nil {
			return err
		}
		n.DefaultLayout = m.Layout
		return o.checkWish()
	}
	if folder.FID != rootFID {
		n.DefaultLayout = folder.DefaultLayout
	}
	return nil
}

// encodeLayout encodes l into scratch memory.
func (o *op) encodeLayout(l *layout.Layout) []byte {
	o.layoutBuf = l.Append(o.layoutBuf[:0])
	return o.e.Copy(o.layoutBuf)
}

// inheritedFlags are the chattr flags that a new inode takes from its folder: ext4's EXT4_FL_INHERITED, by type.
func inheritedFlags(folder attr.Flags, kind uint32) attr.Flags {
	switch kind {
	case attr.TypeDir:
		return folder & (attr.FlagSync | attr.FlagNoDump | attr.FlagNoAtime | attr.FlagDirSync | attr.FlagProjInh)
	case attr.TypeFile:
		return folder & (attr.FlagSync | attr.FlagNoDump | attr.FlagNoAtime)
	}
	return folder & (attr.FlagNoDump | attr.FlagNoAtime)
}

// inheritACL gives a new inode its ACLs, or applies the umask where the folder has no default ACL: posix_acl_create.
func (o *op) inheritACL(folder, n *record.Inode) {
	def := folder.DefaultACL
	if len(def) == 0 {
		n.Mode &^= o.cred.Umask
		return
	}
	access := record.ACL(o.e.Copy(def))
	mode, minimal := access.Inherit(n.Mode)
	n.Mode = mode
	if !minimal {
		n.ACL = access
		n.HasACL = true
	}
	if n.IsDir() {
		n.DefaultACL = def
	}
}

// publishCreate puts the inode, the entry and the folder's delta, opens the new inode if asked, and publishes.
func (o *op) publishCreate(m *wirepb.CreateRequest, entry *record.Dirent) error {
	n, folder := &o.child, &o.folder
	if m.Open && record.Writes(m.Flags) {
		n.SizeValid = false
		n.State |= record.StateWritten
	}
	if m.Tmpfile {
		n.Nlink = 0
		n.State |= record.StateTmpfile
		if m.Flags&record.OExcl != 0 {
			n.State |= record.StateNoLink
		}
		o.putOrphan(n.FID)
	} else {
		if err := o.putNew(folder.FID, entry, &o.free); err != nil {
			return err
		}
		o.trackName(createType(n), n, record.Link{Dir: folder.FID, Name: m.Name})
	}
	if o.h.controls.lateAttrs.On() {
		o.putBySteps(n)
	}
	o.put(n, true)
	o.used(n.FID)
	var handle uint64
	var err error
	if m.Open && !o.again.on {
		if handle, err = o.openHandle(n, m.Flags); err != nil {
			return err
		}
		o.grantData(n, m.Want, m.Flags)
	}
	r := o.entryReply(n)
	r.Created, r.Handle = m.Open, handle
	if m.Open {
		o.ticket(r, n.FID, modeOf(m.Flags))
	}
	// The first writer need not ask for the size of what is new.
	r.Attr.SizeValid = true
	o.grant(n.FID, o.wants(m.Want, !m.Tmpfile), &o.rep.grant) // Before anybody can know the inode.
	if m.Tmpfile {
		err = o.commitGranted(r)
	} else {
		links := int32(0)
		if n.IsDir() {
			links = 1
		}
		o.delta(folder, links, 1)
		err = o.commitEntry(r, folder)
	}
	if err != nil && r.Handle != 0 {
		o.dropOpen(n.FID, r.Handle)
	}
	return err
}

// openExisting opens the file that a create has found under its name. The kernel has checked that the caller may create a file, and checks nothing
// of the one that is opened instead. Where the ids alone do not permit the open, the kernel is made to decide.
func (o *op) openExisting(f fid.FID, m *wirepb.CreateRequest) error {
	checked := o.cred.Checked() || o.cred.Possible != nil
	m.Caller.Claims &^= uint32(attr.ClaimChecked)
	err := o.openFID(f, m.Flags|record.OCreat, m.Caller, m.Want, 0)
	if checked && errors.Is(err, status.Access) {
		return record.ErrUnchecked
	}
	return err
}
