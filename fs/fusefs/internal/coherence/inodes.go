package coherence

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fusefs/internal/ledger"
)

// ownerSettles is how long after the kernel was told of another client's chown a request may still arrive that it has checked before.
const ownerSettles = time.Second

// Inodes has an entry for each node that the kernel has: its lookup count, its owner and, for a directory, its place and generation.
// Safe for concurrent use.
//
// The kernel applies the rules for owners (chmod, chown, times, ACLs, flags, the sticky bit) without refreshing the owner that it has cached. So a
// request names that owner, and the MDT accepts the kernel's check only if the owner is still the inode's.
type Inodes struct {
	start  time.Time
	shards [ledger.Shards]inodeShard
	// directories gains and loses a node under the mutex of the node's shard, so that a FORGET cannot remove what a later reply has added.
	directories directoryTable
	// named has the nodes that names led to last, by hash. A collision names the wrong inode, which makes the kernel look the name up again.
	named [1 << 12]atomic.Uint64
	seed  maphash.Seed
}

type inodeShard struct {
	mu    sync.Mutex
	nodes map[uint64]inode // guarded by mu
	// ledger has a record of each entry. guarded by mu
	ledger *ledger.Table[ledger.Node]
}

// inode is what the kernel has cached of a node.
type inode struct {
	owner attr.Ownership
	// lookups is the kernel's count of replies with the node, which its FORGET requests give back. The entry goes with the last one.
	lookups uint64
	// changed is when a reply that the kernel may ignore told another owner than before, as time since the table's start; 0 for never.
	changed time.Duration
	// thread is the last thread that was told the owner: it checks its next call with the new owner.
	thread uint32
	slot   ledger.Slot
	names  nameHistory
	// file says that the node is a regular file, and dir that it is in Inodes.directories.
	file, dir bool
}

func newInodes() *Inodes {
	t := &Inodes{start: time.Now(), seed: maphash.MakeSeed()}
	t.directories.init()
	for i := range t.shards {
		t.shards[i].nodes = map[uint64]inode{}
		t.shards[i].ledger = new(ledger.Table[ledger.Node])
	}
	return t
}

// lock returns a node's shard with its mutex held.
func (t *Inodes) lock(node uint64) *inodeShard {
	s := &t.shards[node%uint64(len(t.shards))]
	s.mu.Lock()
	return s
}

// Len counts the nodes.
func (t *Inodes) Len() (n int64) {
	for i := range t.shards {
		s := t.lock(uint64(i))
		n += int64(len(s.nodes))
		s.mu.Unlock()
	}
	return n
}

func (t *Inodes) slot(at dirName) *atomic.Uint64 {
	return &t.named[maphash.Comparable(t.seed, at)%uint64(len(t.named))]
}

// LastNamed is the node that a name in a directory has probably led to last, or 0.
func (t *Inodes) LastNamed(parent uint64, name string) uint64 {
	return t.slot(dirName{parent, name}).Load()
}

// lookedUp records a reply to a thread that gives the kernel a node with the attributes a under a name.
func (t *Inodes) lookedUp(node uint64, a *attr.Attr, at dirName, thread uint32) {
	s := t.lock(node)
	defer s.mu.Unlock()
	e := t.withAttrLocked(s, node, a, thread)
	e.lookups++
	if a.IsDir() {
		e.dir = true
		t.directories.add(node, at)
	} else if at.name != "." && at.name != "" {
		e.names.add(at, a.Nlink, e.lookups == 1)
	}
	if record := s.storeLocked(node, e); record != nil && e.dir {
		record.Revivals = uint16(t.directories.generation(node) - Generation)
	}
	t.slot(at).Store(node)
}

// RecordAttr records the attributes in the reply to a GETATTR or STATX.
func (t *Inodes) RecordAttr(h *fuse.InHeader, a *attr.Attr) {
	s := t.lock(h.NodeId)
	defer s.mu.Unlock()
	s.storeLocked(h.NodeId, t.withAttrLocked(s, h.NodeId, a, h.Pid))
}

// withAttrLocked returns what a node's entry becomes when a thread is told the attributes a.
func (t *Inodes) withAttrLocked(s *inodeShard, node uint64, a *attr.Attr, thread uint32) inode {
	e, known := s.nodes[node]
	owner := attr.OwnedBy(a.UID, a.GID)
	if known && e.owner != owner {
		e.changed = time.Since(t.start)
	}
	e.owner = owner
	e.thread = thread
	e.file = a.IsFile()
	return e
}

// Set records the reply to a SETATTR. The kernel always takes that, and holds the inode's lock until it has.
func (t *Inodes) Set(node uint64, a *attr.Attr) {
	s := t.lock(node)
	defer s.mu.Unlock()
	e := s.nodes[node]
	e.owner = attr.OwnedBy(a.UID, a.GID)
	e.changed = 0
	s.storeLocked(node, e)
}

// Forget records a FORGET, which gives back so many replies with the node.
func (t *Inodes) Forget(node, lookups uint64) {
	s := t.lock(node)
	defer s.mu.Unlock()
	e := s.nodes[node]
	if e.lookups > lookups {
		e.lookups -= lookups
		s.storeLocked(node, e)
		return
	}
	delete(s.nodes, node)
	s.ledger.Free(e.slot)
	if e.dir {
		t.directories.forget(node)
	}
}

// CheckedOwner is the owner with which the kernel has checked a request.
type CheckedOwner struct {
	attr.Ownership
	// MayBeIgnored says that the kernel may still have a former owner, because it ignores a reply that a write has overtaken. Attrs.Owner tells.
	MayBeIgnored bool
}

// CheckedOwner returns the owner that the kernel was told of a node. known says that the kernel has checked a thread's request after that.
func (t *Inodes) CheckedOwner(node uint64, thread uint32) (_ CheckedOwner, known bool) {
	s := t.lock(node)
	defer s.mu.Unlock()
	e, known := s.nodes[node]
	settled := e.changed == 0 || e.thread == thread || time.Since(t.start)-e.changed > ownerSettles
	return CheckedOwner{Ownership: e.owner, MayBeIgnored: e.changed != 0 && e.file}, known && settled
}
