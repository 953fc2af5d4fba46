// Package pause notices that this process has stood still, as under SIGSTOP, in a suspended virtual machine, or on a host that thrashes.
// A server hears nothing meanwhile, so it must not hold that time against its clients.
package pause

import (
	"sync"
	"time"
)

// least is the shortest delay that counts as a pause.
const least = time.Second

// mostInARow bounds the short pauses that one excuse covers, or a process that is late at every call would never evict a dead client.
// Between them the process has run, and has heard its clients.
const mostInARow = 8

// Detector takes a long gap between two calls of Excused for a pause. It is safe for concurrent use.
type Detector struct {
	period time.Duration

	mu    sync.Mutex
	last  time.Time // of the last call; guarded by mu
	until time.Time // the end of the excuse; guarded by mu
	count int       // of the pauses since the excuse began; guarded by mu
}

// NewDetector returns a detector whose owner calls Excused at least once a period from now on.
func NewDetector(now time.Time, period time.Duration) *Detector {
	return &Detector{period: period, last: now}
}

// Excused reports whether clients still have time to make up for a pause. They get as long as it has lasted, but at most timeout.
// After mostInARow pauses within one excuse, only those of half the timeout or more extend it.
func (d *Detector) Excused(now time.Time, timeout time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	gap := now.Sub(d.last)
	if gap > 0 {
		d.last = now
	}
	if gap > d.period+least && (d.count < mostInARow || gap >= timeout/2) {
		d.count++
		if end := now.Add(min(gap, timeout)); end.After(d.until) {
			d.until = end
		}
	}
	if !now.Before(d.until) {
		d.count = 0
	}
	return now.Before(d.until)
}
