package metacache

import (
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
)

// This file records what the kernel may cache, and invalidates it.

// Kernel is whoever caches names and attributes in front of the client. No method waits for a request to a server.
type Kernel interface {
	// DropAttr makes the kernel ask for an inode's attributes and ACLs before it uses them again. recent says that a reply
	// which the kernel may cache can still be on its way there.
	DropAttr(f fid.FID, recent bool)
	// DropEntries makes the kernel look names up again that led to child, if it may have cached them.
	DropEntries(child fid.FID, names []Entry, cached bool)
	// DropListing makes the kernel ask for the entries of a directory before it lists them from the start again.
	DropListing(dir fid.FID)
	// MayMove tells that another client has recalled the name of a directory, perhaps to rename it. It does not wait.
	MayMove(dir fid.FID)
	// Unused tells that a listed file is unlikely to be used after its stat, so that its inode can be freed. It does not wait.
	Unused(file fid.FID)
	// Lacks reports whether the kernel is without a file, and so without its names and attributes. allowedAt is when it was
	// last allowed to cache them.
	Lacks(file fid.FID, allowedAt time.Time) bool
}

const (
	// ReplyTime is how long a reply may be on its way to the kernel.
	ReplyTime = time.Second
	// kernelTimeout is longer than the kernel caches anything.
	kernelTimeout = 2 * time.Minute
	// freshTime is for how long a listing does not repeat what the kernel has got: a small part of the kernel's timeout.
	freshTime = 10 * time.Second
)

// kernelParts is a set of the parts of an inode that the kernel may have cached.
type kernelParts uint8

const (
	kernelEntry kernelParts = 1 << iota
	kernelAttr
	// kernelAttrRecent is only a guess: the kernel is likely to have the attributes still.
	kernelAttrRecent
	// kernelSize goes with kernelAttr where that stands for the size too, and not for an ACL alone.
	kernelSize
	kernelAll = kernelEntry | kernelAttr | kernelAttrRecent | kernelSize
)

// kernelLink is the way to the Kernel. The zero value has none.
type kernelLink struct {
	kernel   atomic.Pointer[Kernel]
	recalled recalledNames
	// namesExpired is when the kernel was last made to look all names up again, in Unix nanoseconds.
	namesExpired atomic.Int64
}

// get returns nil without a Kernel.
func (l *kernelLink) get() Kernel {
	if k := l.kernel.Load(); k != nil {
		return *k
	}
	return nil
}

// SetKernel is called before the kernel asks for anything.
func (c *Cache) SetKernel(k Kernel) { c.kernel.kernel.Store(&k) }

// Allow says whether the kernel may cache the name and the attributes of a reply that goes to it now. entry is empty for
// a reply without a name. What is allowed is invalidated before its lock is released.
func (c *Cache) Allow(a *attr.Attr, parent uint64, entry string) (cacheEntry, cacheAttr bool) {
	n := c.inodes.find(a.FID)
	contended := c.Contended(a.FID)
	if n == nil || (contended && !a.IsDir()) {
		return false, false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	underLock := n.hasLocked(attrBits) && a.Under == n.epoch && a.Under != 0
	final := !a.Volatile && (!a.IsFile() || a.SizeValid)
	cacheAttr = underLock && final && !contended
	if entry != "" && n.hasLocked(ldlm.Lookup) && n.leadsLocked(name{parent, entry}) {
		// Other clients are likely to remove their own files.
		likelyToStay := a.IsDir() || n.createdMsec != 0 || !c.contended.has(parent)
		cacheEntry = likelyToStay && !c.sharing.losingNames.has(parent)
	}
	if cacheAttr {
		n.inKernel |= kernelAttr | kernelAttrRecent | kernelSize
	}
	if cacheEntry {
		n.inKernel |= kernelEntry
	}
	if cacheAttr || cacheEntry {
		n.allowedAt = time.Now()
	}
	return cacheEntry, cacheAttr
}

// KernelHasSize reports whether the kernel was given a file's size under the lock that is still held.
func (c *Cache) KernelHasSize(f fid.FID) bool {
	n := c.inodes.find(f)
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.inKernel&kernelSize != 0
}

// KernelDroppedAttr notes that the kernel has dropped an inode's attributes by itself.
func (c *Cache) KernelDroppedAttr(f fid.FID) {
	if n := c.inodes.find(f); n != nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.inKernel &^= kernelAttrRecent
	}
}

// KernelForgot notes that the kernel has dropped an inode, with its attributes and pages.
func (c *Cache) KernelForgot(f fid.FID) {
	if n := c.inodes.find(f); n != nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.inKernel &^= kernelAttrRecent
		n.hasPages = false
	}
}

// KernelDroppedNames notes that the kernel is going to look every name up again.
func (c *Cache) KernelDroppedNames() { c.kernel.namesExpired.Store(time.Now().UnixNano()) }

// FreshSince is the time, in Unix nanoseconds, from which on the kernel is likely to have what it was allowed to cache.
func (c *Cache) FreshSince() int64 { return c.kernel.freshSince() }

func (l *kernelLink) freshSince() int64 {
	return max(l.namesExpired.Load(), time.Now().Add(-freshTime).UnixNano())
}

// fresh reports whether the kernel is likely to have a file's only name and its attributes.
func (n *inode) fresh(since int64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.inKernel == kernelAll && n.attr.IsFile() && n.attr.Nlink == 1 && n.allowedAt.UnixNano() > since
}

// invalidation is what the kernel has to drop of one inode.
type invalidation struct {
	fid       fid.FID
	names     []link
	parts     kernelParts
	allowedAt time.Time
	// recent says that a reply may still be on its way to the kernel.
	recent bool
}

// beginLocked takes those of some parts from n that the kernel may still have. The caller passes the result to invalidate.
// Precondition: the names are still in the table, so that a rename finds each either there or among the recalled ones.
func (l *kernelLink) beginLocked(n *inode, parts kernelParts, names []link) invalidation {
	v := invalidation{fid: n.fid, names: names, parts: n.inKernel & parts, allowedAt: n.allowedAt}
	n.inKernel &^= parts
	age := time.Since(n.allowedAt)
	if age > kernelTimeout {
		v.parts = 0
	}
	v.recent = !n.unlinked && age < ReplyTime
	l.recalled.add(v)
	return v
}

// invalidate makes the kernel drop what beginLocked has taken.
func (l *kernelLink) invalidate(v invalidation) {
	defer l.recalled.remove(v)
	k := l.get()
	if k == nil {
		return
	}
	if v.parts&kernelEntry != 0 {
		k.DropEntries(v.fid, entries(v.names), true)
	}
	if v.parts&kernelAttr != 0 {
		k.DropAttr(v.fid, v.recent)
	}
}

func entries(names []link) []Entry {
	list := make([]Entry, len(names))
	for i, l := range names {
		list[i] = Entry{Parent: fid.FromIno(l.entry.parent), Name: l.entry.name}
	}
	return list
}
