package boltfile

import (
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// residentFor is how long a page that was used counts as being in memory. The kernel evicts a mapped page that soon only
// when the host thrashes.
const residentFor = 10 * time.Second

// residency has a bit for each page of a map that was populated lately. Go cannot preempt a thread in a page fault, so
// one that waits for the disk stalls the whole process at the next garbage collection. A system call does not.
type residency struct {
	bits    []atomic.Uint64
	expires atomic.Bool // a timer will clear the bits
}

// covering returns r, which may be nil, or an empty successor if r has too few bits.
func (r *residency) covering(pages uint64) *residency {
	if r != nil && pages <= 64*uint64(len(r.bits)) {
		return r
	}
	return &residency{bits: make([]atomic.Uint64, 2*pages/64+1)}
}

func (r *residency) has(id uint64) bool { return r.bits[id/64].Load()>>(id%64)&1 != 0 }

func (r *residency) add(id uint64) {
	r.bits[id/64].Or(1 << (id % 64))
	if r.expires.CompareAndSwap(false, true) {
		time.AfterFunc(residentFor, r.expire)
	}
}

func (r *residency) expire() {
	r.expires.Store(false)
	for i := range r.bits {
		r.bits[i].Store(0)
	}
}

// populate waits until n pages from id on can be read from the map without the disk.
func (p *Pager) populate(id, n uint64) error {
	start := id * PageBytes &^ uint64(os.Getpagesize()-1)
	if unix.Madvise(p.Mapped[start:(id+n)*PageBytes], unix.MADV_POPULATE_READ) != nil {
		// A read tells what is wrong. Before Linux 5.14 nothing is, and it fills the page cache.
		if _, err := p.Unmapped().Read(id, n); err != nil {
			return err
		}
	}
	for i := range n {
		p.resident.add(id + i)
	}
	return nil
}

// readMapped is Read from the map. Precondition: the pages exist.
func (p *Pager) readMapped(id, n uint64) (Page, error) {
	for i := id; i < id+n && p.resident != nil; i++ {
		if p.resident.has(i) {
			continue
		}
		if err := p.populate(i, id+n-i); err != nil {
			return nil, err
		}
	}
	return p.Mapped[id*PageBytes : (id+n)*PageBytes], nil
}
