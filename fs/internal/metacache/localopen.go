package metacache

import (
	"context"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/rules/posix"
)

// This file decides from the cache which opens need no request. Package mdc keeps them, and registers them with the MDT.

// LocalOpenBits are the bits under which an open stays local. mdc.MDC.Register has to follow the Revoke of any of them.
const LocalOpenBits = openBits

// OpenDirLocally opens a directory without a request, fills e as the MDT would, and reports whether it can.
func (t *Opens) OpenDirLocally(ctx context.Context, by *Opener, f fid.FID, e *mdc.Entry) bool {
	return t.openLocally(ctx, by, f, e, func(n *inode) bool { return n.attr.IsDir() })
}

// OpenFileLocally is OpenDirLocally for a regular file, unless a cached open serves the opener. suits says whether a file with this layout
// needs nothing that the reply to an open would bring. hasPages is Cache.HasPages.
func (t *Opens) OpenFileLocally(ctx context.Context, by *Opener, f fid.FID, e *mdc.Entry, suits func(layout []byte, hasPages bool) bool) bool {
	return t.openLocally(ctx, by, f, e, func(n *inode) bool {
		return n.describesFileLocked() && !n.open.servesLocked(by) && suits(n.layout, n.hasPages)
	})
}

// openLocally calls suitsLocked under the mutex of an inode whose attributes are cached.
func (t *Opens) openLocally(ctx context.Context, by *Opener, f fid.FID, e *mdc.Entry, suitsLocked func(*inode) bool) bool {
	mdt := t.mdts.Of(f).MDC
	n := t.inodes.find(f)
	if n == nil || mdt.AwaitRoom(ctx) != nil { // Its close may report an access time.
		return false
	}
	pin, ok := t.mdts.Pin(f, ldlm.Perm)
	if !ok {
		return false
	}
	defer pin.Unpin()
	n.mu.Lock() // Until the open is entered, so that a Revoke either forbids it or is followed by its registration.
	defer n.mu.Unlock()
	entry, named := n.entryLocked()
	if !named || !n.hasLocked(attrBits) || !t.permitsLocked(by, n) || !suitsLocked(n) {
		return false
	}
	handle := mdt.OpenLocally(mdc.LocalOpen{FID: f, Entry: entry, Cred: &by.Cred, Flags: by.Flags})
	if handle == 0 {
		return false
	}
	t.local.Inc()
	*e = mdc.Entry{Attr: n.attr, Layout: append(e.Layout[:0], n.layout...), Handle: handle, Bytes: e.Bytes[:0]}
	return true
}

// permitsLocked reports whether this client may permit an open by itself. Precondition: n's attributes are cached.
func (t *Opens) permitsLocked(by *Opener, n *inode) bool {
	allowed := t.mdts.Of(n.fid).MDC.LocalOpens()
	// The MDT has to know the open files of a snapshot before it destroys that.
	if n.fid.IsAlias() || (allowed != wire.LocalOpensTrusted && allowed != wire.LocalOpensSquashed) {
		return false
	}
	return posix.CertainToOpen(&by.Cred, &n.attr, allowed == wire.LocalOpensTrusted, by.Flags)
}

// NameOf returns a name that a lock keeps for an inode. The root directory has none.
func (c *Cache) NameOf(f fid.FID) (e Entry, named bool) {
	n := c.inodes.find(f)
	if n == nil {
		return e, false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	entry, _ := n.entryLocked()
	return Entry{Parent: entry.FID, Name: entry.Name}, entry.Name != ""
}

// entryLocked returns a name that a lock keeps for the inode. The root directory needs none.
func (n *inode) entryLocked() (entry mdc.Subject, ok bool) {
	i := slices.IndexFunc(n.names, func(l link) bool { return !l.hidden })
	if i < 0 || !n.hasLocked(ldlm.Lookup) {
		return mdc.Subject{}, n.fid == fid.Root
	}
	name := n.names[i].entry
	return mdc.Subject{FID: fid.FromIno(name.parent), Name: name.name}, true
}
