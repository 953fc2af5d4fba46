package lov

import (
	"context"
	"errors"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/status"
)

// Append writes data, one piece behind the other, at the end of the file as it is when nobody else can change it, and returns
// where that was and how many bytes were accepted. It is one with respect to every other call of every client. Otherwise as
// Write. It locks all objects from start to end. Where it can guess the end, only those that get bytes are locked for writing: the read
// locks on the others keep the size still, and stay cached on every client.
func (f *File) Append(ctx context.Context, data [][]byte, mtime attr.Time, h How) (off uint64, n int, err error) {
	if err := f.TakeError(); err != nil {
		return 0, 0, err
	}
	if err := f.tail.own(ctx); err != nil {
		return 0, 0, f.fail(err)
	}
	defer f.tail.disown()
	w := writing{data: data, mtime: mtime, through: h.Direct, exempt: h.Exempt, who: h.Standing}
	for _, b := range data {
		w.n += uint64(len(b))
	}
	need := extent.Extent{}
	expected := f.Size()
	if !f.truth() {
		expected = max(expected, h.LikelyEnd)
	}
	for short, guesses := false, 0; ; {
		if w.v, err = f.use(ctx, need, extent.Extent{}); err != nil {
			return 0, 0, err
		}
		locked, target := w.v.stripes, extent.Extent{End: extent.EOF}
		if short || expected < w.v.prefixEnd {
			locked = w.v.objects
		} else if guesses < endGuesses {
			target = extent.Extent{Start: expected, End: expected + w.n}
		}
		n, err = w.append(ctx, locked, target, &need)
		f.done(w.v)
		if errors.Is(err, errEndMoved) {
			expected = w.off
			guesses++
			continue
		}
		if short = errors.Is(err, errShort); short || w.v.finish(ctx, err, extent.Extent{}) && n == 0 {
			continue
		}
		if need.Empty() {
			return w.off, n, err
		}
	}
}

// errShort ends an append that has not locked the prefix, and finds that the file ends there.
var errShort = errors.New("lov: the file ends in its prefix")

// errEndMoved ends an append that finds the end of the file on an object which it has locked only for reading.
var errEndMoved = errors.New("lov: the file ends on another object")

// endGuesses is how often an append guesses where the file ends, before it locks all objects for writing.
const endGuesses = 2

// append locks slots and writes at the end of the file. The slots with bytes of target get write locks, and the others read locks.
// If it finds that objects are missing there, need says where, and otherwise need is empty.
func (w *writing) append(ctx context.Context, slots []slot, target extent.Extent, need *extent.Extent) (n int, err error) {
	*need = extent.Extent{}
	p := w.v.takePins()
	defer p.give()
	p.all(slots)
	for i := range p.list {
		sp := &p.list[i]
		sp.sizeOnly = target.End != extent.EOF && !sp.c.Coded() && sp.extentOf(target).Empty()
	}
	if err := p.lock(ctx, askWrite, extent.Extent{}); err != nil {
		return 0, err
	}
	return w.appendUnder(ctx, p, need)
}

// appendUnder is append with all objects locked in p.
func (w *writing) appendUnder(ctx context.Context, p *pins, need *extent.Extent) (n int, err error) {
	f := w.v.f
	if err := f.enter(ctx, w.v); err != nil {
		return 0, err
	}
	defer f.gate.leave()
	if err := w.stands(); err != nil {
		return 0, err
	}
	if w.off, err = p.end(ctx); err != nil || w.n == 0 {
		return 0, err
	}
	if w.off < w.v.prefixEnd && len(p.list) < len(w.v.objects) {
		return 0, errShort
	}
	if w.off > attr.SizeMax || w.n > attr.SizeMax-w.off {
		return 0, f.fail(status.FileTooBig)
	}
	whole := extent.Extent{Start: w.off, End: w.off + w.n}
	if f.follow.from != nil && w.v.unwritable(whole) {
		*need = whole
		return 0, nil
	}
	for i := range p.list {
		if sp := &p.list[i]; sp.sizeOnly && !sp.extentOf(whole).Empty() {
			return 0, errEndMoved
		}
	}
	f.changed(w.mtime)
	if w.pages = whole; w.through { // the kernel does not know where its pages' bytes went
		w.pages = extent.Extent{}
	}
	return w.under(ctx, p)
}
