package lov

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/dom"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/osc"
)

// object holds some of a file's bytes: one stripe on an OST (stripeObject) or on several (mirror), or the DoM component on the
// MDT (domObject). Offsets are the object's own. A method that takes a span works on sp.e under the lock in sp.pin.
//
// Pointers that pass through an interface escape to the heap. So spans come from the pooled pins, and a writing is passed by value.
type object interface {
	// tryLock pins a cached lock that allows mode on the span. It sends no request.
	tryLock(mode ldlm.Mode, sp *span) bool
	// lock pins a lock on the span, whatever a.Extent says, and waits until other clients have released theirs.
	lock(ctx context.Context, a osc.Ask, sp *span) error

	// read fills b from off, with zeros where the object has no data. paged says that b goes into the kernel's page cache. minSize is
	// the file's size at least, if the read tells that; otherwise 0.
	read(ctx context.Context, sp *span, b []byte, off uint64, paged bool) (minSize uint64, err error)
	// write writes b at the start of c, and returns how many bytes were accepted; fewer than all come with an error.
	write(ctx context.Context, sp *span, w writing, c layout.Chunk, b []byte) (int, error)
	// seek returns the first offset from off on that is data, or that is in a hole. found is false if there is none.
	seek(ctx context.Context, sp *span, off uint64, hole bool) (at uint64, found bool, err error)
	// truncate makes sp.e.Start the object's size. It cannot be interrupted.
	truncate(sp *span, mtime attr.Time) error
	// fallocate applies a mode of File.Fallocate to the span. It cannot be interrupted.
	fallocate(sp *span, mode uint32, mtime attr.Time) error

	// fileSize is the file's size as far as this object shows it, for an append. Precondition: the whole object is locked for writing.
	fileSize(ctx context.Context, sp *span) (uint64, error)
	// glimpse is the object's part in the file's size, blocks and times. Precondition: the whole object is locked.
	glimpse(ctx context.Context, sp *span) (Sizes, error)
	// Version asks the server for the data version of what it has.
	Version(ctx context.Context) (uint64, error)

	// dirty reports whether the object has accepted bytes that its server has not acknowledged. It does not wait.
	dirty() bool
	// flush writes back the object's dirty data. The error says that ctx has ended or that the server is away; lost data is reported to the File.
	flush(ctx context.Context, mode flushMode) error
}

// flushMode says how object.flush waits.
type flushMode uint8

const (
	// flushWait waits for the replies.
	flushWait flushMode = iota
	// flushInline is flushWait, but may send from the caller's goroutine, which must be the one that serves ctx and must hold no mutex.
	flushInline
	// flushBackground starts the write-back and returns.
	flushBackground
	// flushVisible waits until other clients see all that has left this client's cache. It need not send data that a close report can carry.
	flushVisible
)

// pin is the lock that a call holds on an object of any kind; the zero value holds none. The parts of the other kinds stay zero. It is a
// struct, not an interface, so that locking allocates nothing.
type pin struct {
	osc.Pin
	dom    dom.Pin
	copies *copyPins
}

// held reports whether a lock is pinned.
func (p *pin) held() bool { return p.Handle() != 0 || p.dom.Held() || p.copies != nil }

// Unlock releases the lock, if one is pinned.
func (p *pin) Unlock() {
	p.Pin.Unlock()
	p.dom.Unlock()
	if p.copies != nil {
		p.copies.unlock()
		p.copies = nil
	}
}

// extentLocks iterates over the pins on OSTs: one, or one for each copy that is locked.
func (p *pin) extentLocks(yield func(*osc.Pin) bool) {
	if p.copies == nil {
		yield(&p.Pin)
		return
	}
	for i := range p.copies.pins {
		if p.copies.locked.has(i) && !yield(&p.copies.pins[i]) {
			return
		}
	}
}

// Size is osc.Pin.Size of the copy that is read.
func (p *pin) Size() (size uint64, exact, known bool) {
	if p.copies != nil {
		return p.copies.pins[p.copies.lead].Size()
	}
	return p.Pin.Size()
}

// Wrote is osc.Pin.Wrote of every copy.
func (p *pin) Wrote(end uint64) {
	for one := range p.extentLocks {
		one.Wrote(end)
	}
}

// Touch is osc.Pin.Touch of every copy.
func (p *pin) Touch(end uint64) {
	for one := range p.extentLocks {
		one.Touch(end)
	}
}

// slot is an object with its place in a view.
type slot struct {
	object object
	// stripe is the same object if it is on an OST, else nil. It serves what only OSTs have: lockless I/O, read-ahead, advice, owners
	// and block counts. I/O within one stripe uses it too, to keep its span on the stack. Of a mirror it is the primary.
	stripe  *osc.Object
	members []*member
	mirror  *mirror // nil for a stripe without copies
	c       *layout.Component
	s       layout.StripeIndex
	tag     int // the index in view.objects
}

// extentOf is the range of the object that holds the file's bytes e. An object that is no stripe has the file's own offsets.
func (sl *slot) extentOf(e extent.Extent) extent.Extent {
	if e = e.Intersect(sl.c.Extent); e.Empty() {
		return extent.Extent{}
	}
	if sl.stripe == nil {
		return e
	}
	return sl.c.ObjectExtent(sl.s, e)
}

// sizeAt is the object's size in a file of size bytes without holes.
func (sl *slot) sizeAt(size uint64) uint64 {
	if sl.stripe == nil {
		return min(size, sl.c.Extent.End)
	}
	return sl.c.ObjectSize(sl.s, size)
}

// fileOffset is where the object's byte at off lies in the file.
func (sl *slot) fileOffset(off uint64) uint64 {
	if sl.stripe == nil {
		return off
	}
	return sl.c.FileOffset(sl.s, off)
}
