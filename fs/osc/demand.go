package osc

import (
	"context"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
)

// onDemand is an import that may connect at first use; *rpc.Import is one.
type onDemand interface {
	Idle() bool
	Untried() bool
	Wake()
}

// Untried reports whether the OST is Healthy only because nothing is known against it: its import is idle, or connects for a request.
func (c *OSC) Untried() bool { return c.monitor.untried() }

func (m *monitor) untried() bool { return m.demand != nil && m.demand.Untried() }

// Wake connects an import that is idle. It does not wait.
func (c *OSC) Wake() {
	if d := c.monitor.demand; d != nil {
		d.Wake()
	}
}

// Ping waits for a reply of the OST.
func (c *OSC) Ping(ctx context.Context) error {
	return c.o.Import.Do(ctx, &rpc.Request{Op: wire.OpPing})
}

// unused reports whether the import is idle, and no change waits to be sent.
func (c *OSC) unused() bool { return c.monitor.demand != nil && c.monitor.demand.Idle() && c.idle() }

// HoldsNothing implements rpc.Holder. Data that an fsync has made durable counts until last_committed covers it.
func (c *OSC) HoldsNothing() bool {
	c.monitor.mu.Lock()
	watched := c.monitor.running
	c.monitor.mu.Unlock()
	if watched || (c.locks != nil && !c.locks.Empty()) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.live.n.Load() == 0 && c.dirty+c.pending == 0 && c.oldest == nil && c.kept.count == 0
}

// Disconnected implements rpc.Holder.
func (c *OSC) Disconnected() {
	c.mu.Lock()
	c.grant.connected(0)
	c.mu.Unlock()
	c.near.connected(nil, false)
	if c.locks != nil {
		c.locks.Disconnected()
	}
}
