package coherence

import "sync/atomic"

// busyDirectories counts, by node, the requests during which the kernel holds a directory's lock. A notification about an entry of that directory would
// wait for them. Nodes share slots, which only costs time.
type busyDirectories struct {
	slots [1 << 12]atomic.Int32
	// next is closed when the next request comes; nil when nobody waits for it.
	next [1 << 12]atomic.Pointer[chan struct{}]
}

func slotOf(node uint64) int { return int((node * 0x9e3779b97f4a7c15) >> 52) }

// Enter begins a request during which the kernel holds the lock of a directory.
func (b *busyDirectories) Enter(node uint64) {
	i := slotOf(node)
	b.slots[i].Add(1)
	if next := b.next[i].Load(); next != nil && b.next[i].CompareAndSwap(next, nil) {
		close(*next)
	}
}

// watch gives a channel that is closed once the directory is busy.
func (b *busyDirectories) watch(node uint64) <-chan struct{} {
	i := slotOf(node)
	for {
		next := b.next[i].Load()
		if next == nil {
			ch := make(chan struct{})
			if next = &ch; !b.next[i].CompareAndSwap(nil, next) {
				continue
			}
		}
		if b.isBusy(node) && b.next[i].CompareAndSwap(next, nil) { // The request may have arrived before the channel was stored.
			close(*next)
		}
		return *next
	}
}

// Leave ends what Enter has begun.
func (b *busyDirectories) Leave(node uint64) { b.slots[slotOf(node)].Add(-1) }

func (b *busyDirectories) isBusy(node uint64) bool { return b.slots[slotOf(node)].Load() > 0 }
