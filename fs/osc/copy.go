package osc

import (
	"context"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/fid"
)

// This file has what an Object needs to be one copy of a mirrored stripe.

// CopyHolder is the Holder of an object that can be a copy.
type CopyHolder interface {
	Holder
	// Unreachable tells, again and again, that changes of the object wait for an OST that is Down. It must not wait, and may call the object.
	Unreachable()
	// Outdated reports whether the file's layout is being recalled. It must not wait.
	Outdated() bool
	// AwaitFailover waits until no client can read a copy without knowing that it has missed a write, or until ctx ends.
	AwaitFailover(ctx context.Context) error
}

// SetCopy says whether the object is a copy. Precondition: its Holder is a CopyHolder.
func (o *Object) SetCopy(is bool) { o.isCopy.Store(is) }

func (o *Object) unreachable() {
	if o.isCopy.Load() && !o.Excused() {
		o.holder.(CopyHolder).Unreachable()
	}
}

// Excuse ends all Waits ToWrite, later ones too: the MDT has recorded that this copy misses writes. Dirty data is still sent, for the clients
// that have yet to hear of it. It may be called before Init.
func (o *Object) Excuse() { o.excused.Store(true) }

// Excused reports whether Excuse or Abandon was called.
func (o *Object) Excused() bool { return o.excused.Load() }

// Abandon is Excuse and Discard, and a copy also gives up the requests that are on their way: nobody reads it any more, and its OST waits for
// them before the mover writes there.
func (o *Object) Abandon() {
	o.excused.Store(true)
	o.abandoned.Store(true)
	o.Discard()
}

// Limited reports whether the object's owner may have a limit of space at the OST.
func (o *Object) Limited() bool { return o.limited() }

// uninterrupted runs what no caller may cancel. Its context ends with the OSC, and for a copy also as p says.
func (o *Object) uninterrupted(p Purpose, fn func(context.Context) error) error {
	if !o.isCopy.Load() {
		return fn(&o.osc.life)
	}
	w := o.Await(&o.osc.life, p, nil)
	defer w.End()
	return fn(w)
}

// missedWrites is the copies on which a write has failed, until their holders have told the other clients. Their write locks stay until then:
// whoever got one next would read the copy, or append to it, as if it were whole.
type missedWrites struct {
	mu   sync.Mutex
	list []*Object // guarded by mu
}

// noteMissed follows Holder.WriteFailed. Precondition: the caller is one of the OSC's goroutines.
func (o *Object) noteMissed() {
	c, m := o.osc, &o.osc.missed
	m.mu.Lock()
	defer m.mu.Unlock()
	m.list = append(m.list, o)
	c.wg.Go(func() {
		_ = o.holder.(CopyHolder).AwaitFailover(&c.life) // It fails when the OSC ends.
		m.mu.Lock()
		defer m.mu.Unlock()
		i := slices.Index(m.list, o)
		m.list = slices.Delete(m.list, i, i+1)
	})
}

// await waits until the write locks of an object may go, or ctx ends.
func (m *missedWrites) await(ctx context.Context, id fid.ObjectID) {
	m.mu.Lock()
	list := slices.Clone(m.list)
	m.mu.Unlock()
	for _, o := range list {
		if o.id == id {
			_ = o.holder.(CopyHolder).AwaitFailover(ctx) // The lock goes with the OSC then.
		}
	}
}
