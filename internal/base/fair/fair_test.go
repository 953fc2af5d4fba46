package fair

import (
	"sync"
	"testing"
)

// stream keeps so many requests of one cost waiting.
type stream struct {
	flow  Flow
	cost  int64
	depth int
	// share is the part of all costs that it is to be served.
	share float64
}

func TestQueueSharesAmongUsersAndThenJobs(t *testing.T) {
	for name, streams := range map[string][]stream{
		"few against many": {{Flow{1, 0}, Quantum, 2, 0.5}, {Flow{2, 0}, Quantum, 64, 0.5}},
		"small and large":  {{Flow{1, 0}, 64 << 10, 8, 0.5}, {Flow{2, 0}, 4 << 20, 8, 0.5}},
		"jobs of a user":   {{Flow{1, 1}, Quantum, 2, 0.5}, {Flow{2, 1}, 4 << 20, 30, 0.25}, {Flow{2, 2}, 128 << 10, 2, 0.25}},
	} {
		t.Run(name, func(t *testing.T) {
			var q Queue
			var mu sync.Mutex
			mu.Lock()
			waiters := make([][]Waiter, len(streams))
			for k, s := range streams {
				for range s.depth {
					waiters[k] = append(waiters[k], q.Push(s.flow, s.cost))
				}
			}
			served, all := make([]float64, len(streams)), 0.0
			for range 5000 {
				all += float64(q.Next())
				q.Grant(0)
				for k, s := range streams {
					if oldest := waiters[k][0]; len(oldest.n.granted) > 0 {
						q.Wait(oldest, &mu, nil, nil)
						served[k] += float64(s.cost)
						waiters[k] = append(waiters[k][1:], q.Push(s.flow, s.cost))
					}
				}
			}
			for k, s := range streams {
				if got := served[k] / all; got < s.share-0.01 || got > s.share+0.01 {
					t.Errorf("%v got %.3f, want %.2f", s.flow, got, s.share)
				}
			}
		})
	}
}

func TestWaitEndsOnceAndLeavesNothing(t *testing.T) {
	var q Queue
	var mu sync.Mutex
	mu.Lock()
	ended := make(chan struct{})
	close(ended)
	allocs := testing.AllocsPerRun(100, func() {
		first, second := q.Push(Flow{1, 1}, 1), q.Push(Flow{2, 1}, 2)
		if _, granted := q.Wait(first, &mu, nil, ended); granted || q.Next() != 2 {
			t.Fatalf("granted: %v; the next costs %d", granted, q.Next())
		}
		q.Grant(7)
		if value, granted := q.Wait(second, &mu, ended, nil); !granted || value != 7 {
			t.Fatalf("a grant before the cancellation gives %d, %v", value, granted)
		}
	})
	if allocs != 0 || q.Len() != 0 || len(q.users) != 0 || len(q.jobs) != 0 {
		t.Errorf("%v allocations; %d requests, %d users and %d jobs remain", allocs, q.Len(), len(q.users), len(q.jobs))
	}
}

func TestBudgetLeavesRoomForOtherTargets(t *testing.T) {
	var b Budget
	b.Limit.Store(64)
	for _, want := range []int64{48, 12, 3, 0} {
		var own int64
		for b.Take(own, 1) {
			own++
		}
		if own != want {
			t.Errorf("a target got %d, want %d", own, want)
		}
	}
}
