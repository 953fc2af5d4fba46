package lov

import (
	"context"
	"sync/atomic"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/osc"
)

// Version is a number that is another one after each change of the file's data. It says nothing but whether there was one: two of the same file
// can be compared, and no more. With mode PR what any client has not written back yet counts, because a lock on the whole file is taken
// first; with PW no client has anything of it cached afterwards. With NL it is of what the OSTs have.
func (f *File) Version(ctx context.Context, mode ldlm.Mode) (uint64, error) {
	return f.query(ctx, func(v *view, _ avoided) (uint64, error) { return v.version(ctx, mode) })
}

func (v *view) version(ctx context.Context, mode ldlm.Mode) (uint64, error) {
	f, p := v.f, v.takePins()
	defer p.give()
	if mode != ldlm.NL {
		p.all(v.objects)
		if err := p.lock(ctx, osc.Ask{Mode: mode}, extent.Extent{}); err != nil {
			return 0, err
		}
		if err := f.gate.own(ctx); err != nil {
			return 0, f.fail(err)
		}
		defer f.gate.disown()
		if err := v.flushObjects(ctx, flushWait); err != nil {
			return 0, err
		}
	}
	var sum atomic.Uint64
	err := fanOut(v.objects, func(sl *slot) error {
		n, err := sl.object.Version(ctx)
		sum.Add(n)
		return err
	})
	return sum.Load(), err
}

// Advise tells the OSTs that bytes of the file will be read soon, or with drop that they will not be read again.
func (f *File) Advise(ctx context.Context, drop bool, e extent.Extent) error {
	v, err := f.use(ctx, extent.Extent{}, extent.Extent{})
	if err != nil {
		return err
	}
	defer f.done(v)
	p := v.takePins()
	defer p.give()
	p.cover(e)
	stripes, _ := p.split()
	return fanOut(stripes, func(sp *span) error { return sp.advise(ctx, drop, sp.e) })
}
