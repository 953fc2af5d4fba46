package handover_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/internal/base/handover"
)

type countedWaits int

func (c *countedWaits) WillWait() { *c++ }

func TestAWaitIsAnnouncedThroughDerivedContexts(t *testing.T) {
	var waits countedWaits
	ctx, cancel := context.WithCancel(context.WithValue(t.Context(), handover.Key{}, &waits))
	defer cancel()
	handover.WillWait(t.Context())
	if handover.WillWait(ctx); waits != 1 {
		t.Errorf("%d waits announced, want 1", waits)
	}
}

func TestTimerReportsThePeriodWithoutAStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var timer handover.Timer
		var checks []bool
		timer.Init(&mu, time.Millisecond, func(stalled bool) bool {
			checks = append(checks, stalled)
			return !stalled
		})
		for range 4 {
			mu.Lock()
			timer.Steps++
			timer.Arm()
			mu.Unlock()
			time.Sleep(400 * time.Microsecond)
		}
		time.Sleep(time.Second)
		mu.Lock()
		defer mu.Unlock()
		if want := []bool{false, false, true}; !slices.Equal(checks, want) {
			t.Errorf("stalled at the checks: %v, want %v", checks, want)
		}
	})
}

func TestACondWaitEndsWithABroadcastOrItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var cond handover.Cond
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		mu.Lock()
		defer mu.Unlock()
		go func() {
			mu.Lock()
			defer mu.Unlock()
			cond.Broadcast()
		}()
		if first, second := cond.Wait(ctx, &mu), cond.Wait(ctx, &mu); first != nil || second != context.DeadlineExceeded || mu.TryLock() {
			t.Errorf("the waits end with %v and %v, or without the mutex", first, second)
		}
	})
}
