package bench

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/server/quota"
)

// accountantLine is the accountant of package quota alone, in inodes admitted and given back per second by so many threads.
type accountantLine struct {
	Threads int `json:"threads"`
	// OneOwner: the threads work for one user; Owners: each for a user of its own; OneLock: the same with one lock for all.
	OneOwner float64 `json:"one_owner"`
	Owners   float64 `json:"own_owners"`
	OneLock  float64 `json:"one_lock"`
}

const (
	accountantSlice  = 20 * time.Millisecond
	accountantRounds = 7
	accountantBatch  = 256 // operations between two looks at the clock
)

// accountants measures the accountant in this process: medians of slices that take turns.
func accountants() []accountantLine {
	book := quota.NewBook(func(a *quota.Account) { a.Bound.Store(1 << 40) })
	within := func(*quota.Account, int64) error { return nil }
	var one quota.OneLock
	free := func(a *quota.Accounts) { _ = a.Admit(1, within); a.Add(0, -1) }
	locked := func(a *quota.Accounts) { _ = one.Admit(a, 1, within); one.Add(a, 0, -1) }
	arms := []struct {
		ownOwners bool
		op        func(*quota.Accounts)
	}{{false, free}, {true, free}, {true, locked}}
	var list []accountantLine
	for _, threads := range quotaThreads {
		var rates [3][]float64
		_ = schedule{order: rotating(len(arms)), while: upTo(accountantRounds)}.run(func(_, arm int) error {
			rates[arm] = append(rates[arm], account(book, threads, arms[arm].ownOwners, arms[arm].op))
			return nil // No slice fails.
		})
		list = append(list, accountantLine{threads, median(rates[0]), median(rates[1]), median(rates[2])})
	}
	return list
}

// account lets threads call op for a slice, all for one owner or each for its own, and returns the calls per second.
func account(book *quota.Book, threads int, own bool, op func(*quota.Accounts)) float64 {
	var total atomic.Int64
	var wg sync.WaitGroup
	began := time.Now()
	for i := range threads {
		owner := quota.Owner{UID: ordinary, GID: ordinary}
		if own {
			owner = quota.Owner{UID: ordinary + uint32(i), GID: ordinary + uint32(i), Project: ordinary + uint32(i)}
		}
		wg.Go(func() {
			count := int64(0)
			for time.Since(began) < accountantSlice {
				for range accountantBatch {
					op(book.Of(owner))
				}
				count += accountantBatch
			}
			total.Add(count)
		})
	}
	wg.Wait()
	return Rate{Count: total.Load(), Elapsed: time.Since(began)}.PerSecond()
}
