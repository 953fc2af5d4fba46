package mdt

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// tracks reports whether changes of a type are written down. It is all that the log costs while nobody reads it.
func (o *op) tracks(t changelog.Type) bool { return o.h.changes.Mask().Has(t) }

// change begins the record of a change of f that the operation makes.
func (o *op) change(t changelog.Type, f fid.FID) changelog.Record {
	r := changelog.Record{Type: t, Target: f, Time: o.now, Flags: changelog.Nobody}
	if o.caller != nil {
		r.Flags, r.UID, r.GID, r.Job = 0, o.cred.UID, o.cred.GID, o.caller.Job
	}
	if o.xs != nil {
		if nid := o.xs.nid.Load(); nid != nil {
			r.Client = *nid
		}
	}
	return r
}

// trackName is track for a change of one name.
func (o *op) trackName(t changelog.Type, n *record.Inode, l record.Link) {
	if !o.tracks(t) {
		return
	}
	r := o.change(t, n.FID)
	r.Parent, r.Name = l.Dir, l.Name
	if (t == changelog.Unlink || t == changelog.Rmdir) && n.Nlink == 0 {
		r.Flags |= changelog.LastLink
	}
	o.h.changes.Append(o.tx, o.e, &r)
}

// trackOf is track for a change that is about no name.
func (o *op) trackOf(t changelog.Type, f fid.FID) {
	if o.tracks(t) {
		r := o.change(t, f)
		o.h.changes.Append(o.tx, o.e, &r)
	}
}

// createType is the type of an inode's first name.
func createType(n *record.Inode) changelog.Type {
	switch n.Type() {
	case attr.TypeFile:
		return changelog.Create
	case attr.TypeDir:
		return changelog.Mkdir
	case attr.TypeLink:
		return changelog.Softlink
	}
	return changelog.Mknod
}

// setattrType is the type of a change of attributes: the first that fits of size, what permission depends on, times.
func setattrType(valid attr.Valid) changelog.Type {
	switch {
	case valid.Has(attr.ValidSize):
		return changelog.Truncate
	case valid.Any(attr.ValidMode | attr.ValidUID | attr.ValidGID | attr.ValidFlags | attr.ValidProjID | attr.ValidKillSuid):
		return changelog.Setattr
	case valid.Any(attr.ValidMtime | attr.ValidMtimeNow):
		return changelog.Mtime
	}
	return changelog.Atime
}

// trackRename writes a rename down. One that exchanges two names is two records, of which neither has taken a name from anything: who
// follows them drops an old name only if it still leads to what has moved.
func (o *op) trackRename(r *renaming) {
	if o.tracks(changelog.Rename) {
		c := o.change(changelog.Rename, fid.FID{})
		if r.hasTarget && !r.exchange() {
			c.Target = o.other.FID
			if o.other.Nlink == 0 {
				c.Flags |= changelog.LastLink
			}
		}
		c.Source, c.SourceParent, c.SourceName, c.Parent, c.Name = o.child.FID, r.from, r.fromName, r.to, r.toName
		o.h.changes.Append(o.tx, o.e, &c)
		if r.exchange() {
			c.Source, c.SourceParent, c.SourceName, c.Parent, c.Name = o.other.FID, r.to, r.toName, r.from, r.fromName
			o.h.changes.Append(o.tx, o.e, &c)
		}
	}
	if r.flags&renameWhiteout != 0 {
		o.trackName(changelog.Mknod, &o.step, record.Link{Dir: r.from, Name: r.fromName})
	}
}

// trackClose writes down that a handle which was open for write is closed, and what a replay needs to write it again.
func (o *op) trackClose(h handle) {
	if !record.Writes(h.flags) || !o.tracks(changelog.Close) {
		return
	}
	o.trackClosed(h.fid, h.uid, h.gid)
	o.outcomeClosed(h)
}

func (o *op) trackClosed(f fid.FID, uid, gid uint32) {
	r := o.change(changelog.Close, f)
	r.Flags, r.UID, r.GID = 0, uid, gid
	o.h.changes.Append(o.tx, o.e, &r)
}
