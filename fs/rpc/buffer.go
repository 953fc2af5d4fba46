package rpc

import (
	"sync"

	"github.com/strakefs/strake/fs/huge"
)

// bufferClasses are the sizes of bulk buffers. The largest is wire.BulkMax; between two of them lies a factor of four, so
// that a transfer wastes at most three quarters of its buffer and a pool mixes few lists.
var bufferClasses = [...]int{16 << 10, 64 << 10, 256 << 10, 1 << 20, 4 << 20}

// idleBuffersMax bounds the idle buffers of one class.
const idleBuffersMax = 128

// buffers keeps bulk buffers for reuse. What lies idle is bounded for each class, so that a burst of one size displaces no other; more goes to the garbage collector.
type buffers struct {
	maxIdleBytes int
	pages        huge.Source

	mu   sync.Mutex
	idle [len(bufferClasses)][][]byte // guarded by mu
}

func newBuffers(maxIdleBytes int) *buffers { return &buffers{maxIdleBytes: maxIdleBytes} }

// classOf is the smallest class that holds n bytes.
func classOf(n int) int {
	for c, size := range bufferClasses {
		if n <= size {
			return c
		}
	}
	panic("rpc: a bulk buffer over the largest class")
}

// heapBytes is what a buffer for n bytes takes of the heap: the largest has a slab of its own.
func heapBytes(n int) int {
	if size := bufferClasses[classOf(n)]; size < huge.MaxBytes {
		return size
	}
	return huge.SlabBytes
}

// get returns a buffer of n bytes with undefined content.
func (p *buffers) get(n int) []byte {
	c := classOf(n)
	p.mu.Lock()
	if last := len(p.idle[c]) - 1; last >= 0 {
		b := p.idle[c][last]
		p.idle[c] = p.idle[c][:last]
		p.mu.Unlock()
		return b[:n]
	}
	p.mu.Unlock()
	if bufferClasses[c] >= 1<<20 { // A stream's, which may go straight to a disk.
		return p.pages.Make(bufferClasses[c])[:n]
	}
	return make([]byte, n, bufferClasses[c])
}

// put takes back a buffer that get gave.
func (p *buffers) put(b []byte) {
	c := classOf(cap(b))
	p.mu.Lock()
	if len(p.idle[c]) < min(p.maxIdleBytes/bufferClasses[c], idleBuffersMax) {
		p.idle[c] = append(p.idle[c], b)
	}
	p.mu.Unlock()
}
