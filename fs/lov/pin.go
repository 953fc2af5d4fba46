package lov

import (
	"github.com/strakefs/strake/fs/dom"
	"github.com/strakefs/strake/fs/osc"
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

// leavesUncovered reports whether one of the pin's extent locks covers no bytes after the call: it is on its way back,
// or the object is contended and has none.
func (p *pin) leavesUncovered(one *osc.Pin) bool {
	return one.Leaving() || (one.Handle() == 0 && !p.dom.Held())
}
