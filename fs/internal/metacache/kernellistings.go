package metacache

import (
	"sync/atomic"
	"time"

	"github.com/puzpuzpuz/xsync/v4"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/lmv"
)

// lossSlots counters serve all directories. Two that share one only cost a listing that was not needed.
const lossSlots = 256

// KernelListings records the directories that the kernel lists from its page cache (fs/fuse/readdir.c in Linux).
//
// A caching handle adds the entries of each reply to those pages. The kernel uses them only after the empty reply that ends a listing, and
// only while it has the first page. It would mix the replies to several handles, so a directory has one caching handle at a time.
//
// Invariant: pages outlast that empty reply only if the directory has been unchanged under its UPDATE lock since the listing began. They are
// dropped before the lock is released, and when the MDT has acknowledged a change by this client. While write-back defers a change,
// the kernel itself refuses the pages, by the i_version of the directory.
type KernelListings struct {
	tables *DirTables
	kernel *kernelLink
	// kept and handles are keyed by the directory. handles counts its caching handles.
	kept    *xsync.Map[fid.FID, *KernelListing]
	handles *xsync.Map[fid.FID, int]
	// losses counts, by directory, the entries that have lost a lock.
	losses [lossSlots]atomic.Uint32
}

// KernelListing is what was known of a directory when a caching handle began to list it.
type KernelListing struct {
	before Request
	began  time.Time
	losses uint32
}

func (k *KernelListings) init(tables *DirTables, kernel *kernelLink) {
	k.tables = tables
	k.kernel = kernel
	k.kept = xsync.NewMap[fid.FID, *KernelListing]()
	k.handles = xsync.NewMap[fid.FID, int]()
}

func (k *KernelListings) lossesOf(dir uint64) *atomic.Uint32 { return &k.losses[Mix(dir)%lossSlots] }

// Claim reports whether a new handle becomes the caching one of its directory. If so, Release must follow.
//
// A listing from the kernel's pages brings no attributes. So pages are dropped here unless the kernel is likely to have those of all entries.
func (k *KernelListings) Claim(dir fid.FID) bool {
	if _, taken := k.handles.LoadOrStore(dir, 1); taken {
		return false
	}
	l, _ := k.kept.Load(dir)
	if l == nil || l.began.UnixNano() <= k.kernel.freshSince() || l.losses != k.lossesOf(dir.Ino()).Load() {
		k.Drop(dir)
	}
	return true
}

// Inherit counts a handle of an earlier process, which may be a caching one. Release must follow.
func (k *KernelListings) Inherit(dir fid.FID) {
	k.handles.Compute(dir, func(count int, _ bool) (int, xsync.ComputeOp) { return count + 1, xsync.UpdateOp })
}

// Release ends a handle of Claim or Inherit.
func (k *KernelListings) Release(dir fid.FID) {
	k.handles.Compute(dir, func(count int, _ bool) (int, xsync.ComputeOp) {
		if count == 1 {
			return 0, xsync.DeleteOp
		}
		return count - 1, xsync.UpdateOp
	})
}

// Begin comes before a caching handle gets the first entries. Keep or Drop comes before the empty reply.
func (k *KernelListings) Begin(dir fid.FID) *KernelListing {
	k.Drop(dir) // The kernel would continue a listing that was given up.
	l := &KernelListing{began: time.Now(), losses: k.lossesOf(dir.Ino()).Load()}
	l.before.at = k.tables.changes.now()
	k.tables.inodes.snapshot(dir, &l.before)
	return l
}

// Keep leaves the kernel its pages, if the directory is as it was at Begin.
func (k *KernelListings) Keep(dir fid.FID, l *KernelListing) {
	k.kept.Store(dir, l) // First, so that a change either finds the listing or is seen below.
	if !l.before.holdsNames() || !k.tables.isUnchanged(dir, l.before.epoch, l.before.at) {
		k.Drop(dir)
	}
}

// Drop takes a directory's listing from the kernel. The record goes last: a recall that finds none releases its lock at once.
func (k *KernelListings) Drop(dir fid.FID) {
	dropped, _ := k.kept.Load(dir)
	if kernel := k.kernel.get(); kernel != nil {
		kernel.DropListing(dir)
	}
	k.kept.Compute(dir, func(l *KernelListing, _ bool) (*KernelListing, xsync.ComputeOp) {
		if l != dropped {
			return l, xsync.CancelOp
		}
		return nil, xsync.DeleteOp
	})
}

// outdate follows the change of an inode of any type, or the loss of one of its locks.
func (k *KernelListings) outdate(f fid.FID) {
	if _, isKept := k.kept.Load(f); isKept {
		k.Drop(f)
	}
}

func (k *KernelListings) outdateAllOf(mdt *lmv.MDT) {
	for dir := range k.kept.Range {
		if k.tables.mdts.Of(dir) == mdt {
			k.Drop(dir)
		}
	}
}
