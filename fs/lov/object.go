package lov

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/osc"
)

// object holds some of a file's bytes: one stripe on an OST (stripeObject) or on several (mirror, coded), or the DoM
// component on the MDT (domObject). Offsets are the object's own. A method that takes a span works on sp.e under the lock in sp.pin.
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

// striped is what the object of a stripe has besides, because its bytes lie on OSTs. It hides how many copies there are,
// and which of them are in use.
type striped interface {
	// reader is the OST object that a read at off would go to, nil if there is none. It serves read-ahead and knows the usage.
	reader(off uint64) *osc.Object
	// reachable reports whether an OST answers that can be read.
	reachable() bool
	// failed is the set of the object's copies that are on a call's list of failures.
	failed(list avoided) copySet
	// glimpseUnlocked is object.glimpse without a lock: the OST asks the clients that hold write locks.
	glimpseUnlocked(ctx context.Context, sl *slot) (Sizes, error)
	// setSpace is osc.Object.SetSpace.
	setSpace(size, blocks uint64, sure bool)
	// advise tells that the bytes of e will be read soon, or with drop that they will not be read again.
	advise(ctx context.Context, drop bool, e extent.Extent) error

	// hide keeps the size of later writes from other clients, until the curtain is lifted. show ends that.
	hide(*osc.Curtain)
	show(*osc.Curtain)
	// start begins the write-back of e.
	start(e extent.Extent)
	// awaitWrites runs wait, which waits for replies to writes, on each OST object that the file cannot do without.
	awaitWrites(ctx context.Context, wait func(context.Context, *osc.Object) error) error
	// awaitKilled waits for the lockless writes of interrupted calls.
	awaitKilled(ctx context.Context) error
	// sync makes what the OSTs have acknowledged durable.
	sync(ctx context.Context) error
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

// slot is an object with its place in a view.
type slot struct {
	object object
	// striped is the same object if it is a stripe's, and nil for the prefix.
	striped
	// single is set for an object that is one OST object and no more. A call within it takes the fast path, which keeps
	// its span on the stack and may go without a lock.
	single *osc.Object
	c      *layout.Component
	s      layout.StripeIndex
	tag    int // the index in view.objects
}

// extentOf is the range of the object that holds the file's bytes e. An object that is no stripe has the file's own offsets.
func (sl *slot) extentOf(e extent.Extent) extent.Extent {
	if e = e.Intersect(sl.c.Extent); e.Empty() {
		return extent.Extent{}
	}
	if sl.striped == nil {
		return e
	}
	return sl.c.ObjectExtent(sl.s, e)
}

// sizeAt is the object's size in a file of size bytes without holes.
func (sl *slot) sizeAt(size uint64) uint64 {
	if sl.striped == nil {
		return min(size, sl.c.Extent.End)
	}
	return sl.c.ObjectSize(sl.s, size)
}

// fileOffset is where the object's byte at off lies in the file.
func (sl *slot) fileOffset(off uint64) uint64 {
	if sl.striped == nil {
		return off
	}
	return sl.c.FileOffset(sl.s, off)
}

// glimpseStripe is striped.glimpseUnlocked of the slot's object.
func (sl *slot) glimpseStripe(ctx context.Context) (Sizes, error) { return sl.glimpseUnlocked(ctx, sl) }

// usage is what is known of a stripe's blocks. The layout has those of a coded one.
func (sl *slot) usage() osc.Usage {
	if sl.c.Coded() {
		return osc.Usage{Blocks: sl.c.BlocksAt(sl.s), Sure: true}
	}
	if o := sl.reader(0); o != nil {
		return o.Usage()
	}
	return osc.Usage{}
}
