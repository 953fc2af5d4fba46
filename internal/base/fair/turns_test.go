package fair

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"testing"
)

// overloaded returns turns that let no request go on until dispatch runs.
func overloaded() *Turns {
	turns := NewTurns(1)
	turns.taken = probeEvery + freeTurns
	return turns
}

func (t *Turns) waiting() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.waiters.Len()
}

// No request calls Note, as if all were blocked after their turn. The others must get theirs all the same.
func TestLateUserOvertakesABusyOne(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // Requests then run in about the order of their turns.
	const busy, late = 200, 10
	turns := overloaded()
	var mu sync.Mutex
	var order []uint64
	var all sync.WaitGroup
	for i := range busy + late {
		all.Go(func() {
			user := uint64(i / busy)
			if err := turns.Await(t.Context(), Flow{User: user}); err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			order = append(order, user)
		})
		for turns.waiting() <= i {
			runtime.Gosched()
		}
	}
	turns.dispatch()
	all.Wait()
	if slices.Contains(order[busy/2:], 1) {
		t.Errorf("users had their turns in the order %v", order)
	}
	if !turns.Try() {
		t.Error("a request has to wait although the queue is empty")
	}
}

func TestTurnIsGivenUpWithItsConnection(t *testing.T) {
	turns := overloaded()
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if err := turns.Await(gone, Flow{}); !errors.Is(err, context.Canceled) || turns.waiting() != 0 {
		t.Errorf("%v, and %d wait", err, turns.waiting())
	}
}

func TestNoRequestIsLeftWaiting(t *testing.T) {
	turns := NewTurns(2)
	var all sync.WaitGroup
	for user := range uint64(100) {
		all.Go(func() {
			flow := Flow{User: user % 3}
			for range 50 {
				if err := turns.Await(t.Context(), flow); err != nil {
					t.Error(err)
				}
				turns.Note(flow)
			}
		})
	}
	all.Wait()
}

func TestOneFlowNeedsNoTurns(t *testing.T) {
	turns := NewTurns(2)
	for range contendedRequests + 1 {
		turns.Note(Flow{User: 1})
	}
	if turns.Contended() {
		t.Error("one flow contends with itself")
	}
	turns.Note(Flow{User: 1, Job: 7})
	if !turns.Contended() {
		t.Error("a second job does not contend")
	}
}
