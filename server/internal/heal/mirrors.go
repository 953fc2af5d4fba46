package heal

import (
	"bytes"
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
)

// MayManage checks that c may apply a verb of MIRROR to file n.
func MayManage(c *attr.Cred, n *record.Inode, verb wirepb.MirrorRequest_Verb) error {
	need := uint32(posix.Read)
	switch {
	case n.IsDir():
		return status.IsDir
	case !n.IsFile():
		return status.Errorf(status.Invalid, "mdt: %v is no regular file, and has no mirrors", n.FID)
	case verb == wirepb.MirrorRequest_VERIFY, verb == wirepb.MirrorRequest_READ:
	case verb == wirepb.MirrorRequest_RESYNC, verb == wirepb.MirrorRequest_REPAIR:
		need = posix.Write
	default: // SPLIT needs read permission too: the bytes can be read in the other file.
		if err := posix.MayChangeLayout(c, n.Posix()); err != nil || verb != wirepb.MirrorRequest_SPLIT {
			return err
		}
	}
	if posix.IsOwner(c, n.Posix()) {
		return nil
	}
	return posix.Permission(c, n.Posix(), need)
}

// MirrorChange is a user's change of the mirrors of one file. Either Set or Split makes it, as an own change.
type MirrorChange struct {
	files *Files
	cred  *attr.Cred
	// seen is the file as it was read without a lock, and template has the mirrors that it is to have.
	seen     *record.Inode
	template *layout.Layout
	// verified are the copies that the healer has read, because they are all that is left.
	verified []layout.Stripe
	held     []heldQuota
}

// PlanMirrors starts c's change of a file to the mirrors of a template. It has the healer read the copies that the file
// would be left with, which may take long. The arguments must stay as they are until the change is made.
func (g *Files) PlanMirrors(
	ctx context.Context, c *attr.Cred, seen *record.Inode, template *layout.Layout,
) (*MirrorChange, error) {
	change := &MirrorChange{files: g, cred: c, seen: seen, template: template}
	check := g.hooks.Load().CheckRemoval
	if check == nil {
		return change, nil
	}
	file, err := g.File(seen.FID)
	if err != nil {
		return nil, err
	}
	rest := file.Layout.Clone()
	if err := rest.SetMirrors(template); err != nil {
		return nil, err
	}
	change.verified, err = check(ctx, file, &rest)
	return change, err
}

// Set gives the file the template's mirrors, and destroys those that it loses.
func (c *MirrorChange) Set(ctx context.Context) error {
	g, f := c.files, c.seen.FID
	defer c.release()
	if err := c.reserve(ctx, 0); err != nil {
		return err
	}
	file, err := g.change(ctx, f, nil, c.setLocked)
	if err != nil {
		g.trimReserved(f)
		return err
	}
	if record.NeedsHealing(&file.Layout) {
		g.Wake(f, true)
	}
	return nil
}

func (c *MirrorChange) setLocked(t *mdd.Txn, n *record.Inode, file *File) error {
	if err := MayManage(c.cred, n, wirepb.MirrorRequest_SET); err != nil {
		return err
	}
	if err := c.checkReserved(n); err != nil {
		return err
	}
	if err := c.checkNewPools(&file.Layout); err != nil {
		return err
	}
	before := file.Layout.Append(nil)
	if err := file.Layout.SetMirrors(c.template); err != nil {
		return err
	}
	if bytes.Equal(before, file.Layout.Append(nil)) {
		return ErrUnchanged
	}
	if err := stillInSync(&file.Layout, c.verified); err != nil {
		return err
	}
	t.Cred = c.cred
	t.Log(changelog.Layout, n.FID)
	c.keepReserved() // Before the mover can see the new mirrors.
	return nil
}

// stillInSync refuses a layout that lacks a verified copy, which may have failed or been removed since it was read.
func stillInSync(l *layout.Layout, verified []layout.Stripe) error {
	inSync := map[layout.Stripe]bool{}
	for c := range l.Objects {
		inSync[c.Stripe] = c.State == layout.InSync
	}
	for _, object := range verified {
		if !inSync[object] {
			return status.Errorf(status.Busy, "mdt: the copy on OST %d has failed or moved meanwhile: try again", object.OST)
		}
	}
	return nil
}

// checkNewPools refuses the pools of the template's mirrors that do not exist, except for those that l names already: a
// file outlives its pools.
func (c *MirrorChange) checkNewPools(l *layout.Layout) error {
	known := map[string]bool{}
	for _, had := range l.Components {
		known[had.Pool] = true
		for _, m := range had.Mirrors {
			known[m.Pool] = true
		}
	}
	var named layout.Layout
	for _, wanted := range c.template.Components {
		for _, m := range wanted.Mirrors {
			if !known[m.Pool] {
				named.Components = append(named.Components, layout.Component{Pool: m.Pool})
			}
		}
	}
	return c.files.o.Objects.CheckPools(&named)
}

// Split gives the mirror that the template lacks to another file, with a copy of the bytes on the MDT. into is that
// file as it was read without a lock, and otherWriters reports whether any client but the caller's is a writer of it.
func (c *MirrorChange) Split(ctx context.Context, into *record.Inode, otherWriters func() bool) error {
	g := c.files
	defer c.release()
	o := g.ops.Own()
	defer o.End()
	o.By.Cred = c.cred
	if err := o.Admit(ctx, mdop.Normal); err != nil {
		return err
	}
	if err := c.maySplit(c.seen, into); err != nil { // Before any lock is recalled.
		return err
	}
	if err := c.reserve(ctx, max(c.seen.Space()-into.Space(), 0)); err != nil {
		return err
	}
	for _, f := range [...]fid.FID{c.seen.FID, into.FID} {
		o.Locks.Child(f, ldlm.EX, ldlm.Layout, false)
		o.Locks.Data(f)
		o.Locks.Beside(f, ldlm.EX, mdop.WriterBits)
	}
	if err := o.LockAll(ctx); err != nil {
		return err
	}
	var from, to record.Inode
	if err := recallAliases(ctx, o, c.seen.FID, &from); err != nil {
		return err
	}
	file, err := g.read(&o.Txn, c.seen.FID, &from)
	if err != nil {
		return err
	}
	if err := o.Txn.Get(into.FID, &to); err != nil {
		return err
	}
	if err := c.maySplit(&from, &to); err != nil {
		return err
	}
	if err := c.checkReserved(&from); err != nil {
		return err
	}
	o.By.Now = attr.TimeOf(g.ops.Clock()) // The quota master may have taken long.
	o.Begin()
	if err := c.putSplit(&o.Txn, file, &from, &to, otherWriters()); err != nil {
		return err
	}
	c.keepReserved()
	if err := g.publish(o, from.FID, to.FID); err != nil {
		return err
	}
	// All locks are kept until the commit, since the other file's size and bytes change without a stamp too.
	return g.AwaitCommit(from.FID)
}

func (c *MirrorChange) maySplit(from, into *record.Inode) error {
	if err := MayManage(c.cred, from, wirepb.MirrorRequest_SPLIT); err != nil {
		return err
	}
	switch err := MayManage(c.cred, into, wirepb.MirrorRequest_SET); {
	case err != nil:
		return err
	case from.FID == into.FID:
		return status.Errorf(status.Invalid, "mdt: a mirror of %v cannot be split into the same file", from.FID)
	case mdd.OwnerOf(from) != mdd.OwnerOf(into):
		return status.Errorf(status.Perm, "mdt: the files %v and %v do not belong to the same user, group and project",
			from.FID, into.FID)
	}
	return nil
}

// putSplit builds the transaction in which file, whose inode is from, gives a mirror to into.
func (c *MirrorChange) putSplit(t *mdd.Txn, file *File, from, into *record.Inode, otherWriters bool) error {
	l := &file.Layout
	was := l.Clone()
	var replaced layout.Layout
	if err := into.DecodeLayout(&replaced); err != nil {
		return err
	}
	if err := c.checkNewPools(l); err != nil {
		return err
	}
	part, err := l.SplitMirror(c.template)
	switch {
	case err != nil:
		return err
	case part.IsZero() && into.State&record.StateWritten != 0 && replaced.Gen > 0: // The split is being repeated.
		return nil
	case part.IsZero():
		return status.Errorf(status.Invalid, "mdt: %v has no mirror to split off", file.FID)
	case into.Size > 0 || into.Data().Size > 0 || otherWriters:
		return status.Errorf(status.Exist, "mdt: a mirror can be split only into an empty file, and %v is written", into.FID)
	}
	if err := stillInSync(l, c.verified); err != nil {
		return err
	}
	l.Change()
	replaced.Change()
	part.Gen = max(l.Gen, replaced.Gen) // Not below a layout fence of the objects.
	if err := completeEdit(file, &was); err != nil {
		return err
	}
	if err := t.AdoptMirror(into, from, &part); err != nil {
		return err
	}
	c.files.o.TaintWriters(into.FID)
	destroy(t, append(objectsNotIn(&was, l, &part), objectsNotIn(&replaced)...))
	putLayout(t, from, l)
	t.Log(changelog.Layout, file.FID)
	return nil
}
