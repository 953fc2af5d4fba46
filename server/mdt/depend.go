package mdt

import (
	"errors"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// depsMax is the most that one operation depends on: a rename over a folder in another folder (both folders, both entries,
// both inodes, and what is in the one that goes).
const depsMax = 7

// Dependencies (DESIGN §8, "Stamps"). After an operation has locked, read and checked, and before it changes anything, it
// declares what it depends on, in this order:
//
//	create, mkdir, …     folder's own, entry (absent)
//	O_TMPFILE            folder's own
//	link                 folder's own, entry (absent), inode's own
//	unlink               folder's own, entry, inode's own
//	rmdir                folder's own, entry, inode's own, its content
//	rename               old folder's own, new folder's own if it is another, old entry, new entry or its absence, moved inode's own;
//	                     the other inode's own if there is one, and its content if it is a folder that is replaced
//	setattr, xattr       inode's own
//	default ACL, layout  inode's own, its content
//	layout intent, edit  inode's own
//	swap of layouts      both inodes' own
//	open that writes     inode's own
//
// Then it calls agree. A folder's times, nlink and entries are no dependency, nor is what a size report says: it is true
// whatever was before it.

// dependencies is what one operation rests on, for version-based recovery and for commit on share.
type dependencies struct {
	h      *Handler
	c      *rpc.Call
	client uint64
	again  *again
	// list is what the operation has declared since it took its locks.
	list []record.Stamp
	// The newest uncommitted changes of other clients: beyond among what the operation rests on besides list, above among the
	// directories that a rename has walked, shown among what the reply shows.
	beyond, above, shown store.Transno
	// awaits has to be on disk before the operation starts over. tries is how often it has done so.
	awaits store.Transno
	tries  int
	// foreseen says that foresee has met a change that was not on disk.
	foreseen bool
}

func (d *dependencies) begin(h *Handler, c *rpc.Call, client uint64) {
	d.h, d.c, d.client, d.beyond, d.shown, d.awaits, d.foreseen = h, c, client, 0, 0, 0, false
}

// add declares that the operation rests on what s stamped.
// Precondition: what is stamped is locked, so that it stays until the operation is published.
func (d *dependencies) add(s record.Stamp) {
	if !d.h.untracked.On() {
		d.list = append(d.list, s)
	}
}

// absent declares that the operation rests on a name not being there; s is where it would go. In the list that is the zero
// stamp: a replay finds the name absent or not, whoever took it away. For commit on share it is the name's removal.
func (d *dependencies) absent(folder fid.FID, s *mdd.Slot) {
	if d.h.untracked.On() {
		return
	}
	d.add(record.Stamp{})
	d.behind(d.h.sharing.removed.find(removalKey(folder, s.Cookie), d.h.dev.Committed()))
}

// behind notes a stamp that the operation rests on besides those it declares: only commit on share looks at it.
func (d *dependencies) behind(s record.Stamp) {
	if s.Transno > d.beyond && d.shares(s, d.h.dev.Committed()) {
		d.beyond = s.Transno
	}
}

// shares reports whether s is another client's change that is not on disk.
func (d *dependencies) shares(s record.Stamp, committed store.Transno) bool {
	return s.Client != d.client && s.Transno > committed
}

// agree is called once when all is declared. An error, and the operation must not be carried out: it returns it as it is.
func (d *dependencies) agree() error {
	if len(d.list) > depsMax {
		panic("mdt: an operation with more dependencies than depsMax")
	}
	if d.again.on {
		return d.same()
	}
	if !d.waits() {
		return nil
	}
	s := d.newestOfOthers(d.list)
	if d.tries == 0 {
		d.h.sharing.consumed(s, d.foreseen)
	}
	err := d.awaitShared(max(d.beyond, s.Transno))
	if err == nil && d.foreseen && d.tries == 0 { // The operation's wait for its locks has included the wait for the commit.
		d.h.sharing.stats.waits.Inc()
		d.h.sharing.stats.time.Observe(0)
	}
	return err
}

// waits reports whether commit on share applies to the operation.
func (d *dependencies) waits() bool {
	return d.h.sharing.level.Load() != shareNothing && d.c != nil && !d.again.on && !d.h.untracked.On()
}

// newestOfOthers is the newest of the stamps that another client has made, zero if there is none.
func (d *dependencies) newestOfOthers(stamps []record.Stamp) (newest record.Stamp) {
	for _, s := range stamps {
		if d.shares(s, newest.Transno) {
			newest = s
		}
	}
	return newest
}

// foresee starts the commit that agree is going to wait for, from stamps that were read without locks. The commit then runs while other
// clients' locks are recalled.
func (d *dependencies) foresee(stamps ...record.Stamp) {
	if n := d.newestOfOthers(stamps).Transno; n > d.h.dev.Committed() && d.waits() {
		d.foreseen = true
		d.h.sharing.force(n)
	}
}

// reads notes that the answer shows what s stamped. settled ends a reading operation.
func (d *dependencies) reads(s record.Stamp) {
	if d.h.sharing.level.Load() == shareReads && d.shares(s, d.h.dev.Committed()) {
		d.shown = max(d.shown, s.Transno)
	}
}

// readsInode notes that the answer shows an inode's attributes.
func (d *dependencies) readsInode(n *record.Inode) {
	d.reads(n.Own)
	if n.IsDir() {
		d.reads(n.Content)
	}
}

// settled is called when all that an answer shows is read. An error, and the answer must not be given.
func (d *dependencies) settled() error { return d.awaitShared(d.shown) }

// addRename declares what a rename depends on. One that moves a folder rests on where all folders above it are: else it
// could close a circle once another client's move is lost.
func (d *dependencies) addRename(r *mdd.Rename, moves bool) {
	if moves {
		d.beyond = max(d.beyond, d.above)
	}
	d.add(r.FromDir.Own)
	if r.Cross() {
		d.add(r.ToDir().Own)
	}
	d.add(r.Source.Stamp)
	if r.HasTarget {
		d.add(r.Target.Stamp)
	} else {
		d.absent(r.To, &r.Free)
	}
	d.add(r.Moved.Own)
	if r.HasTarget {
		d.add(r.Other.Own)
		if r.Other.IsDir() && !r.Exchange() {
			d.add(r.Other.Content)
		}
	}
}

// walked notes the own stamp of a folder above those of a rename.
func (d *dependencies) walked(s record.Stamp) {
	if s.Transno > d.above && d.shares(s, d.h.dev.Committed()) {
		d.above = s.Transno
	}
}

// notFound is the end of a lookup of a name that is not there, which shows that it was taken away.
func (d *dependencies) notFound(parent fid.FID, s *mdd.Slot, err error) error {
	if errors.Is(err, status.NotExist) && d.h.sharing.level.Load() == shareReads {
		d.reads(d.h.sharing.removed.find(removalKey(parent, s.Cookie), d.h.dev.Committed()))
		if err := d.settled(); err != nil {
			return err
		}
	}
	return err
}
