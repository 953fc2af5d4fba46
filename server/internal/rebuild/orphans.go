package rebuild

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
	"golang.org/x/sync/errgroup"
)

// This file goes through the kept ranges of package osp: files take their objects back, and the rest is counted.

// reattachAtOnce is how many files are worked on side by side, so that they share commits.
const reattachAtOnce = 64

// Orphans is the result of the last scan of the kept ranges.
type Orphans struct {
	// Objects and Bytes count by OST the objects with data that no file lists.
	Objects, Bytes map[layout.OSTIndex]uint64
	// Reattached counts the objects that files have taken back.
	Reattached uint64
}

// orphans implements Healer.Orphans.
func (rs *restorer) orphans() Orphans { return *rs.result.Load() }

// orphanScope is what a scan depends on.
type orphanScope struct {
	view *view
	// ranges are the kept ones on OSTs that are ready.
	ranges []osp.Kept
}

func (rs *restorer) orphanScope() orphanScope {
	v := rs.osts.refresh()
	return orphanScope{v, slices.DeleteFunc(rs.objects.KeptRanges(), func(r osp.Kept) bool { return !v.osts[r.OST].ready })}
}

// osts returns the OSTs of the ranges.
func (s *orphanScope) osts() (osts []layout.OSTIndex) {
	for _, r := range s.ranges {
		osts = append(osts, r.OST)
	}
	slices.Sort(osts)
	return slices.Compact(osts)
}

// covers reports whether another scan would find the same. s may be nil.
func (s *orphanScope) covers(t orphanScope) bool {
	return s != nil && slices.Equal(s.ranges, t.ranges) &&
		s.view.equal(t.view, func(o ostState) ostState {
			return ostState{ready: o.ready, expected: o.expected, open: o.open && !o.up}
		})
}

// orphanScan is one scan.
type orphanScan struct {
	restorer *restorer
	orphanScope
	byFile map[fid.FID][]orphan
	// unlisted are the OSTs that are too old to list their objects.
	unlisted []layout.OSTIndex
	// awaited is an OST without which a file could not be decided.
	awaited atomic.Pointer[layout.OSTIndex]

	mu sync.Mutex
	// used has the objects of the ranges that a file has listed at any time during the scan. guarded by mu
	used map[layout.Stripe]bool
}

func contains(r osp.Kept, object layout.Stripe) bool {
	return r.OST == object.OST && r.First <= object.Object.ID && object.Object.ID <= r.Last
}

// reattach implements Healer.Reattach.
func (rs *restorer) reattach(ctx context.Context) error {
	if err := rs.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer rs.turn.Release(1)
	if rs.last.covers(rs.orphanScope()) {
		return nil
	}
	s, err := rs.scanOrphans(ctx, false)
	if _, restored := rs.objects.Restored(); err != nil || restored {
		return err
	}
	for _, r := range s.ranges { // Where files have taken everything, there is nothing to decide.
		if len(s.usedIn(r)) > 0 && rs.orphans().Objects[r.OST] == 0 {
			err = errors.Join(err, rs.objects.Forget(r))
		}
	}
	return err
}

func (rs *restorer) reattachInBackground(ctx context.Context) {
	if err := rs.reattach(ctx); err != nil && ctx.Err() == nil {
		rs.log.Warn("looking for the files of kept objects", "err", err)
		sleep(ctx, 5*idleTick)
	}
}

// scanOrphans lists the kept objects and gives them back to their files. With exact, on which the destruction of
// objects rests, it reads all inodes. Otherwise it reads those of the ranges' OSTs, if an object can have been
// reattached.
// Precondition: the turn is held.
func (rs *restorer) scanOrphans(ctx context.Context, exact bool) (*orphanScan, error) {
	ctx, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	s := &orphanScan{
		restorer: rs, orphanScope: rs.orphanScope(),
		byFile: map[fid.FID][]orphan{}, used: map[layout.Stripe]bool{},
	}
	rs.last = nil
	placed, err := s.list()
	if err == nil && exact {
		err = rs.files.Watch(ctx, s.noteUse)
	} else if err == nil && placed {
		err = rs.files.WatchOSTs(ctx, s.osts(), s.noteUse)
	}
	if err == nil && placed {
		err = s.eachFile(func(f fid.FID) error { return s.reattach(ctx, f) })
	}
	if err != nil {
		return nil, err
	}
	rs.last = new(s.orphanScope)
	s.count()
	return s, nil
}

// list fetches the objects of the ranges, and reports whether any has a placement.
func (s *orphanScan) list() (placed bool, err error) {
	for _, r := range s.ranges {
		err := s.restorer.objects.ListObjects(r, false, s.restorer.osts.link(r.OST).do, func(listed *wirepb.ListedObject) {
			object := listed.Object
			f := fid.FID{Seq: fid.Seq(object.OwnerSeq), OID: object.OwnerOid}
			s.byFile[f] = append(s.byFile[f], orphan{
				Stripe: layout.Stripe{OST: r.OST, Object: fid.ObjectID{Group: object.Group, ID: object.Id}},
				index:  layout.StripeIndex(object.Stripe), objectState: objectState{blocks: listed.Blocks},
				placement: listed.Placement,
			})
			placed = placed || listed.Placement != nil
		})
		if errors.Is(err, osp.ErrCannotList) {
			s.unlisted = append(s.unlisted, r.OST)
		} else if err != nil {
			return false, err
		}
	}
	return placed, nil
}

func (s *orphanScan) noteUse(_ fid.FID, _, now *layout.Layout) {
	if now == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range now.Objects {
		if slices.ContainsFunc(s.ranges, func(r osp.Kept) bool { return contains(r, c.Stripe) }) {
			s.used[c.Stripe] = true
		}
	}
}

// unused returns the objects that name a file, and that no file lists or has given up.
func (s *orphanScan) unused(f fid.FID) []orphan {
	s.mu.Lock()
	list := slices.DeleteFunc(slices.Clone(s.byFile[f]), func(o orphan) bool { return s.used[o.Stripe] })
	s.mu.Unlock()
	return slices.DeleteFunc(list, func(o orphan) bool { return s.restorer.objects.AwaitsDestroy(o.Stripe) })
}

// eachFile calls fn concurrently for the files that objects name. One failure does not hold up the other files.
func (s *orphanScan) eachFile(fn func(fid.FID) error) error {
	var all errgroup.Group
	all.SetLimit(reattachAtOnce)
	for f := range s.byFile {
		all.Go(func() error {
			err := errChanged
			for try := 0; try < giveUpAfter && errors.Is(err, errChanged); try++ {
				err = fn(f)
			}
			if err == nil || errors.Is(err, heal.ErrGone) {
				return nil
			}
			return fmt.Errorf("%v: %w", f, err)
		})
	}
	return all.Wait()
}

func (s *orphanScan) reattach(ctx context.Context, f fid.FID) error {
	orphans := slices.DeleteFunc(s.unused(f), func(o orphan) bool { return !o.placement.GetComplete() })
	file, err := s.restorer.files.File(f)
	if err != nil || len(orphans) == 0 {
		return nil // The scrub reports an inode that cannot be read.
	}
	r := reattachment{file: file, states: map[layout.Stripe]objectState{}}
	for c := range file.Layout.Objects {
		if o := s.view.osts[c.OST]; !o.ready {
			if o.expected || file.Writers || !s.restorer.mayDoWithout(c.OST) {
				s.awaited.Store(&c.OST)
				return nil // Another scan follows when the OST's state changes.
			}
			if o.deactivated {
				r.givenUp = append(r.givenUp, c.OST)
			}
			continue
		}
		state, err := s.restorer.copier.stat(file, c)
		if err != nil {
			return err
		}
		// What strake check has made in place of a missing object has a size, but was never written.
		state.missing = state.missing || (state.size > 0 && state.mtime == attr.Time{})
		if state.unfinished { // It has the mtime of its source, which may be an orphan, and counts as older than that.
			state.mtime = attr.Time{}
		}
		r.states[c.Stripe] = state
	}
	for _, o := range orphans { // After the look at the destroy log, which an object leaves only when it is gone.
		if o.objectState, err = s.restorer.copier.stat(file, layout.Copy{Stripe: o.Stripe}); err != nil {
			return err
		}
		if !o.missing {
			r.states[o.Stripe] = o.objectState
			r.orphans = append(r.orphans, o)
		}
	}
	l, taken := r.plan()
	if len(taken) == 0 {
		return nil
	}
	lacksHistory, err := s.restorer.hasUnknownSnapshot(r, &l, taken)
	if err != nil {
		return err
	}
	written := slices.ContainsFunc(taken, func(o orphan) bool { return o.writtenSince(file) })
	return s.restorer.files.Reattach(ctx, f, written, func(now *heal.File) error {
		if !sameData(file, now) || now.Ctime != file.Ctime {
			return errChanged
		}
		l.Gen = max(l.Gen+1, now.Layout.Gen)
		now.Foreign = lacksHistory
		for _, o := range taken {
			if o.placement.GetParity() != nil {
				continue
			}
			if o.placement != nil && !o.hasHistoryOf(file) {
				now.Foreign = true
			}
			if _, c := l.FindCopy(o.Stripe); c != nil && inSync(*c) {
				c.Since = l.Gen
			}
		}
		now.Layout = l
		return nil
	})
}

// hasUnknownSnapshot reports whether a component that takes parity back is in a snapshot for which none of its objects
// has a version. So it is on OSTs that have joined after the end of the backup's last snapshot. Snapshots show the
// present bytes of a coded component, and a snapshot that was destroyed after the backup may have had others. An OST
// that knows a snapshot to be destroyed causes an error, until the MDT has marked that as gone.
func (rs *restorer) hasUnknownSnapshot(r reattachment, l *layout.Layout, taken []orphan) (bool, error) {
	for i := range l.Components {
		if !slices.ContainsFunc(taken, func(o orphan) bool { return o.isParityOf(l, i) }) {
			continue
		}
		c := &l.Components[i]
		epochs, known, err := rs.files.Readers(r.file.FID, c.ID)
		if err != nil {
			return false, err
		}
		if !known { // Any snapshot may have the component.
			epochs = rs.epochs()
		}
		objects := slices.DeleteFunc(slices.Collect(c.Objects), func(o layout.Copy) bool { return !r.usable(o) })
		if len(epochs) == 0 || len(objects) == 0 {
			continue
		}
		p := rs.copier.newHistoryPass(r.file, objects, epochs)
		if _, err := p.describe(nil); err != nil {
			return false, fmt.Errorf("its parity waits until the OSTs have the list of snapshots: %w", err)
		}
		for version := range epochs {
			someVoid, someProof := false, false
			for member, o := range objects {
				sound := p.versions[member][version].Sound
				someVoid = someVoid || !sound
				// An object that was never written is sound in any snapshot.
				someProof = someProof || (sound && r.states[o.Stripe].size > 0)
			}
			if someVoid && !someProof {
				return true, nil
			}
		}
	}
	return false, nil
}

// mayDoWithout reports whether orphans may replace the copies on an OST that is down: it was given up, or has not
// been up since the restore. Any other may have newer objects than the orphans are.
func (rs *restorer) mayDoWithout(ost layout.OSTIndex) bool {
	o := rs.objects.OST(ost)
	if o == nil {
		return false
	}
	r, restored := rs.objects.Restored()
	seen := o.Surveyed() || slices.ContainsFunc(r.Kept, func(k osp.Kept) bool { return k.OST == ost })
	return o.Deactivated() || (restored && !seen)
}

func (s *orphanScan) count() {
	result := &Orphans{Objects: map[layout.OSTIndex]uint64{}, Bytes: map[layout.OSTIndex]uint64{}}
	for f := range s.byFile {
		for _, o := range s.unused(f) {
			result.Objects[o.OST]++
			result.Bytes[o.OST] += o.blocks * 512
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	result.Reattached = uint64(len(s.used))
	s.restorer.result.Store(result)
}

// usedIn returns the sorted ids of a range that files list.
func (s *orphanScan) usedIn(r osp.Kept) (ids []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for object := range s.used {
		if contains(r, object) {
			ids = append(ids, object.Object.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// claim implements Healer.Claim.
func (rs *restorer) claim(ctx context.Context, destroy bool, settle func(r osp.Kept, used []uint64) error) error {
	if err := rs.osts.awaitRecovery(ctx); err != nil {
		return err
	}
	if _, err := rs.osts.awaitOSTs(ctx, func(layout.OSTIndex) bool { return true }); err != nil {
		return err
	}
	if err := rs.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer rs.turn.Release(1)
	s, err := rs.scanOrphans(ctx, destroy)
	if err == nil && destroy {
		err = s.checkUnneeded(ctx)
	}
	if err != nil {
		return err
	}
	if ost := s.awaited.Load(); ost != nil {
		return fmt.Errorf("files with kept objects also have copies on OST%04x: start it, or close them and deactivate it",
			uint32(*ost))
	}
	var down error
	for _, r := range rs.objects.KeptRanges() {
		o := rs.objects.OST(r.OST)
		if o == nil {
			continue
		}
		switch st := o.Status(); {
		case destroy && st.Up && (!st.Mirrors || slices.Contains(s.unlisted, r.OST)):
			down = fmt.Errorf("%s is too old to tell whose objects it keeps, which may be the only copies of files: "+
				"upgrade strake on its OSS, or use --keep-orphans", st.Name)
		case slices.Contains(s.ranges, r), st.Up && !st.Mirrors: // The second is too old to have reattached objects.
			if err := settle(r, s.usedIn(r)); err != nil {
				return err
			}
		case st.Active:
			down = fmt.Errorf("%s is down, and its objects are still kept: start it, or run lctl deactivate -P %[1]s", st.Name)
		}
	}
	rs.result.Store(&Orphans{})
	return down
}

// checkUnneeded refuses the destruction of objects whose files exist, and are not whole without them.
func (s *orphanScan) checkUnneeded(ctx context.Context) error {
	var mu sync.Mutex
	var needy []fid.FID
	err := s.eachFile(func(f fid.FID) error {
		if f.IsZero() || len(s.unused(f)) == 0 {
			return nil
		}
		err := s.restorer.copier.checkWhole(ctx, f)
		if err == nil || errors.Is(err, errChanged) || errors.Is(err, heal.ErrGone) {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		needy = append(needy, f)
		return ctx.Err()
	})
	if err != nil || len(needy) == 0 {
		return err
	}
	slices.SortFunc(needy, fid.FID.Compare)
	var names []string
	for _, f := range needy[:min(len(needy), namedMax)] {
		names = append(names, s.restorer.nameOf(f))
	}
	return fmt.Errorf("nothing was destroyed: kept objects may be the last copies of %d files, such as %s. Start all OSTs, "+
		"or remove these files, or run --keep-orphans and then strake check --repair, which puts the objects into lost+found",
		len(needy), strings.Join(names, ", "))
}

// countOrphans implements Healer.CountOrphans.
func (rs *restorer) countOrphans(ctx context.Context, ost layout.OSTIndex) (n int, err error) {
	ctx, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	everything := orphanScope{rs.osts.refresh(), []osp.Kept{{OST: ost, First: 1, Last: math.MaxUint64}}}
	s := &orphanScan{restorer: rs, orphanScope: everything, byFile: map[fid.FID][]orphan{}, used: map[layout.Stripe]bool{}}
	if err := rs.files.Watch(ctx, s.noteUse); err != nil {
		return 0, err
	}
	if _, err := s.list(); err != nil {
		return 0, err
	}
	for f := range s.byFile {
		for _, o := range s.unused(f) { // An object leaves the destroy log only when it is gone, so look again.
			one := osp.Kept{OST: ost, First: o.Object.ID, Last: o.Object.ID}
			if err := rs.objects.ListObjects(one, false, rs.osts.link(ost).do, func(*wirepb.ListedObject) { n++ }); err != nil {
				return 0, err
			}
		}
	}
	return n, nil
}
