package quota

import "sync"

// OneLock changes accounts with one lock for all ids, as kernels did before the field's LU-3966. It is what a benchmark holds Accounts
// against; nothing else uses it. The zero value is ready.
//
// Like the kernel's lock it is a semaphore: waiters sleep, and get it in order. A sync.Mutex spins and lets a running thread overtake, so it
// would not form the convoy that the benchmark is about.
type OneLock struct {
	once sync.Once
	held chan struct{}
}

func (l *OneLock) lock() {
	l.once.Do(func() { l.held = make(chan struct{}, 1) })
	l.held <- struct{}{}
}

func (l *OneLock) unlock() { <-l.held }

// Admit is a.Admit(n, over).
func (l *OneLock) Admit(a *Accounts, n int64, over func(acc *Account, count int64) error) error {
	l.lock()
	defer l.unlock()
	return a.Admit(n, over)
}

// Add is a.Add(bytes, count).
func (l *OneLock) Add(a *Accounts, bytes, count int64) {
	l.lock()
	defer l.unlock()
	a.Add(bytes, count)
}
