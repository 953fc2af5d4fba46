package metacache

import (
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/puzpuzpuz/xsync/v4"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/wire"
)

// Entry is a name in a directory.
type Entry struct {
	Parent fid.FID
	Name   string
}

// name is an Entry as it is stored, with the directory's inode number.
type name struct {
	parent uint64
	name   string
}

func (e Entry) key() name { return name{e.Parent.Ino(), e.Name} }

// link is a name of a cached inode.
type link struct {
	entry  name
	hidden bool
}

// inode is a cached inode.
//
// Invariant: valid is a part of held.
type inode struct {
	fid fid.FID

	mu sync.Mutex
	// held are the bits of the locks that are held. Without any the inode leaves the table, and is dead. guarded by mu
	held ldlm.Bits
	// valid are the bits whose content is here: Lookup has names, Update and Perm together attr, Xattr xattrs. guarded by mu
	valid ldlm.Bits
	dead  bool // guarded by mu
	// unlinked says that this client has removed the last name, so no reply that leads here is under way. guarded by mu
	unlinked bool
	// permValid says that a directory's mode and owner in attr are right, even if the rest is not. It goes with Perm. guarded by mu
	permValid bool
	// hasPages says that the kernel's pages were of the present layout at the last close. It goes with Layout. guarded by mu
	hasPages bool
	// reserved says that much space was reserved for the file, and nothing else done with it. It goes with Update. guarded by mu
	reserved bool
	// checks counts the kernel's requests for a contended directory's attributes since it last changed: see Cache.Permissions. guarded by mu
	checks uint8
	// reopenedSec is when an open last found the kernel's pages of the file, in Unix seconds. guarded by mu
	reopenedSec uint32
	// absent has names that the directory lacks (absent.go). It goes with Update. guarded by mu
	absent map[string]struct{}
	// epoch changes when a bit is lost. It is never 0, and never that of another inode or time. guarded by mu
	epoch uint32
	// newNames counts the absent names that this client has gone on to create. listed says that Cache.Names has the directory from a
	// listing (allnames.go). Both go with Update. guarded by mu
	newNames uint16
	listed   bool
	// ahead says that the file was fetched ahead, and not opened by an application since. guarded by mu
	ahead bool
	attr  attr.Attr // guarded by mu
	// changed is the transno of this client's newest change of a directory that attr follows. guarded by mu
	changed wire.Transno
	layout  []byte // guarded by mu
	// names lead here, as far as this client has looked them up. guarded by mu
	names []link
	// xattrs holds values, and nil for absent names. guarded by mu
	xattrs map[string][]byte
	// inKernel is what the kernel was allowed to cache, and allowedAt when that was last. guarded by mu
	inKernel  kernelParts
	allowedAt time.Time
	// open is nil without a cached open. guarded by mu
	open *Open
	// createdMsec is when this client created the inode, in Unix milliseconds, and 0 if another did. guarded by mu
	createdMsec int64
	// cookie is the entry's place in its directory's listing, or 0 if that is not known.
	cookie atomic.Uint64
	place  indexPlace
}

// hasLocked reports whether all of some bits are valid.
func (n *inode) hasLocked(bits ldlm.Bits) bool { return n.valid&bits == bits }

// linkLocked finds a name in n.names, and returns -1 if it is not there.
func (n *inode) linkLocked(e name) int {
	return slices.IndexFunc(n.names, func(l link) bool { return l.entry == e })
}

// leadsLocked reports whether a name leads to n, and is not hidden.
func (n *inode) leadsLocked(e name) bool {
	i := n.linkLocked(e)
	return i >= 0 && !n.names[i].hidden
}

// hideLocked hides a name, and reports whether n has it. It stays in the table, where the next change of the name has to find it.
func (n *inode) hideLocked(e name) bool {
	i := n.linkLocked(e)
	if i < 0 {
		return false
	}
	n.names[i].hidden = true
	return true
}

// inodeTable has the cached inodes: as many as there are inode locks, which the lock cache bounds.
type inodeTable struct {
	seed maphash.Seed
	// byIno is keyed by inode number, and byHash by the hash of a name.
	byIno, byHash *xsync.Map[uint64, *inode]
	dirs          dirIndex

	epochs           atomic.Uint32
	created, dropped atomic.Int64
}

func (t *inodeTable) init(large bool) {
	t.seed = maphash.MakeSeed()
	t.byIno = newInodeMap(large)
	t.byHash = newInodeMap(large)
}

// largeEntries makes a table of 64 MiB: two are the 128 MiB that an idle mount took before Lustre's LU-7689.
const largeEntries = 1 << 21

// newInodeMap returns an empty map. The pages of a large one are touched, so that its users do not pay for the faults.
func newInodeMap(large bool) *xsync.Map[uint64, *inode] {
	if !large {
		return xsync.NewMap[uint64, *inode]()
	}
	m := xsync.NewMap[uint64, *inode](xsync.WithPresize(largeEntries))
	for key := range uint64(largeEntries / 16) { // Eight for each page.
		m.Store(key, nil)
		m.Delete(key)
	}
	return m
}

func (t *inodeTable) nextEpoch() uint32 {
	for {
		if n := t.epochs.Add(1); n != 0 {
			return n
		}
	}
}

func (t *inodeTable) hash(e name) uint64 {
	return Mix(maphash.String(t.seed, e.name) ^ e.parent*0x9e3779b97f4a7c15)
}

// NameHash is the hash by which the cache finds a name.
func (c *Cache) NameHash(parent uint64, entry string) uint64 {
	return c.inodes.hash(name{parent, entry})
}

// find returns nil for an inode that is not cached.
func (t *inodeTable) find(f fid.FID) *inode {
	n, _ := t.byIno.Load(f.Ino())
	return n
}

// lock returns a cached inode with its mutex held, and makes it if there is none.
func (t *inodeTable) lock(f fid.FID) *inode {
	for {
		n, had := t.byIno.LoadOrCompute(f.Ino(), func() (*inode, bool) { return &inode{fid: f, epoch: t.nextEpoch()}, false })
		if !had {
			t.created.Add(1)
		}
		n.mu.Lock()
		if !n.dead {
			return n
		}
		n.mu.Unlock() // It is about to leave the table.
	}
}

// drop takes an inode out of the table, unless it has got a lock again.
func (t *inodeTable) drop(n *inode) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.held == 0 && !n.dead {
		n.dead = true
		t.byIno.Delete(n.fid.Ino())
		t.dropped.Add(1)
	}
}

// all iterates over the cached inodes.
func (t *inodeTable) all(yield func(*inode) bool) {
	t.byIno.Range(func(_ uint64, n *inode) bool { return yield(n) })
}

// byName returns the inode that a name probably leads to, or nil. The caller looks again under inode.mu.
func (t *inodeTable) byName(e name) *inode {
	n, _ := t.byHash.Load(t.hash(e))
	return n
}

// addNameLocked enters a name that leads to n. Precondition: n.mu is held, and a lock with Lookup.
func (t *inodeTable) addNameLocked(n *inode, e name) {
	switch i := n.linkLocked(e); {
	case i < 0:
		n.names = append(n.names, link{entry: e})
	case n.names[i].hidden:
		n.names[i].hidden = false
	default:
		return
	}
	t.byHash.Store(t.hash(e), n)
	t.dirs.add(e.parent, n)
}

// unindexLocked takes some names of n out of the table, and leaves n.names to the caller.
func (t *inodeTable) unindexLocked(n *inode, names []link) {
	for _, l := range names {
		t.dirs.remove(l.entry.parent, n)
		t.byHash.Compute(t.hash(l.entry), func(old *inode, _ bool) (*inode, xsync.ComputeOp) {
			if old == n {
				return nil, xsync.DeleteOp
			}
			return old, xsync.CancelOp
		})
	}
}

func (t *inodeTable) removeNameLocked(n *inode, e name) {
	if i := n.linkLocked(e); i >= 0 {
		t.unindexLocked(n, n.names[i:i+1])
		n.names = slices.Delete(n.names, i, i+1)
	}
}

// snapshot fills in what a Request remembers of an inode.
func (t *inodeTable) snapshot(f fid.FID, r *Request) {
	n := t.find(f)
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	r.inode = n
	r.epoch = n.epoch
	r.held = n.held
}
