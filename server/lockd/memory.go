package lockd

import (
	"sync"
	"time"
)

// lockMemory is the last measurement of what locks cost. Measuring walks the resource table, so it is done at most once in
// memoryAge, and less often the larger the table is: an open dashboard asks every second.
type lockMemory struct {
	mu   sync.Mutex
	each int64     // guarded by mu
	next time.Time // when each has become too old; guarded by mu
}

const (
	memoryAge = 2 * time.Second
	// ageByResource comes to 30 s for 100,000 resources, like the age of the table's own statistics.
	ageByResource = 300 * time.Microsecond
)

// BytesPerLock is the memory of the namespace's locks, with their resources, handles and chains, by the number of locks; 0 while
// there are none. It is as old as the last measurement.
func (s *Server) BytesPerLock() int64 {
	m := &s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Now().Before(m.next) {
		return m.each
	}
	st := s.ns.Stats()
	if m.each = 0; st.Locks > 0 {
		m.each = (st.LockBytes + st.Table.Bytes) / st.Locks
	}
	m.next = time.Now().Add(max(memoryAge, time.Duration(st.Resources)*ageByResource))
	return m.each
}
