package osc

import (
	"sync"

	"github.com/strakefs/strake/fs/rpc"
)

// limiter is an import whose limits can be changed; *rpc.Import is one.
type limiter interface {
	SetInFlight(reads, mods int)
	InFlightBytes() int64
	SetInFlightBytes(n int64)
	ConnsPerPeer() int
	SetConnsPerPeer(n int)
}

// inFlight is max_rpcs_in_flight: what the user wants, and what the OST allowed at the last connect.
type inFlight struct {
	mu      sync.Mutex
	wanted  int // guarded by mu
	allowed int // guarded by mu
}

// wantInFlight sets the parameter. What is in flight is not recalled.
func (c *OSC) wantInFlight(n int) {
	c.inFlight.mu.Lock()
	defer c.inFlight.mu.Unlock()
	c.inFlight.wanted = n
	c.limitInFlightLocked()
}

// allowInFlight follows the OST's limit.
func (c *OSC) allowInFlight(n int) {
	c.inFlight.mu.Lock()
	defer c.inFlight.mu.Unlock()
	c.inFlight.allowed = n
	c.limitInFlightLocked()
}

// limitInFlightLocked applies the limit to the senders, to lockless I/O and to the import.
func (c *OSC) limitInFlightLocked() {
	f := &c.inFlight
	n := min(f.wanted, f.allowed)
	c.maxInFlight.Store(int64(n))
	c.loose.limit(n)
	if i, ok := c.o.Import.(limiter); ok {
		// The first set of slots serves enqueues and glimpses too, which must find some beside lockless I/O.
		i.SetInFlight(max(f.wanted, rpc.DefaultInFlightData), f.wanted)
	}
}
