package dom

import (
	"math/bits"

	"github.com/strakefs/strake/fs/mdc"
)

// sizeClasses counts the capacities that buffers have: a block, and twice as much up to layout.MaxOnMDT.
const sizeClasses = 9

func classOf(size uint64) int { return bits.Len64((max(size, 1) - 1) / mdc.BlockSize) }

// bytesLocked is the buffer's content.
func (o *Object) bytesLocked() []byte {
	if o.buf == nil {
		return nil
	}
	return *o.buf
}

// extendLocked makes the buffer size bytes long at least, by zeros.
// Precondition: size is layout.MaxOnMDT at most.
func (o *Object) extendLocked(size uint64) {
	was := o.bytesLocked()
	if size <= uint64(len(was)) {
		return
	}
	if size > uint64(cap(was)) {
		class := classOf(size)
		b, _ := o.set.buffers[class].Get().(*[]byte)
		if b == nil {
			b = new(make([]byte, 0, mdc.BlockSize<<class))
		}
		o.set.cached.Add(int64(cap(*b)))
		*b = append((*b)[:0], was...)
		o.freeLocked()
		o.buf = b
	}
	*o.buf = (*o.buf)[:size]
	clear((*o.buf)[len(was):])
}

// freeLocked gives the buffer back.
func (o *Object) freeLocked() {
	o.endAheadLocked()
	if o.buf != nil {
		o.set.cached.Add(-int64(cap(*o.buf)))
		o.set.buffers[classOf(uint64(cap(*o.buf)))].Put(o.buf)
		o.buf = nil
	}
}
