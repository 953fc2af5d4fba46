package sim

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// clockWatch ends a run whose virtual clock stands still.
type clockWatch struct{ ticks atomic.Int64 }

// tick counts virtual seconds. It runs in the bubble.
func (w *clockWatch) tick() {
	for {
		time.Sleep(time.Second)
		w.ticks.Add(1)
	}
}

// spinLimit is the processor time that one virtual second may take.
const spinLimit = 10 * time.Second

// watch runs outside the bubble. It goes by the goroutines' states and by processor time, so a busy host cannot make it fail a run.
func (w *clockWatch) watch() {
	seen := w.ticks.Load()
	usedThen := processorTime()
	stuckLooks := 0
	for {
		time.Sleep(time.Second)
		if now := w.ticks.Load(); now != seen {
			seen = now
			stuckLooks = 0
			usedThen = processorTime()
			continue
		}
		stacks := make([]byte, 64<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		waiters, active := examine(string(stacks))
		// One look is not enough: a goroutine that helps the garbage collector leaves the bubble meanwhile.
		if stuckLooks++; active || len(waiters) == 0 {
			stuckLooks = 0
		}
		switch {
		case stuckLooks == 3:
			fmt.Printf("%s\n", stacks)
			exitWith(result{Violation: clockStopped, Text: fmt.Sprintf("a deadlock, or a mutex that needs package longlock, at %q", waiters)})
		case processorTime()-usedThen > spinLimit:
			fmt.Printf("%s\n", stacks)
			exitWith(result{Violation: hang, Text: "goroutines run without ever waiting"})
		}
	}
}

// examine returns the lines at which the bubble's goroutines wait for a mutex, and whether any other can go on by itself.
func examine(stacks string) (waiters []string, active bool) {
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		header, _, _ := strings.Cut(stack, "\n")
		switch {
		case !strings.Contains(header, "synctest bubble"), strings.Contains(header, "(durable)"):
		case strings.Contains(header, "Mutex."):
			waiters = append(waiters, firstOwnLine(stack))
		default:
			active = true
		}
	}
	slices.Sort(waiters)
	return slices.Compact(waiters), active
}

// firstOwnLine returns the innermost file and line of a stack that is not of the standard library.
func firstOwnLine(stack string) string {
	for line := range strings.SplitSeq(stack, "\n\t") {
		place, _, _ := strings.Cut(line, "\n")
		inLibrary := strings.Contains(place, "runtime/") || strings.Contains(place, "sync/")
		if strings.Contains(place, ".go:") && !inLibrary {
			return strings.Fields(place)[0]
		}
	}
	return stack
}

func processorTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // It cannot fail with these arguments.
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
