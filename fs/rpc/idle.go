package rpc

import (
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
)

// This file finds a server whose virtual machine was rolled back with its memory while a connection was idle. Unlike the busy ones,
// that connection is still in step, but the server's clock has missed time that the client's has counted.

// idleClock adds up the time in which a client's connection had no request in flight. Each request carries the sum.
type idleClock struct {
	since time.Time // of the last reply
	sum   time.Duration
}

// stop ends an idle period.
func (c *idleClock) stop(now time.Time) {
	if !c.since.IsZero() {
		c.sum += now.Sub(c.since)
	}
	c.since = now
}

// stamp is the sum as a request's header has it, in the place of last_committed.
func (c *idleClock) stamp() wire.Transno { return wire.Transno(c.sum.Milliseconds()) }

// idleSlack, and a 500th of the idle time, allow for the drift of two clocks. A clock that is slewed faster costs reconnections.
const idleSlack = 50 * time.Millisecond

// idleCheck is what a server knows of a connection's previous request.
type idleCheck struct {
	arrived time.Time
	stamp   wire.Transno
}

// step fails if the client has been idle for longer than the server has waited. An idle period begins after the previous request has
// arrived and ends before this one does, so no delay or pause of either process can cause that.
func (c *idleCheck) step(arrived time.Time, stamp wire.Transno) error {
	waited := arrived.Sub(c.arrived)
	idleMillis := stamp - min(stamp, c.stamp)
	c.arrived = arrived
	c.stamp = max(stamp, c.stamp)
	if idleMillis > wire.Transno((waited + waited/500 + idleSlack).Milliseconds()) {
		return status.Errorf(status.NotConnected, "rpc: the client has been idle for %d ms, of which this host has seen %d: "+
			"the client has to connect anew, since this host may have been put back to a snapshot", idleMillis, waited.Milliseconds())
	}
	return nil
}
