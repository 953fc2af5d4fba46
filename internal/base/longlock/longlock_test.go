package longlock

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestVirtualClockGoesOnWhileGoroutinesWait(t *testing.T) {
	for name, lock := range map[string]func() sync.Locker{
		"Mutex":   func() sync.Locker { return new(Mutex) },
		"RWMutex": func() sync.Locker { return new(RWMutex) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := lock()
				began := time.Now()
				var holders sync.WaitGroup
				for range 5 {
					holders.Go(func() {
						m.Lock()
						defer m.Unlock()
						time.Sleep(time.Hour)
					})
				}
				holders.Wait()
				if took := time.Since(began); took != 5*time.Hour {
					t.Errorf("five holders of an hour each took %v", took)
				}
			})
		})
	}
}

func TestWaitingWriterKeepsNewReadersOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m RWMutex
		order := make(chan string, 2)
		m.RLock()
		if m.TryLock() {
			t.Fatal("TryLock has passed a reader")
		}
		go func() {
			m.Lock()
			order <- "writer"
			m.Unlock()
		}()
		synctest.Wait()
		if m.TryRLock() {
			t.Fatal("TryRLock has passed a writer")
		}
		go func() {
			m.RLock()
			order <- "reader"
			m.RUnlock()
		}()
		synctest.Wait()
		m.RUnlock()
		if first, second := <-order, <-order; first != "writer" {
			t.Errorf("the %s came before the %s", first, second)
		}
	})
}

func TestReadersAndWritersExcludeEachOther(t *testing.T) {
	const writerWeight = 1000
	var m RWMutex
	var inside atomic.Int32
	var all sync.WaitGroup
	for worker := range 8 {
		all.Go(func() {
			for round := range 2000 {
				if (worker+round)%4 == 0 {
					m.Lock()
					if n := inside.Add(writerWeight); n != writerWeight {
						t.Errorf("a writer is not alone: %d", n)
					}
					runtime.Gosched()
					inside.Add(-writerWeight)
					m.Unlock()
					continue
				}
				m.RLock()
				if n := inside.Add(1); n >= writerWeight {
					t.Errorf("a reader is beside a writer: %d", n)
				}
				runtime.Gosched()
				inside.Add(-1)
				m.RUnlock()
			}
		})
	}
	all.Wait()
}
