package fusefs

import (
	"sync/atomic"
	"time"
)

// missingNews is how long a mount reports a missing object.
const missingNews = 10 * time.Minute

// missingObjects remembers that a request has failed because its file lists an object that the OST does not have, as after a restore.
// No server can report that: to the OST the object is just one that was destroyed.
type missingObjects struct {
	last atomic.Pointer[time.Time]
}

func (m *missingObjects) note() { m.last.Store(new(time.Now())) }

// recent is 1 within missingNews of such a request, and otherwise 0.
func (m *missingObjects) recent() int64 {
	if last := m.last.Load(); last != nil && time.Since(*last) < missingNews {
		return 1
	}
	return 0
}
