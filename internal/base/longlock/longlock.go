// Package longlock has mutexes for locks that are held across a request, a commit or a timer.
//
// Under testing/synctest, a goroutine that waits for a sync.Mutex stops the virtual clock, so a holder that waits for that clock never
// returns. A goroutine that waits for one of these lets the clock go on.
//
// Unlike those of package sync they never spin, and pass to the goroutine that has waited longest. So they are slower where many contend for
// a short time. Without contention an operation takes a few atomic instructions. The first contention of a lock allocates.
package longlock

import "sync/atomic"

// semaphore counts permits. The zero value has none.
type semaphore struct {
	permits atomic.Pointer[chan struct{}] // made at the first use, which keeps a lock small
}

func (s *semaphore) channel() chan struct{} {
	if s.permits.Load() == nil {
		permits := make(chan struct{}, writerBias) // Its elements take no memory.
		s.permits.CompareAndSwap(nil, &permits)
	}
	return *s.permits.Load()
}

func (s *semaphore) acquire() { <-s.channel() }

func (s *semaphore) release(permits int32) {
	for range permits {
		s.channel() <- struct{}{}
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
	waiting := m.readers.Add(writerBias)
	if waiting >= writerBias {
		panic("longlock: Unlock without Lock")
	}
	m.readerTurn.release(waiting)
	m.writer.Unlock()
}
