package metacache

import (
	"bytes"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
)

// This file has what is cached of a file under its LAYOUT and UPDATE locks besides its attributes.

// KeepLayout caches a layout. Precondition: a lock that covers it is pinned.
func (c *Cache) KeepLayout(f fid.FID, encoded []byte) {
	c.MarkChanged(f) // An earlier request may bring an older layout.
	n := c.inodes.lock(f)
	defer n.mu.Unlock()
	n.held |= ldlm.Layout
	n.valid |= ldlm.Layout
	n.layout = append(n.layout[:0], encoded...)
}

// HoldLayout notes a new LAYOUT lock, and leaves the cached layout as it is. Precondition: the lock is pinned.
func (c *Cache) HoldLayout(f fid.FID) {
	n := c.inodes.lock(f)
	defer n.mu.Unlock()
	n.held |= ldlm.Layout
}

// InvalidateLayout drops a layout that this client has changed.
func (c *Cache) InvalidateLayout(f fid.FID) {
	if n := c.inodes.find(f); n != nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.valid &^= ldlm.Layout
	}
}

// HasLayout reports whether this layout is the cached one.
func (c *Cache) HasLayout(f fid.FID, encoded []byte) bool {
	n := c.inodes.find(f)
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.hasLocked(ldlm.Layout) && bytes.Equal(n.layout, encoded)
}

// Layout decodes a file's cached layout, or a directory's default. An empty one counts as not cached, since a listing
// brings no directory's.
func (c *Cache) Layout(f fid.FID, l *layout.Layout) (cached bool, err error) {
	n := c.inodes.find(f)
	if n == nil {
		return false, nil
	}
	pin, ok := c.mdts.Pin(f, ldlm.Layout)
	if !ok {
		return false, nil
	}
	defer pin.Unpin()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.hasLocked(ldlm.Layout) || len(n.layout) == 0 {
		return false, nil
	}
	return true, l.Decode(n.layout)
}

// HasPages reports whether the kernel's pages of a file were of its present layout at the last close.
func (c *Cache) HasPages(f fid.FID) bool {
	n := c.inodes.find(f)
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.hasPages
}

// NoteReopen notes an open that keeps the kernel's pages of a file.
func (c *Cache) NoteReopen(f fid.FID) {
	if n := c.inodes.find(f); n != nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.reopenedSec = uint32(time.Now().Unix())
	}
}

// ReopenedWithin reports whether NoteReopen was called within the last age.
func (c *Cache) ReopenedWithin(f fid.FID, age time.Duration) bool {
	n := c.inodes.find(f)
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.reopenedSec != 0 && time.Since(time.Unix(int64(n.reopenedSec), 0)) < age
}

// LeavePages notes a close. used says that the handle went through the kernel's pages, and keepable that all of those lie
// on objects.
func (c *Cache) LeavePages(f fid.FID, used, keepable bool) {
	if n := c.inodes.find(f); n != nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.hasPages = (n.hasPages || used) && keepable && n.held&ldlm.Layout != 0
	}
}

// DropPagesAtOpen makes the next open of a closed file drop the kernel's pages. It refuses if there are pages and the
// layout is another than objectless, which has no objects: the pages of objects may stay.
func (c *Cache) DropPagesAtOpen(f fid.FID, objectless string) bool {
	n := c.inodes.find(f)
	if n == nil {
		return true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.hasPages && (objectless == "" || objectless != string(n.layout)) {
		return false
	}
	n.hasPages = false
	return true
}

// SwapReserved says whether much space was reserved for a file and nothing else done with it, and returns what was said
// before. It is remembered while no other client can write the file.
func (c *Cache) SwapReserved(f fid.FID, reserved bool) (was bool) {
	n := c.inodes.find(f)
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	was = n.reserved
	n.reserved = reserved && n.held&ldlm.Update != 0
	return was
}

// Now is the present point among this client's changes, for KeepSize.
func (c *Cache) Now() uint64 { return c.changes.now() }

// KeepSize caches the size and times that the OSTs have put into a, if the MDT's UPDATE lock has been held since before the point asked.
// The MDT grants it without a size while a file's writers are idle or lost. a.SizeValid then says that they are cached.
// Precondition: this client is no writer of the file.
func (c *Cache) KeepSize(asked uint64, a *attr.Attr) {
	n := c.inodes.find(a.FID)
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if a.Under != n.epoch || !n.hasLocked(attrBits) || n.attr.SizeValid || c.changes.since(a.FID.Ino(), asked) {
		return
	}
	if n.attr.SetattrGen != a.SetattrGen || n.attr.Ctime.Compare(a.Ctime) > 0 { // This client has changed the file since a was fetched.
		return
	}
	a.SizeValid = true
	n.attr.SizeValid = true
	n.attr.Size = a.Size
	n.attr.Blocks = a.Blocks
	n.attr.Mtime = a.Mtime
	n.attr.Ctime = a.Ctime
}
