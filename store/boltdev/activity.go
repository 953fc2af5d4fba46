package boltdev

import "sync/atomic"

// activity numbers the writes of one kind, which run one at a time. The count is odd while one runs.
type activity struct{ count atomic.Uint64 }

func (a *activity) begin() { a.count.Add(1) }
func (a *activity) end()   { a.count.Add(1) }

// advance gives a write that makes progress a new number.
func (a *activity) advance() { a.count.Add(2) }

// running is 0 between writes.
func (a *activity) running() uint64 {
	n := a.count.Load()
	return n * (n % 2)
}

// Working returns a number that names the running flush of objects, or else the running step of a commit. It is 0 if
// there is neither, or if the device waits for room. It does not wait.
func (d *Device) Working() uint64 {
	if d.Stalled() {
		return 0
	}
	if n := d.flushes.running(); n != 0 {
		return n + 1 // Even, unlike a commit's.
	}
	return d.commits.running()
}

// Fail stops the device as a failed write would: nothing more is committed, and who waits for a commit gets an error.
// It does not wait.
func (d *Device) Fail(cause error) { d.stop(cause) }
