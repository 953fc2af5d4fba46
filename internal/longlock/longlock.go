// Package longlock has mutexes for locks that are held across a request, a commit or a timer.
//
// They behave as those of package sync do. The difference shows under testing/synctest: a goroutine that waits for a sync.Mutex
// stops the virtual clock, so a holder that waits for that clock never returns. A goroutine that waits for one of these lets
// the clock go on. Without contention each operation is one atomic instruction, and none allocates.
package longlock

import (
	"sync"
	"sync/atomic"
)

// semaphore counts permits, and serves those who wait in the order of their arrival. The zero value has none.
type semaphore struct {
	mu       sync.Mutex
	changed  sync.Cond
	arrived  uint64 // guarded by mu
	released uint64 // guarded by mu
}

func (s *semaphore) acquire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed.L == nil {
		s.changed.L = &s.mu
	}
	s.arrived++
	for ticket := s.arrived; s.released < ticket; {
		s.changed.Wait()
	}
}

func (s *semaphore) release(permits int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.released += uint64(permits)
	for range permits {
		s.changed.Signal() // It wakes the goroutine that has waited longest, which has the lowest ticket.
	}
}

// Mutex is a mutual exclusion lock. The zero value is unlocked.
type Mutex struct {
	wanted atomic.Int32 // the holder and those who wait
	turn   semaphore
}

// Lock waits until it has the lock.
func (m *Mutex) Lock() {
	if m.wanted.Add(1) > 1 {
		m.turn.acquire()
	}
}

// TryLock takes the lock if it is free, and reports whether it has.
func (m *Mutex) TryLock() bool { return m.wanted.CompareAndSwap(0, 1) }

// Unlock releases the lock. Any goroutine may call it.
func (m *Mutex) Unlock() {
	switch left := m.wanted.Add(-1); {
	case left < 0:
		panic("longlock: unlock of an unlocked mutex")
	case left > 0:
		m.turn.release(1)
	}
}

// writerBias is subtracted from the count of readers while a writer holds an RWMutex or waits for its readers.
const writerBias = 1 << 30

// RWMutex is a lock for many readers or one writer. A writer that waits keeps new readers out. The zero value is unlocked.
type RWMutex struct {
	writer  Mutex
	readers atomic.Int32 // those who hold the lock or wait for it, less writerBias
	awaited atomic.Int32 // the readers that the writer still waits for

	readerTurn, writerTurn semaphore
}

// RLock waits until it has the lock shared.
func (m *RWMutex) RLock() {
	if m.readers.Add(1) < 0 {
		m.readerTurn.acquire()
	}
}

// TryRLock takes the lock shared unless a writer has it or waits for it, and reports whether it has.
func (m *RWMutex) TryRLock() bool {
	for {
		readers := m.readers.Load()
		if readers < 0 {
			return false
		}
		if m.readers.CompareAndSwap(readers, readers+1) {
			return true
		}
	}
}

// RUnlock undoes one RLock.
func (m *RWMutex) RUnlock() {
	left := m.readers.Add(-1)
	switch {
	case left == -1, left == -writerBias-1:
		panic("longlock: RUnlock without RLock")
	case left < 0 && m.awaited.Add(-1) == 0:
		m.writerTurn.release(1)
	}
}

// Lock waits until it has the lock alone.
func (m *RWMutex) Lock() {
	m.writer.Lock()
	active := m.readers.Add(-writerBias) + writerBias
	// Readers that have left since have taken awaited below zero, so the sum is those that remain.
	if active > 0 && m.awaited.Add(active) > 0 {
		m.writerTurn.acquire()
	}
}

// TryLock takes the lock alone if nobody has it, and reports whether it has.
func (m *RWMutex) TryLock() bool {
	if !m.writer.TryLock() {
		return false
	}
	if !m.readers.CompareAndSwap(0, -writerBias) {
		m.writer.Unlock()
		return false
	}
	return true
}

// Unlock undoes Lock, and admits the readers that have waited before the next writer.
func (m *RWMutex) Unlock() {
	if waiting := m.readers.Add(writerBias); waiting > 0 {
		m.readerTurn.release(waiting)
	}
	m.writer.Unlock()
}
