package lov

import (
	"cmp"
	"context"
	"sync"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/handover"
)

// outcomes is what a change has come to on each member of a mirror.
type outcomes [layout.MaxCopies]error

// errSettled refuses a change by a client that the MDT no longer counts as a writer.
var errSettled = status.Errorf(status.IO, "lov: the MDT does not know that this mirrored file is being written: open it again")

// beginChange notes that the members owe a change, until endChange.
func (m *mirror) beginChange() error {
	if !m.v.layout.Unsettled {
		return errSettled
	}
	for _, o := range m.members {
		if gen := m.v.layout.Gen; o.gen.Load() != gen {
			o.gen.Store(min(gen, o.owedSince()))
		}
		o.changes.Add(1)
	}
	return nil
}

func (m *mirror) endChange() {
	for _, o := range m.members {
		o.changes.Add(-1)
	}
}

// written iterates over the members that a change has to reach, beginning with one that is in sync.
func (m *mirror) written(yield func(int, *member) bool) {
	for k := range m.members {
		if i := (m.primary + k) % len(m.members); !m.members[i].Excused() && !yield(i, m.members[i]) {
			return
		}
	}
}

// onAll runs fn for those members in parallel.
func (m *mirror) onAll(fn func(i int, o *member) error) (out outcomes) {
	var g sync.WaitGroup
	for i, o := range m.written {
		g.Go(func() { out[i] = fn(i, o) })
	}
	g.Wait()
	return out
}

// reconcile makes one outcome of a change's: it has succeeded if a copy in sync has it, and the MDT gives up all that do not. Otherwise the
// copies may differ in the bytes of this call, and the MDT has them compared.
func (m *mirror) reconcile(ctx context.Context, out *outcomes) (err error) {
	succeeded := false
	for i := range m.written {
		isReadable := out[i] == nil && m.readable.has(i)
		succeeded = succeeded || isReadable
	}
	for i, o := range m.written {
		if out[i] != nil && !(succeeded && ctx.Err() == nil && o.failNow(ctx)) {
			err = cmp.Or(err, out[i])
		}
	}
	if err == nil && !succeeded {
		err = errUncovered
	}
	if err != nil {
		m.v.f.Unsure()
		m.v.f.askComparison()
	}
	return err
}

// failBefore gives err to the members whose turn came before that of member last.
func (m *mirror) failBefore(last int, out *outcomes, err error) {
	for i := range m.written {
		if i == last {
			return
		}
		out[i] = cmp.Or(out[i], err)
	}
}

// isRefusal reports whether err says that there is no room.
func isRefusal(err error) bool {
	kind := status.Of(err)
	return kind == status.Quota || kind == status.NoSpace
}

func (m *mirror) write(ctx context.Context, sp *span, w writing, c layout.Chunk, b []byte) (n int, err error) {
	f, fitting := m.v.f, b[:min(uint64(len(b)), layout.MaxObjectSize-min(c.ObjectOffset, layout.MaxObjectSize))]
	if len(fitting) == 0 {
		return 0, f.fail(status.FileTooBig)
	}
	e := extent.Extent{Start: c.FileOffset, End: c.FileOffset + uint64(len(fitting))}
	if err := f.writes.lock(ctx, e); err != nil {
		return 0, f.fail(err)
	}
	defer f.writes.unlock(e)
	if err := m.beginChange(); err != nil {
		return 0, err
	}
	defer m.endChange()
	q := copyWrite{m: m, pins: sp.pin.copies, b: fitting, off: c.ObjectOffset, source: w.source(), through: w.through}
	if first := m.members[m.primary]; w.through && (w.exempt || (first.found.Load() && !first.Limited())) {
		n, err = q.atOnce(ctx)
	} else {
		n, err = q.inTurn(ctx)
	}
	for i := range m.written {
		w.accepted(c, n, &q.pins.pins[i])
	}
	if err == nil && n < len(b) {
		err = f.fail(status.FileTooBig)
	}
	return n, err
}

// copyWrite is one write to all copies.
type copyWrite struct {
	m       *mirror
	pins    *copyPins
	b       []byte
	off     uint64
	source  osc.Source
	through bool
}

// to writes to one member.
func (q copyWrite) to(ctx context.Context, i int) (int, error) {
	o := q.m.members[i]
	w := o.Await(ctx, osc.ToWrite|osc.Insistent, nil)
	defer w.End()
	q.source.Lock = q.pins.pins[i].Handle()
	if q.through {
		return o.WriteThrough(w, q.b, q.off, q.source)
	}
	return o.Write(w, q.b, q.off, q.source)
}

// follow writes what another copy has accepted, past the owner's limit if need be. It tries within the limit first, so that the quota
// master hears of every copy's need.
func (q copyWrite) follow(ctx context.Context, i int) error {
	n, err := q.to(ctx, i)
	if status.Of(err) != status.Quota {
		return err
	}
	if q.b, q.off, q.source.Exempt = q.b[n:], q.off+uint64(n), true; len(q.b) == 0 {
		return nil
	}
	_, err = q.to(ctx, i)
	return err
}

// inTurn lets the first copy decide how much the owner's limit allows. If its disk is full, another copy in sync that takes more
// stands in for it.
func (q copyWrite) inTurn(ctx context.Context) (int, error) {
	var out outcomes
	var refusal error
	whole := q
	decided := false
	for i := range q.m.written {
		switch {
		case !decided:
			var n int
			if n, out[i] = q.to(ctx, i); isRefusal(out[i]) {
				q.b = q.b[:n]
				refusal = out[i]
				out[i] = nil
			}
			decided = out[i] == nil
		case status.Of(refusal) == status.NoSpace && q.m.readable.has(i):
			n, err := whole.to(ctx, i)
			if n > len(q.b) && (err == nil || isRefusal(err)) {
				q.m.failBefore(i, &out, refusal)
				q.b = whole.b[:n]
				refusal = err
			} else if n < len(q.b) || !isRefusal(err) {
				out[i] = err
			}
		case len(q.b) > 0:
			out[i] = q.follow(ctx, i)
		}
	}
	if status.Of(refusal) == status.NoSpace { // That OST may have written a part of the rest.
		q.m.v.f.Unsure()
		q.m.v.f.askComparison()
	}
	if err := q.m.reconcile(ctx, &out); err != nil {
		return 0, err
	}
	return len(q.b), refusal
}

// atOnce writes through to all copies in parallel. One that has no room is given up, since the others have the bytes by then.
func (q copyWrite) atOnce(ctx context.Context) (int, error) {
	handover.WillWait(ctx)
	out := q.m.onAll(func(i int, _ *member) error { return q.follow(ctx, i) })
	if err := q.m.reconcile(ctx, &out); err != nil {
		return 0, err
	}
	return len(q.b), nil
}

func (m *mirror) truncate(sp *span, mtime attr.Time) error {
	if err := m.beginChange(); err != nil {
		return err
	}
	defer m.endChange()
	out := m.onAll(func(i int, o *member) error { return o.Truncate(sp.e.Start, mtime, &sp.pin.copies.pins[i]) })
	return m.reconcile(context.Background(), &out)
}

func (m *mirror) fallocate(sp *span, mode uint32, mtime attr.Time) error {
	if err := m.beginChange(); err != nil {
		return err
	}
	defer m.endChange()
	var out outcomes
	decided := false
	for i, o := range m.written {
		lock := sp.pin.copies.pins[i].Handle()
		out[i] = o.Fallocate(mode, sp.e, mtime, lock)
		if !decided && (status.Of(out[i]) == status.Quota || status.Of(out[i]) == status.NotSupport) {
			m.v.f.askComparison()
			return out[i]
		}
		if status.Of(out[i]) == status.Quota {
			out[i] = o.Fallocate(mode|Exempt, sp.e, mtime, lock)
		}
		decided = decided || out[i] == nil
	}
	err := m.reconcile(context.Background(), &out)
	if err == nil && mode&KeepSize == 0 {
		sp.pin.Wrote(sp.e.End)
	}
	return err
}

// sync makes every copy durable that the MDT does not give up. Those of a settled file are durable already.
func (m *mirror) sync(ctx context.Context) error {
	if !m.v.layout.Unsettled {
		return nil
	}
	handover.WillWait(ctx)
	out := m.onAll(func(_ int, o *member) error {
		if !o.found.Load() {
			return errUnknownOST
		}
		w := o.Await(ctx, osc.ToWrite|osc.OnDisk, nil)
		defer w.End()
		return o.Sync(w)
	})
	if err := ctx.Err(); err != nil {
		return m.v.f.fail(err)
	}
	return m.reconcile(ctx, &out)
}

func (m *mirror) dirty() bool {
	for _, o := range m.written {
		if o.Dirty() > 0 {
			return true
		}
	}
	return false
}

func (m *mirror) flush(ctx context.Context, _ flushMode) error {
	return m.awaitWrites(ctx, func(ctx context.Context, o *osc.Object) error { return o.Flush(ctx, extent.Extent{End: extent.EOF}) })
}

// awaitWrites also waits until the MDT has decided on the writes that have failed.
func (m *mirror) awaitWrites(ctx context.Context, fn func(context.Context, *osc.Object) error) error {
	for _, o := range m.written {
		if o.found.Load() && o.Holds() {
			w := o.Await(ctx, osc.ToWrite, nil)
			err := fn(w, &o.Object)
			if !w.End() && err != nil {
				return err
			}
		}
	}
	return m.v.f.awaitDecisions(ctx)
}

// awaitKilled has nothing to wait for: a lockless write from before the stripe had copies is ahead of the layout fence,
// or refused by it.
func (m *mirror) awaitKilled(context.Context) error { return nil }

func (m *mirror) start(e extent.Extent) {
	for _, o := range m.members {
		o.start(e)
	}
}

func (m *mirror) setSpace(size, blocks uint64, sure bool) {
	for _, o := range m.members {
		o.setSpace(size, blocks, sure)
	}
}

func (m *mirror) hide(c *osc.Curtain) {
	for _, o := range m.members {
		o.Hide(c)
	}
}

func (m *mirror) show(c *osc.Curtain) {
	for _, o := range m.members {
		o.Show(c)
	}
}
