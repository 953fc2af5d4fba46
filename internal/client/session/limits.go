package session

import (
	"sync"
	"time"
)

// urgeEvery is how often LiftLimits urges the OSTs that have requests in flight. An OST heeds that for some seconds only, and forgets it
// when it restarts.
const urgeEvery = 100 * time.Millisecond

// LiftLimits keeps the OSTs' rate limits from delaying the session's reads and writes until restore is called. They are charged all the
// same. It is for a flush with a deadline: write(2) accepts data into the cache at any rate, so a limit can hold back minutes of it.
// Calls may overlap.
func (s *Session) LiftLimits() (restore func()) {
	osts := s.osts
	if osts == nil {
		return func() {}
	}
	osts.lifts.Add(1)
	restored := make(chan struct{})
	var urging sync.WaitGroup
	urging.Go(func() { osts.urgeUntil(restored) })
	return func() {
		close(restored)
		urging.Wait()
		osts.lifts.Add(-1)
	}
}

func (s *ostSet) urgeUntil(done <-chan struct{}) {
	tick := time.NewTicker(urgeEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-done:
			return
		}
		for _, c := range s.data.All() { // Not byIndex, which is emptied before the last flush.
			c.Urge()
		}
	}
}
