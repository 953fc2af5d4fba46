package session

import (
	"sync"
	"time"
)

// defaultIdleTimeout is the default of osc.*.idle_timeout. Each connect and disconnect costs the OST a commit.
const defaultIdleTimeout = time.Minute

// idleClock tells how long an import has had no request. It is a step function, and counts steps, so the time for which the process was
// stopped does not count.
type idleClock struct {
	requests uint64
	idle     time.Duration
}

// step takes the count of requests after tendEvery, and reports whether there has been none for timeout. 0 is never.
func (c *idleClock) step(requests uint64, timeout time.Duration) bool {
	if requests != c.requests {
		*c = idleClock{requests: requests}
		return false
	}
	c.idle += tendEvery
	return timeout > 0 && c.idle >= timeout
}

// suspendsMax is how many OSTs are left at once.
const suspendsMax = 64

// suspendIdle disconnects from the OSTs that a session on demand has not used for their idle_timeout. Only tend calls it.
func (s *ostSet) suspendIdle() {
	var due []*ost
	s.mu.Lock()
	for _, o := range s.byIndex {
		if !s.onDemand.Load() || o.imp.Idle() {
			o.clock.idle = 0
		} else if o.clock.step(o.imp.Requests(), time.Duration(o.idleTimeout.Load())) {
			due = append(due, o)
		}
	}
	s.mu.Unlock()
	var suspends sync.WaitGroup
	started := 0
	for _, o := range due {
		if started < suspendsMax && o.osc.HoldsNothing() {
			started++
			suspends.Go(func() { o.imp.Suspend(s.life, o.clock.requests, o.osc) })
		}
	}
	suspends.Wait()
}

// lease is that of osc.LockOptions. An untried import has no granted locks, and the silence before its connect is no sign of trouble.
func (o *ost) lease() time.Time {
	if o.imp.Untried() {
		return time.Now().Add(time.Hour)
	}
	return o.imp.LeasedUntil()
}
