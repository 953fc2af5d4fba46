package lov

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file keeps a file's layout up to date. A component gets its objects when it is first written, and whoever has them made changes
// the layout for all clients. Calls on a file whose every byte has its object, as a plain one's, look at one flag, until its layout's lock goes.

// Layouts knows what layout a file has.
type Layouts interface {
	// Layout calls take with the file's layout as it is. sure: nobody else changes it until take has returned and Expire was told. Bytes of
	// need get their objects before; an empty need only asks. take keeps the layout. With a need ctx never ends, but Layout must come to an end
	// with the mount.
	Layout(ctx context.Context, f fid.FID, need extent.Extent, take func(l *layout.Layout, sure bool) error) error
}

// following is what a File knows of changes of its layout.
type following struct {
	from Layouts // nil: the layout stays as it is; set before the File is shared

	// left counts whole views that are not the file's any more: calls that rely on one are not among users. Of the first emptied ones no call is
	// inside any more. guarded by File.objMu
	left, emptied uint64
	// lapses counts the times that the layout's lock was recalled or lost. What a call has read of a copy meanwhile may be stale.
	lapses atomic.Uint32
	// expiring counts the calls of Expire that wait for users.
	expiring atomic.Int32
	// extending says that the change under way is that of extendAhead. It changes with mu held.
	extending atomic.Bool
	// thawRefused is when the MDT last refused a thaw.
	thawRefused atomic.Pointer[time.Time]

	mu sync.Mutex
	// sure says that the view is the layout as the MDT has it, and that Expire comes before that changes. guarded by mu
	sure bool
	// doubts counts the calls of Doubt: what was answered before one counts for nothing after it. guarded by mu
	doubts uint64
	// heeded is doubts as it was when loose pages were dropped for them. guarded by mu
	heeded uint64
	// users counts calls that rely on a view that is not whole. guarded by mu
	users int
	// changing says that a call of this client asks for the layout or changes it: no other one begins to rely on it. guarded by mu
	changing bool
	// holes covers what the kernel may have pages of that lie on no object. They are right while sure is. guarded by mu
	holes extent.Extent
	// refusal is why the last READ of mappable pages has got no objects for them; nil if none has failed. guarded by mu
	refusal error
	// noted counts what was added to holes. guarded by mu
	noted uint64
	wake  handover.Cond // guarded by mu: broadcast when any of these changed
}

const (
	// expireWait bounds how long the lock on a layout stays for calls that rely on it. They wait for OSTs, one of which may be away,
	// and the MDT would evict a client that keeps it for ever.
	expireWait = 30 * time.Second
	// needsMax bounds how often a call asks for the same objects: somebody may take them away as often.
	needsMax = 8
)

// Follow makes the file's layout that which from knows. sure says that it is so now, and that Expire will tell of its end.
// Precondition: nobody else knows the File yet.
func (f *File) Follow(from Layouts, sure bool) {
	f.follow.from, f.follow.sure = from, sure
	v := f.view.Load()
	v.whole = v.whole && sure
}

// Whole reports whether every byte that the file can ever have is known to have its object. If not, calls may ask for the layout, and whoever
// makes one has no lock of the MDT pinned, or Holds the file before.
func (f *File) Whole() bool { return f.view.Load().whole }

// Held is a file whose layout stays as it is until End.
type Held struct {
	f *File
	v *view
}

// Hold keeps the layout as it is. Who pins a lock of the MDT and asks for the size under it has to hold the file before: else he might wait
// for one who changes the layout and waits for that lock.
func (f *File) Hold(ctx context.Context) (Held, error) {
	v, err := f.hold(ctx, extent.Extent{}, extent.Extent{})
	return Held{f, v}, err
}

// End ends a Hold that has succeeded.
func (h Held) End() { h.f.done(h.v) }

// Glimpse is File.Glimpse.
func (h Held) Glimpse(ctx context.Context) (Sizes, error) {
	if err := h.v.ready(); err != nil {
		return Sizes{}, err
	}
	if h.v.volatile {
		ctx = unyielding{ctx}
	}
	return h.v.glimpseNow(ctx)
}

// use begins a call on the file's bytes, with the layout as it is: done ends it. Those of need have their objects and may be
// written, as far as the layout reaches. held is what the kernel keeps locked meanwhile, empty for nothing.
func (f *File) use(ctx context.Context, need, held extent.Extent) (*view, error) {
	if err := f.awaitPostponed(ctx, extent.Extent{End: extent.EOF}, held); err != nil {
		return nil, err
	}
	v, err := f.hold(ctx, need, held)
	if err != nil {
		return nil, err
	}
	if err := v.ready(); err != nil {
		f.done(v)
		return nil, err
	}
	return v, nil
}

// hold is use for a call that may do without some OST.
func (f *File) hold(ctx context.Context, need, held extent.Extent) (*view, error) {
	v := f.view.Load()
	if v.whole || f.follow.from == nil {
		return v, nil
	}
	v, err := f.relyUnsealed(ctx, need, held)
	if err != nil {
		return nil, f.fail(err)
	}
	return v, nil
}

// done ends what use began.
func (f *File) done(v *view) {
	if v.whole || f.follow.from == nil {
		return
	}
	f.follow.end()
}

// outside begins a request without a lock on a whole file, which goes past the gate: whoever changes the layout waits for it too. It reports
// false when the view is not the file's any more. end ends it.
func (f *File) outside(v *view) bool {
	l := &f.follow
	l.mu.Lock()
	defer l.mu.Unlock()
	if v.left() {
		return false
	}
	l.users++
	return true
}

// end takes back one of users.
func (l *following) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.users--; l.users == 0 {
		l.wake.Broadcast()
	}
}

// rely is use for a file that is not whole.
func (f *File) rely(ctx context.Context, need, held extent.Extent) (*view, error) {
	l := &f.follow
	l.mu.Lock()
	defer l.mu.Unlock()
	if v := f.view.Load(); l.sure && !l.changing && !v.whole && v.layout.Missing(need) == 0 {
		l.users++
		return v, nil
	}
	if !held.Empty() {
		f.set.kernel.Hold(f.fid, held)
		defer f.set.kernel.Free(f.fid, held)
	}
	var wait mdc.OSTWait
	for asked := 0; ; {
		v := f.view.Load()
		switch {
		case v.whole:
			return v, nil
		case l.changing:
			if err := l.wake.Wait(ctx, &l.mu); err != nil {
				return nil, err
			}
		case v.layout.Missing(need) != 0:
			if asked++; asked > needsMax {
				return nil, status.Errorf(status.Again, "the MDT gives no objects to bytes %d to %d", need.Start, need.End)
			}
			err := f.changeLocked(ctx, false, func() error { return f.ask(context.Background(), need, nil) })
			if status.Of(err) == status.NoOST && f.set.mdc != nil { // The rest of the file stays usable meanwhile.
				asked--
				l.mu.Unlock()
				err = f.set.mdc.AwaitOST(ctx, &wait, err)
				l.mu.Lock()
			}
			if err != nil {
				return nil, err
			}
		case !l.sure:
			v, err := f.askLocked(ctx)
			if err != nil {
				return nil, err
			}
			if v.layout.Missing(need) == 0 {
				return v, nil
			}
			if !v.whole {
				l.users--
			}
		default:
			l.users++
			return v, nil
		}
	}
}

// askLocked asks for the layout, for a call that relies on what is answered.
func (f *File) askLocked(ctx context.Context) (v *view, err error) {
	l := &f.follow
	l.changing = true
	if doubts := l.doubts; doubts != l.heeded { // A loose page that the answer gives an object would be written whole.
		if err := f.dropLocked(ctx, true); err != nil {
			l.changedLocked()
			return nil, err
		}
		l.heeded = doubts
	}
	l.mu.Unlock()
	err = f.ask(ctx, extent.Extent{}, &v)
	l.mu.Lock()
	l.changing = false
	if err != nil && v != nil && !v.whole {
		l.users--
	}
	l.wake.Broadcast()
	return v, err
}

// ask asks for the layout and takes it over. user, if not nil, gets the view, and counts as a call that relies on it before the layout can
// change again.
// Precondition: changing is set, and mu not held.
func (f *File) ask(ctx context.Context, need extent.Extent, user **view) error {
	l := &f.follow
	l.mu.Lock()
	doubts := l.doubts
	l.mu.Unlock()
	return l.from.Layout(ctx, f.fid, need, func(n *layout.Layout, sure bool) error {
		v := f.takeOver(n, sure)
		l.mu.Lock()
		l.sure = sure && l.doubts == doubts
		doubted := !l.sure
		l.mu.Unlock()
		if doubted { // perhaps before the view was there
			f.unwhole()
			v = f.view.Load()
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if user != nil {
			*user = v
			if !v.whole {
				l.users++
			}
		}
		return nil
	})
}

// takeOver makes n the file's layout. Unless it is sure, later calls ask for it again, whole or not.
func (f *File) takeOver(n *layout.Layout, sure bool) *view {
	f.objMu.Lock()
	old := f.view.Load()
	v := old
	if all := sure && whole(n); n.Gen != old.layout.Gen || old.whole != all || slices.ContainsFunc(old.members, (*member).Excused) {
		v = f.viewLocked(n)
		v.whole = all
		f.view.Store(v)
	}
	f.objMu.Unlock()
	if v != old && len(old.members) > 0 {
		kept := v.byObject()
		for _, m := range old.members {
			if kept[m.at] != m {
				m.drop(n)
			}
		}
	}
	return v
}

// Change runs change, which changes the layout at the MDT, while no call of this client relies on it and nothing is dirty; later calls ask
// for the layout anew. When ctx ends before, change has not run, or goes on by itself. It has to come to an end with the mount.
func (f *File) Change(ctx context.Context, change func() error) error {
	l := &f.follow
	if l.from == nil {
		return change()
	}
	if err := f.AwaitMerged(ctx); err != nil {
		return err
	}
	if err := f.open(ctx); err != nil {
		return f.fail(err)
	}
	if err := f.view.Load().flushAll(ctx); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.changing {
		if err := l.wake.Wait(ctx, &l.mu); err != nil {
			return f.fail(err)
		}
	}
	return f.changeLocked(ctx, true, func() error {
		err := f.view.Load().flushAll(context.Background()) // what was written since
		if err == nil {
			err = change()
		}
		f.Doubt()
		return err
	})
}

// changeLocked runs what changes the layout at the MDT when no call relies on it and the kernel has no page of a hole; or, where objects may be
// replaced, of anything. A request that nobody waits for any more could change it later, and nobody would tell this client of its own change:
// so it goes on when ctx ends, and keeps the others out.
// Precondition: l.mu is held, and changing is not set.
func (f *File) changeLocked(ctx context.Context, replaces bool, change func() error) error {
	l := &f.follow
	l.changing = true
	err := l.drainLocked(ctx)
	if err == nil {
		if replaces {
			l.holes = extent.Extent{End: extent.EOF}
		}
		err = f.dropLocked(ctx, !replaces)
	}
	if err != nil {
		l.changedLocked()
		return err
	}
	done := make(chan error, 1)
	f.set.running.Go(func() {
		err := change()
		l.mu.Lock()
		defer l.mu.Unlock()
		if err != nil {
			l.sure = false
		}
		l.changedLocked()
		done <- err
	})
	l.mu.Unlock()
	defer l.mu.Lock()
	handover.WillWait(ctx)
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// drainLocked waits until no call relies on the view.
func (l *following) drainLocked(ctx context.Context) error {
	for l.users > 0 {
		if err := l.wake.Wait(ctx, &l.mu); err != nil {
			return err
		}
	}
	return nil
}

func (l *following) changedLocked() {
	l.changing = false
	l.wake.Broadcast()
}

// Expire tells that others may change the layout from when it returns. It waits for the calls that rely on it, drops what the kernel has of
// holes, and writes back what is dirty, because objects may be replaced: with all, every page that the kernel
// has goes. It gives up after a while, or with ctx: an OST may be away.
func (f *File) Expire(ctx context.Context, all bool) {
	l := &f.follow
	if l.from == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, expireWait)
	defer cancel()
	_ = f.open(ctx) // It has given up.
	l.mu.Lock()
	l.sure = false
	l.lapses.Add(1)
	l.expiring.Add(1)
	for l.users > 0 && !l.sure && l.wake.Wait(ctx, &l.mu) == nil {
	}
	l.expiring.Add(-1)
	newer := l.sure // it lies under a newer lock already, whose Expire is to come
	if !newer {
		if all {
			l.holes = extent.Extent{End: extent.EOF}
		}
		_ = f.dropLocked(ctx, !all) // as above
	}
	l.mu.Unlock()
	if v := f.view.Load(); !newer && v.ready() == nil {
		_ = v.flushAll(ctx) // What is lost is told to the file.
	}
}

// open makes the calls of a whole file ask for the layout too, and waits for those inside. One that is about to come in begins again.
func (f *File) open(ctx context.Context) error {
	l := &f.follow
	left, inside := f.unwhole()
	if !inside {
		return nil
	}
	if err := f.gate.own(ctx); err != nil {
		return err
	}
	f.gate.disown()
	f.objMu.Lock()
	defer f.objMu.Unlock()
	l.emptied = max(l.emptied, left)
	return nil
}

// unwhole makes later calls of a whole file ask for the layout. It tells how many whole views the file has left, and whether calls may be inside
// that rely on one of them.
func (f *File) unwhole() (left uint64, inside bool) {
	f.objMu.Lock()
	defer f.objMu.Unlock()
	l := &f.follow
	if v := f.view.Load(); v.whole {
		v = f.viewLocked(v.layout)
		v.whole = false
		f.view.Store(v)
		l.left++
	}
	return l.left, l.emptied < l.left
}

// Doubt tells that the layout may have changed already: no later call relies on it before it was asked for. It does not wait.
func (f *File) Doubt() {
	l := &f.follow
	if l.from == nil {
		return
	}
	l.mu.Lock()
	l.sure = false
	l.doubts++
	l.lapses.Add(1)
	l.mu.Unlock()
	f.unwhole()
}
