package lov

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/status"
)

// EndLock keeps every other append, of any client, away from a file between several appends of its own. The kernel splits a write(2) that goes through
// its page cache, and the parts of one record must stay together. One goroutine uses it at a time.
type EndLock struct {
	p *pins
}

// LockEnd locks the end of the file until Unlock. The room bytes behind the end get their objects first, because that cannot be asked for with locks pinned.
func (f *File) LockEnd(ctx context.Context, room uint64) (*EndLock, error) {
	if err := f.tail.own(ctx); err != nil {
		return nil, f.fail(err)
	}
	for need := (extent.Extent{}); ; {
		v, err := f.use(ctx, need, extent.Extent{})
		if err != nil {
			f.tail.disown()
			return nil, err
		}
		p := v.takePins()
		if need, err = p.lockEnd(ctx, room); err == nil && need.Empty() {
			return &EndLock{p}, nil
		}
		p.give()
		f.done(v)
		if err != nil && !v.finish(ctx, err, extent.Extent{}) {
			f.tail.disown()
			return nil, err
		}
	}
}

// lockEnd pins the whole file. need is where objects are missing behind its end, empty for nowhere.
func (p *pins) lockEnd(ctx context.Context, room uint64) (need extent.Extent, err error) {
	v, f := p.v, p.v.f
	p.all(v.objects)
	if err := p.lock(ctx, askWrite, extent.Extent{}); err != nil {
		return need, err
	}
	if err := f.enter(ctx, v); err != nil {
		return need, err
	}
	defer f.gate.leave()
	end, err := p.end(ctx)
	if behind := (extent.Extent{Start: end, End: end + room}); err == nil && f.follow.from != nil && v.unwritable(behind) {
		need = behind
	}
	return need, err
}

// Append is File.Append under the lock, which stays. Precondition: all appends together are no longer than LockEnd's room.
func (l *EndLock) Append(ctx context.Context, data [][]byte, mtime attr.Time, h How) (off uint64, n int, err error) {
	v := l.p.v
	if err := v.f.TakeError(); err != nil {
		return 0, 0, err
	}
	w := writing{v: v, data: data, mtime: mtime, exempt: h.Exempt, who: h.Standing}
	for _, b := range data {
		w.n += uint64(len(b))
	}
	var need extent.Extent
	if n, err = w.appendUnder(ctx, l.p, &need); err == nil && !need.Empty() {
		err = v.f.fail(status.Errorf(status.IO, "the file has grown under the lock of its end"))
	}
	return w.off, n, err
}

// Unlock ends the lock.
func (l *EndLock) Unlock() {
	v := l.p.v
	l.p.give()
	v.f.done(v)
	v.f.tail.disown()
}

// EndIsLocked reports whether an append is under way, or an EndLock exists.
func (f *File) EndIsLocked() bool {
	if !f.tail.sem.TryAcquire(1) {
		return true
	}
	f.tail.leave()
	return false
}
