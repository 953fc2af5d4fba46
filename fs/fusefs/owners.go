package fusefs

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/mdc"
)

// This file knows the owner that the kernel has cached of each node. The kernel applies the rules for owners (chmod, chown, times, ACLs, flags, the
// sticky bit) without refreshing it. So a request names that owner, and the MDT accepts the kernel's check only if it is still the inode's.

// ownerSettles is how long after the kernel was told of another client's chown a request may still arrive that it has checked before.
const ownerSettles = time.Second

// dirName is a name in the directory with the node number parent.
type dirName struct {
	parent uint64
	name   string
}

// toldOwner is what the kernel was told of a node's owner.
type toldOwner struct {
	owner attr.Ownership
	// lookups is the kernel's count of the node. The entry goes with the last one.
	lookups uint64
	// changed is when a reply that the kernel may ignore told another owner than before, as time since the table's start; 0 for never.
	changed time.Duration
	// thread was told last since then: it checks its next call with the new owner.
	thread uint32
	// file says that the node is a regular file.
	file bool
}

// ownerTable has an entry for each node of the kernel's.
type ownerTable struct {
	start  time.Time
	shards [64]ownerShard
	// named has the nodes that names led to last, by hash. A collision names the wrong inode, which makes the kernel look the name up again.
	seed  maphash.Seed
	named [1 << 12]atomic.Uint64
}

type ownerShard struct {
	mu    sync.Mutex
	nodes map[uint64]toldOwner // guarded by mu
}

func (t *ownerTable) init() {
	t.start, t.seed = time.Now(), maphash.MakeSeed()
	for i := range t.shards {
		t.shards[i].nodes = map[uint64]toldOwner{}
	}
}

// lock returns a node's shard with its mutex held.
func (t *ownerTable) lock(node uint64) *ownerShard {
	s := &t.shards[node%uint64(len(t.shards))]
	s.mu.Lock()
	return s
}

func (t *ownerTable) len() (n int64) {
	for i := range t.shards {
		s := t.lock(uint64(i))
		n += int64(len(s.nodes))
		s.mu.Unlock()
	}
	return n
}

func (t *ownerTable) slot(at dirName) *atomic.Uint64 {
	return &t.named[maphash.Comparable(t.seed, at)%uint64(len(t.named))]
}

// tell records attributes that go to the kernel for a thread, in a reply that counts as so many lookups.
func (t *ownerTable) tell(node uint64, a *attr.Attr, thread uint32, lookups uint64) {
	s := t.lock(node)
	defer s.mu.Unlock()
	e, known := s.nodes[node]
	owner := attr.OwnedBy(a.UID, a.GID)
	if known && e.owner != owner {
		e.changed = time.Since(t.start)
	}
	e.owner, e.thread, e.file, e.lookups = owner, thread, a.IsFile(), e.lookups+lookups
	s.nodes[node] = e
}

// set records the reply to a SETATTR. The kernel always takes that, and holds the inode's lock until it has.
func (t *ownerTable) set(node uint64, a *attr.Attr) {
	s := t.lock(node)
	defer s.mu.Unlock()
	s.nodes[node] = toldOwner{owner: attr.OwnedBy(a.UID, a.GID), lookups: s.nodes[node].lookups}
}

func (t *ownerTable) forget(node, lookups uint64) {
	s := t.lock(node)
	defer s.mu.Unlock()
	if e := s.nodes[node]; e.lookups > lookups {
		e.lookups -= lookups
		s.nodes[node] = e
	} else {
		delete(s.nodes, node)
	}
}

// checkedWith returns a node's entry, and whether the kernel has checked a thread's request after it was told that.
func (t *ownerTable) checkedWith(node uint64, thread uint32) (toldOwner, bool) {
	s := t.lock(node)
	defer s.mu.Unlock()
	e, known := s.nodes[node]
	return e, known && (e.changed == 0 || e.thread == thread || time.Since(t.start)-e.changed > ownerSettles)
}

// nameOwner adds to the caller of a request that changes an inode the owner that the kernel has checked it with, if that is known.
func (f *FS) nameOwner(who *mdc.Caller, h *fuse.InHeader) {
	e, known := f.owners.checkedWith(h.NodeId, h.Pid)
	if !known || !who.Checked() {
		return
	}
	if e.changed != 0 && e.file {
		// The kernel ignores a reply that a write has overtaken. Where it cannot be asked, it is taken to have what it was told.
		cached, ok := f.cache.Attrs.Owner(h.NodeId)
		known = !ok || cached == e.owner
	}
	if known {
		who.Victims[0], who.Owners[0] = f.node(h.NodeId).Ino(), e.owner
	}
}

// nameVictims adds to the caller of an unlink or a rename the inodes that the kernel has found under its one or two names, and their owners. A name that no
// lock covers was looked up for this very call.
func (f *FS) nameVictims(who *mdc.Caller, names ...dirName) {
	for i, at := range names {
		node := f.owners.slot(at).Load()
		if child, ok := f.c.CachedName(f.node(at.parent), at.name); ok {
			node = f.number(child)
		}
		if e, known := f.owners.checkedWith(node, who.PID); known {
			who.Victims[i], who.Owners[i] = f.node(node).Ino(), e.owner
		}
	}
}
