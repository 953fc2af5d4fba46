package rpc

import (
	"cmp"
	"context"
	"math/bits"
	"sync"

	"github.com/strakefs/strake/internal/base/fair"
	"github.com/strakefs/strake/internal/base/handover"
)

// MaxInFlightLimit is the largest max_rpcs_in_flight. Two sets of slots and the reserve stay below indexLimit.
const MaxInFlightLimit = 256

// PriorSlots is the reserve for operations that must never wait behind others (wire.Op.Prior): as many modifying ones,
// with the slot numbers 1 to PriorSlots, and as many others. Other modifying requests have the numbers above.
const PriorSlots = 8

// slots hands out the numbers first to first+size-1, the lowest free one first: the fewer slots a client uses, the fewer
// reply records its targets write. Who finds none waits, and users take turns.
type slots struct {
	first uint32
	// bytes bounds the bulk of the reads and writes in these slots; nil for no bound.
	bytes *byteLimit
	// pacer is in front of these slots, for flows that are over a rate limit.
	pacer fair.Pacer

	mu      sync.Mutex
	free    [MaxInFlightLimit / 64]uint64 // bit set: free; guarded by mu
	limit   int                           // numbers first+limit and above are not handed out; guarded by mu
	waiters fair.Queue                    // guarded by mu
}

func newSlots(first uint32, size int) *slots {
	s := &slots{first: first, limit: size}
	for i := range size {
		s.free[i/64] |= 1 << (i % 64)
	}
	return s
}

// takeLocked returns the lowest free number below the limit.
func (s *slots) takeLocked() (uint32, bool) {
	for w, set := range s.free {
		if set == 0 {
			continue
		}
		i := w*64 + bits.TrailingZeros64(set)
		if i >= s.limit {
			return 0, false
		}
		s.free[w] = set & (set - 1)
		return s.first + uint32(i), true
	}
	return 0, false
}

// try takes a number if one is free and nobody waits.
func (s *slots) try() (uint32, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiters.Len() > 0 {
		return 0, false
	}
	return s.takeLocked()
}

// acquire takes a number, waiting for one until ctx ends (its error) or stop is closed (errClosed).
func (s *slots) acquire(ctx context.Context, stop <-chan struct{}) (uint32, error) {
	if n, ok := s.try(); ok {
		return n, nil
	}
	handover.WillWait(ctx)
	flow := fair.FlowOf(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.waiters.Push(flow, fair.Quantum)
	s.serveLocked()
	if n, ok := s.waiters.Wait(w, &s.mu, ctx.Done(), stop); ok {
		return n, nil
	}
	return 0, cmp.Or(ctx.Err(), errClosed)
}

// release gives a number back. It never waits.
func (s *slots) release(n uint32) {
	i := int(n - s.first)
	s.mu.Lock()
	s.free[i/64] |= 1 << (i % 64)
	s.serveLocked()
	s.mu.Unlock()
}

// setLimit makes n the number of slots in use at most, 1 <= n <= size.
func (s *slots) setLimit(n int) {
	s.mu.Lock()
	s.limit = n
	s.serveLocked()
	s.mu.Unlock()
}

// serveLocked hands free numbers to waiters.
func (s *slots) serveLocked() {
	for s.waiters.Len() > 0 {
		n, ok := s.takeLocked()
		if !ok {
			return
		}
		s.waiters.Grant(n)
	}
}
