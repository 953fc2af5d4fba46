package client

import (
	"cmp"
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/internal/metacache"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
)

// caps is what is known of a file's capabilities, which live in an extended attribute of the kernel's name.
// capsNone says too that the mode and the flags in inode.last are the file's: it lasts while the locks on both are held.
type caps uint8

const (
	capsUnknown caps = iota
	capsNone
)

// privBits cover the mode and the capabilities.
const privBits = ldlm.Perm | ldlm.Xattr

// unprivileged is who if a change of data by it clears set-uid and set-gid, else nil.
func unprivileged(who *mdc.Caller) *mdc.Caller {
	if who.Can(attr.CapFsetid) {
		return nil
	}
	return who
}

// killPriv clears what a change of an inode's data clears, if there is anything: capabilities always, set-uid and set-gid
// if who is not nil. The kernel leaves both to the file system (FUSE_HANDLE_KILLPRIV_V2). A file that was not made here is
// asked for capabilities once. With squashed a nil who is a root that only the kernel takes for one: it clears all.
func (c *Client) killPriv(ctx context.Context, who *mdc.Caller, in *inode, squashed bool) error {
	clears := func(mode uint32) bool { return (who != nil || squashed) && mode&(attr.SetUID|attr.SetGID) != 0 }
	in.mu.Lock()
	mode, known := in.last.Mode, in.caps
	in.mu.Unlock()
	if known == capsNone && !clears(mode) {
		return nil
	}
	root := new(mdc.Caller)
	if known != capsNone {
		a, has, err := c.privileges(ctx, in)
		if err != nil || !has && !clears(a.Mode) {
			return err
		}
		if !clears(a.Mode) {
			who = root
		}
	}
	c.meta.Invalidate(in.fid)
	e := c.entry()
	defer c.putEntry(e)
	if err := in.mdt.MDC.Setattr(ctx, cmp.Or(who, root), in.fid, &mdc.Setting{Valid: attr.ValidKillSuid}, e); err != nil {
		return err
	}
	c.meta.MarkChanged(in.fid)
	in.mu.Lock()
	in.last = e.Attr
	in.mu.Unlock()
	if k := c.kernel.Load(); k != nil {
		k.DropAttr(in.fid, false) // The kernel does not know that the mode has changed.
	}
	return nil
}

// privileges finds out a file's mode and flags, and whether it has capabilities. That it has none is remembered if locks have covered both from before.
func (c *Client) privileges(ctx context.Context, in *inode) (a attr.Attr, has bool, err error) {
	in.mu.Lock()
	changes := in.capsChanges
	in.mu.Unlock()
	root, e := new(mdc.Caller), c.entry()
	defer c.putEntry(e)
	k := c.meta.Begin(in.fid, e)
	held := k.Held()
	if !c.meta.Peek(in.fid, &e.Attr) {
		if err := in.mdt.MDC.Getattr(ctx, root, in.fid, e); err != nil {
			return a, false, err
		}
		c.meta.Keep(&k, e, metacache.Entry{})
		held |= e.Bits
		c.mdts.Unpin(e)
	}
	if _, err = c.Getxattr(ctx, root, in.fid, attr.XattrCapability, nil); status.Of(err) != status.NoData {
		return e.Attr, true, err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if held&privBits == privBits && in.capsChanges == changes {
		in.last.Mode, in.last.Flags, in.caps = e.Attr.Mode, e.Attr.Flags, capsNone
	}
	return e.Attr, false, nil
}

// capsChanged notes that a file's capabilities or set-id bits may have been set.
func (c *Client) capsChanged(ino uint64) {
	in := c.find(ino)
	if in == nil {
		return
	}
	in.mu.Lock()
	in.doubtCapsLocked()
	in.mu.Unlock()
	c.put(in)
}

func (in *inode) doubtCapsLocked() {
	in.caps = capsUnknown
	in.capsChanges++
}
