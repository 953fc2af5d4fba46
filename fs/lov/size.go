package lov

import (
	"context"
	"sync"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
)

// errMissingObject fails a read that would end at a size which nobody knows.
var errMissingObject = status.Errorf(status.IO, "lov: an OST does not have one of the file's objects: run 'strake check'")

// truth reports whether the size kept here is the file's.
func (f *File) truth() bool { return f.exclusive.Load() || !f.locked.Load() }

// within is how many of n bytes from off are inside the file; the prefix is not asked. last is the span of the last byte, with its lock pinned, nil
// when no object holds it; only says that the file has no other object.
//
// In a file that others may change, the object's size as the lock tells it is enough for bytes in front of it: nobody else can
// cut them off while the lock is held. For others all objects are asked.
func (v *view) within(ctx context.Context, off, n uint64, last *span) (uint64, error) {
	f, size := v.f, uint64(0)
	if f.truth() {
		size = f.Size()
	} else {
		if last != nil {
			_, at := last.c.Locate(off + n - 1)
			have, exact, known := last.pin.Size()
			if last.c.Coded() {
				have, exact, known = last.c.LengthAt(last.s), true, true
			}
			switch {
			case known && at < have:
				return n, nil
			case known && exact && len(v.stripes) == 1:
				size = last.c.FileSize(last.s, have)
				return min(n, size-min(size, off)), nil
			}
		}
		s, err := v.glimpse(ctx)
		if err != nil {
			return 0, err
		}
		if size = s.Size; s.Missing && off+n > size {
			return 0, errMissingObject
		}
	}
	return min(n, size-min(size, off)), nil
}

// Sizes is what a glimpse tells of a file: bytes, blocks of 512 bytes, time of the newest change of data, and of any change.
type Sizes struct {
	Size, Blocks uint64
	// Written is Blocks without the DoM component's, and without what dirty data is guessed to take. BlocksAt orders: of two, the higher one is of the newer Written.
	Written, BlocksAt uint64
	Mtime, Ctime      attr.Time
	// Held says that locks which were held already told it, on all objects: no OST was asked.
	Held bool
	// Missing says that an OST does not have one of the objects, so the file may have been longer.
	Missing bool
	sum     uint64 // of what the objects' sizes make of the file's
}

// Glimpse asks what is the file's size now, on all OSTs in parallel, with what any client has not written back yet. A lock
// held on a whole object answers without a request. It waits for no lock but the layout's and the DoM component's. Size is from then on what it found, if
// no other call changed it meanwhile.
func (f *File) Glimpse(ctx context.Context) (Sizes, error) {
	for {
		lapses := f.follow.lapses.Load()
		v, err := f.use(ctx, extent.Extent{}, extent.Extent{})
		if err != nil {
			return Sizes{}, err
		}
		s, err := v.glimpseNow(ctx)
		f.done(v)
		if !v.left() && !v.lapsed(lapses) && (err == nil || !v.finish(ctx, err, extent.Extent{})) {
			return s, err
		}
	}
}

// glimpseNow is Glimpse with the layout at hand.
func (v *view) glimpseNow(ctx context.Context) (Sizes, error) {
	if v.prefixEnd > 0 {
		return v.glimpseWithPrefix(ctx)
	}
	return v.glimpseInside(ctx, nil)
}

// glimpseInside asks the stripes, and the prefix if its span is given, and enters the size if that is enough to know it.
func (v *view) glimpseInside(ctx context.Context, prefix []span) (Sizes, error) {
	f := v.f
	if err := f.gate.share(ctx); err != nil {
		return Sizes{}, f.fail(err)
	}
	defer f.gate.leave()
	w := f.Watch()
	defer w.End()
	out, err := v.glimpse(ctx)
	if err == nil {
		err = out.addSpans(ctx, prefix)
	}
	if err != nil || out.Size == 0 && len(prefix) < len(v.prefix()) {
		return Sizes{}, err
	}
	f.glimpsed.Store(true)
	if f.locked.Load() {
		w.learn(out.Size)
	} else {
		f.grow(out.Size)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	out.Mtime, out.Ctime = out.Mtime.Later(f.mtime), out.Ctime.Later(f.mtime)
	return out, nil
}

// looksMax bounds how often the objects of a file are asked that somebody else changes meanwhile. From timesMax on the same sizes
// are enough, though the times say that there was a change between: there are few who change a file to and fro.
const (
	looksMax = 12
	timesMax = 4
)

// glimpse is Glimpse of the stripes alone, within a call. A call that changes several objects may come between the looks at two of them, one of another client
// or, under locks of all, which then asks nobody, of this one through another File: so it looks until it has seen the same twice.
func (v *view) glimpse(ctx context.Context) (Sizes, error) {
	switch len(v.stripes) {
	case 0:
		return Sizes{Held: true}, nil
	case 1:
		return v.stripes[0].glimpseStripe(ctx) // This does not allocate.
	}
	out, err := v.look(ctx)
	held := out.Held // else the locks are here only now
	for n := 1; err == nil && n < looksMax && v.f.locked.Load(); n++ {
		was := out
		out, err = v.look(ctx)
		if out.Size == was.Size && out.sum == was.sum && (n >= timesMax || out.Mtime == was.Mtime && out.Ctime == was.Ctime) {
			break
		}
	}
	out.Held = held
	return out, err
}

// lookHeld is look with locks on all objects that are held already, if they are: they are pinned together, so that no other client
// changes anything meanwhile. It asks nobody.
func (v *view) lookHeld(ctx context.Context) (out Sizes, ok bool, err error) {
	if !v.f.locked.Load() {
		return Sizes{}, false, nil
	}
	p := v.takePins()
	defer p.give()
	p.all(v.stripes)
	for i := range p.list {
		if sp := &p.list[i]; !sp.object.tryLock(ldlm.PR, sp) {
			return Sizes{}, false, nil
		}
	}
	out.Held = true
	if err := out.addSpans(ctx, p.list); err != nil {
		return Sizes{}, false, err
	}
	return out, true, nil
}

// addSpans adds a glimpse of each span's object. Precondition: their locks are pinned.
func (s *Sizes) addSpans(ctx context.Context, spans []span) error {
	for i := range spans {
		one, err := spans[i].object.glimpse(ctx, &spans[i])
		if err != nil {
			return err
		}
		s.add(&one)
	}
	return nil
}

func (s *Sizes) add(one *Sizes) {
	s.Size, s.Blocks, s.sum = max(s.Size, one.Size), s.Blocks+one.Blocks, s.sum+one.Size
	s.Written, s.BlocksAt = s.Written+one.Written, s.BlocksAt+one.BlocksAt
	s.Mtime, s.Ctime = s.Mtime.Later(one.Mtime), s.Ctime.Later(one.Ctime)
	s.Held, s.Missing = s.Held && one.Held, s.Missing || one.Missing
}

// look asks each object once.
func (v *view) look(ctx context.Context) (Sizes, error) {
	if out, ok, err := v.lookHeld(ctx); ok || err != nil {
		return out, err
	}
	var out Sizes
	var mu sync.Mutex
	err := fanOut(v.stripes, func(sl *slot) error {
		one, err := sl.glimpseStripe(ctx)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		out.add(&one)
		return nil
	})
	if err != nil {
		return Sizes{}, err
	}
	return out, nil
}

// end is the file's size, with every object's lock pinned from start to end, so that nobody else changes it.
func (p *pins) end(ctx context.Context) (uint64, error) {
	if f := p.v.f; f.truth() {
		return f.Size(), nil
	}
	size := uint64(0)
	for i := range p.list {
		sp := &p.list[i]
		if size > 0 && sp.tag >= len(p.v.stripes) {
			break // The file does not end in the prefix.
		}
		n, err := sp.object.fileSize(ctx, sp)
		if err != nil {
			return 0, err
		}
		size = max(size, n)
	}
	return size, nil
}

// lastSpan is the span of the last byte of a call; nil when no stripe holds it.
func (p *pins) lastSpan(off, n uint64) *span {
	c := p.v.layout.At(off + n - 1)
	if c == nil || len(c.Stripes) == 0 {
		return nil
	}
	s, _ := c.Locate(off + n - 1)
	return p.of(p.v.slot(c, s).tag)
}

// touch notes that the kernel may cache what the spans of stripes cover.
func (p *pins) touch() {
	for i := range p.list {
		if e := p.list[i].e; e.End != extent.EOF {
			p.list[i].pin.Touch(e.End)
		}
	}
}
