package mdop

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// DependenciesMax is the most that one operation depends on: a rename over a directory in another directory (both
// directories, both entries, both inodes, and the content of the one that goes).
const DependenciesMax = 7

// Dependencies is what one operation rests on, for version-based recovery and for commit on share (docs/design-store.md).
// After an operation has locked, read and checked, and before it changes anything, it declares these stamps, in this
// order:
//
//	create, mkdir, …     directory's own, entry (absent)
//	O_TMPFILE            directory's own
//	link                 directory's own, entry (absent), inode's own
//	unlink               directory's own, entry, inode's own (but see Unlink.UncommittedFile)
//	rmdir                directory's own, entry, inode's own, its content
//	rename               old directory's own, new directory's own if it is another, old entry, new entry or its
//	                     absence, moved inode's own; the other inode's own if there is one, and its content if it
//	                     is a directory that is replaced
//	setattr, xattr       inode's own
//	default ACL, layout  inode's own, its content
//	layout intent, edit  inode's own
//	swap of layouts      both inodes' own
//	open that writes     inode's own
//
// Then it calls Agree. A directory's times, nlink and entries are no dependency, nor is what a size report says: it is
// true whatever was before it.
type Dependencies struct {
	sharing *Sharing
	// forClient is false for an own operation, which waits for no commit.
	forClient bool
	client    uint64
	// firstRun is what a replay has depended on before the restart.
	replay   bool
	firstRun []store.Transno

	// list is what the operation has declared since it took its locks.
	list []record.Stamp
	// dispensable is how many stamps at the end of list are of changes that the operation can do without.
	dispensable int
	// The newest uncommitted changes of other clients: beyond among what the operation rests on besides list, above
	// among the directories that a rename has walked, and shown among what the operation has read for its caller.
	beyond, above, shown store.Transno
	// awaited has to be on disk before the operation starts over. waited is how often it has done so.
	awaited store.Transno
	waited  int
	// foreseen says that Foresee has met a change that was not on disk.
	foreseen bool
}

func (d *Dependencies) start(s *Sharing) { *d = Dependencies{sharing: s, list: d.list[:0]} }

// Reset forgets what has been declared. Op.LockAll calls it.
func (d *Dependencies) Reset() {
	d.list = d.list[:0]
	d.dispensable = 0
	d.beyond = 0
}

// Declared returns the stamps that a replay has to find again. The slice is valid until the next change of d.
func (d *Dependencies) Declared() []record.Stamp { return d.list }

// Awaited is the transno that an operation has to wait for after ErrShared.
func (d *Dependencies) Awaited() store.Transno { return d.awaited }

// Add declares that the operation rests on what s stamped.
// Precondition: what is stamped is locked, so that it stays until the operation is published.
func (d *Dependencies) Add(s record.Stamp) {
	if !d.sharing.untracked.On() {
		d.list = append(d.list, s)
	}
}

// addDispensable is Add for the last stamps of an operation that neither waits for their commit, nor needs them in a
// replay. They are declared for an MDT of release 0.3.0 that gets the replay.
func (d *Dependencies) addDispensable(stamps ...record.Stamp) {
	needed := len(d.list)
	for _, s := range stamps {
		d.Add(s)
	}
	d.dispensable = len(d.list) - needed
}

// needed is list without the dispensable stamps.
func (d *Dependencies) needed() []record.Stamp { return d.list[:len(d.list)-d.dispensable] }

// Absent declares that the operation rests on a name not being there; s is where it would go. In the list that is the
// zero stamp: a replay finds the name absent or not, whoever removed it. For commit on share it is the name's removal.
func (d *Dependencies) Absent(dir fid.FID, s *mdd.Slot) {
	if d.sharing.untracked.On() {
		return
	}
	d.Add(record.Stamp{})
	d.Behind(d.sharing.removalOf(dir, s))
}

// Behind notes a stamp that the operation rests on besides those it declares: only commit on share looks at it.
func (d *Dependencies) Behind(s record.Stamp) {
	if s.Transno > d.beyond && d.uncommittedOfOther(s) {
		d.beyond = s.Transno
	}
}

// RestsOnUncommitted reports whether a change that Behind has noted is still not on disk.
func (d *Dependencies) RestsOnUncommitted() bool { return d.beyond > d.sharing.dev.Committed() }

// uncommittedOfOther reports whether s is another client's change that is not on disk.
func (d *Dependencies) uncommittedOfOther(s record.Stamp) bool {
	return s.Client != d.client && s.Transno > d.sharing.dev.Committed()
}

// Agree is called once when all is declared. After an error, such as ErrShared or the refusal of a replay, the
// operation must not be carried out.
func (d *Dependencies) Agree(ctx context.Context) error {
	if len(d.list) > DependenciesMax {
		panic(fmt.Sprintf("mdop: an operation with %d dependencies", len(d.list)))
	}
	if d.replay {
		return d.sameAsFirstRun()
	}
	if !d.commitsOnShare() {
		return nil
	}
	s := d.newestOfOthers(d.needed())
	if d.waited == 0 {
		d.sharing.consumed(s, d.foreseen)
	}
	if err := d.await(ctx, max(d.beyond, s.Transno)); err != nil {
		return err
	}
	if d.foreseen && d.waited == 0 { // The operation's wait for its locks has included the wait for the commit.
		d.sharing.Stats.Waits.Inc()
		d.sharing.Stats.WaitTime.Observe(0)
	}
	return nil
}

// sameAsFirstRun refuses a replay that depends on anything else than its first run did.
func (d *Dependencies) sameAsFirstRun() error {
	if len(d.list) != len(d.firstRun) {
		return status.Errorf(status.Stale, "mdt: the replay depends on %d changes, its first run did on %d",
			len(d.list), len(d.firstRun))
	}
	for i, s := range d.needed() {
		if s.Transno != d.firstRun[i] {
			return status.Errorf(status.Stale, "mdt: the replay's dependency %d was changed in %#x, for its first run in %#x",
				i, uint64(s.Transno), uint64(d.firstRun[i]))
		}
	}
	return nil
}

// commitsOnShare reports whether commit on share applies to the operation's change.
func (d *Dependencies) commitsOnShare() bool {
	return d.sharing.Level.Load() != ShareNothing && d.forClient && !d.replay && !d.sharing.untracked.On()
}

// await returns nil when all up to n is on disk. Otherwise the operation has to start over, or to end.
func (d *Dependencies) await(ctx context.Context, n store.Transno) error {
	s := d.sharing
	if n <= s.dev.Committed() {
		return nil
	}
	if d.waited < sharePatience {
		d.awaited = n
		return ErrShared
	}
	s.Force(n)
	began := time.Now()
	if err := s.waitCommitted(ctx, n); err != nil {
		return err
	}
	s.Stats.Waits.Inc()
	s.Stats.WaitTime.Observe(time.Since(began))
	return nil
}

// newestOfOthers is the newest of the stamps that another client has made, zero if there is none.
func (d *Dependencies) newestOfOthers(stamps []record.Stamp) (newest record.Stamp) {
	for _, s := range stamps {
		if s.Client != d.client && s.Transno > newest.Transno {
			newest = s
		}
	}
	return newest
}

// Foresee starts the commit that Agree is going to wait for, from stamps that were read without locks. The commit then
// runs while other clients' locks are recalled.
func (d *Dependencies) Foresee(stamps ...record.Stamp) {
	if n := d.newestOfOthers(stamps).Transno; n > d.sharing.dev.Committed() && d.commitsOnShare() {
		d.foreseen = true
		d.sharing.Force(n)
	}
}

// Reads notes that the operation's result shows what s stamped. AgreeReads ends a reading operation.
func (d *Dependencies) Reads(s record.Stamp) {
	if d.sharing.Level.Load() == ShareReads && d.uncommittedOfOther(s) {
		d.shown = max(d.shown, s.Transno)
	}
}

// ReadsInode notes that the result shows an inode's attributes.
func (d *Dependencies) ReadsInode(n *record.Inode) {
	d.Reads(n.Own)
	if n.IsDir() {
		d.Reads(n.Content)
	}
}

// AgreeReads is called when all that a result shows is read. After an error the result must not be shown.
func (d *Dependencies) AgreeReads(ctx context.Context) error { return d.await(ctx, d.shown) }

// NotFound ends a lookup that has failed with err. A name that is not there shows that it was removed.
func (d *Dependencies) NotFound(ctx context.Context, dir fid.FID, s *mdd.Slot, err error) error {
	if errors.Is(err, status.NotExist) && d.sharing.Level.Load() == ShareReads {
		d.Reads(d.sharing.removalOf(dir, s))
		if err := d.AgreeReads(ctx); err != nil {
			return err
		}
	}
	return err
}

// addRename declares what a rename depends on. One that moves a directory rests on where all directories above it are:
// else it could close a circle once another client's move is lost.
func (d *Dependencies) addRename(r *mdd.Rename) {
	if r.MovesDir() {
		d.beyond = max(d.beyond, d.above)
	}
	d.Add(r.FromDir.Own)
	if r.Cross() {
		d.Add(r.ToDir().Own)
	}
	d.Add(r.Source.Stamp)
	if r.HasTarget {
		d.Add(r.Target.Stamp)
	} else {
		d.Absent(r.To, &r.Free)
	}
	d.Add(r.Moved.Own)
	if r.HasTarget {
		d.Add(r.Other.Own)
		if r.Other.IsDir() && !r.Exchange() {
			d.Add(r.Other.Content)
		}
	}
}

// walked notes the own stamp of a directory above those of a rename.
func (d *Dependencies) walked(s record.Stamp) {
	if s.Transno > d.above && d.uncommittedOfOther(s) {
		d.above = s.Transno
	}
}
