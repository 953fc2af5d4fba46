package writeback

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/handover"
)

// tick is how often the sender looks at the age of the changes while there are any.
const tick = 50 * time.Millisecond

// logLocked logs a change under its terms, and returns its time.
func (c *Cache) logLocked(t *terms, ch *change) attr.Time {
	ch.time, ch.logged = time.Now(), t.Logged
	c.log.add(ch)
	if c.log.len() == 1 || c.log.fillsBatch() {
		c.wakeSender()
	}
	return attr.TimeOf(ch.time)
}

func (c *Cache) wakeSender() { handover.Wake(c.wake) }

// demandLocked has the changes up to a number sent at once.
func (c *Cache) demandLocked(number uint64) {
	if number > max(c.log.demanded, c.log.sent) {
		c.log.demanded = number
		c.wakeSender()
	}
}

// flushLocked waits until the changes up to a number are acknowledged or lost.
func (c *Cache) flushLocked(ctx context.Context, number uint64) error {
	c.demandLocked(number)
	return c.callWaitsLocked(ctx, func() bool { return c.log.acked >= number })
}

// Flush implements client.Deferrer. A nil Cache has nothing to flush.
func (c *Cache) Flush(ctx context.Context) error {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.flushLocked(ctx, c.log.last)
}

// sendLoop sends one batch at a time, which keeps them in order.
func (c *Cache) sendLoop() {
	e, timer := new(encoder), time.NewTimer(tick)
	defer timer.Stop()
	var batch []*change
	for c.life.Err() == nil {
		c.mu.Lock()
		c.doneLocked(c.log.take(c.log.discarded, batch[:0]))
		batch = c.log.take(c.log.cut(time.Now()), batch[:0])
		idle, losses := c.log.len() == 0, c.losses.epoch.Load()
		c.mu.Unlock()
		if len(batch) > 0 {
			c.send(e, batch, losses)
			continue
		}
		if !idle {
			timer.Reset(tick)
		}
		select {
		case <-c.wake:
		case <-timer.C:
		case <-c.life.Done():
		}
	}
}

// send waits for an MDT that is away for as long as the mount lives. losses is the epoch in which the batch was taken.
func (c *Cache) send(e *encoder, batch []*change, losses uint64) {
	var reply wirepb.BatchReply
	wanted := func() bool { return c.losses.epoch.Load() == losses }
	err := c.o.Import.Do(c.life, &rpc.Request{Op: wire.OpBatch, Body: e.encode(batch), Reply: &reply, Covered: wanted})
	e.forget()
	c.batches.Inc()
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && wanted() {
		c.loseLocked(err, c.log.acked)
	}
	if reply.Expired {
		c.rights.epoch++
	}
	c.doneLocked(batch)
}

// doneLocked takes the oldest changes out of the log.
func (c *Cache) doneLocked(batch []*change) {
	for _, ch := range batch {
		c.log.acked++
		c.log.weight -= ch.weight
		for _, dir := range [...]*inode{ch.dir, ch.toDir} {
			if dir != nil {
				c.o.Client.Outdate(dir.attr.FID) // It may have cached pages of a listing.
			}
		}
		if ch.unnamed {
			c.startReleaseLocked(ch.n)
		}
		c.shrinkLocked(ch.n)
		c.shrinkLocked(ch.replaced)
		*ch = change{}
	}
	if len(batch) > 0 {
		c.progress.Broadcast()
	}
}

// shrinkLocked frees what is not needed of an inode, which may be nil, once it is clean and closed.
func (c *Cache) shrinkLocked(n *inode) {
	switch {
	case n == nil || !c.isSpareLocked(n):
	case n.attr.Nlink == 0:
		c.o.Client.Outdate(n.attr.FID)
		c.tree.drop(n)
	case n.attr.IsFile():
		c.kept.add(n, c.isSpareLocked)
	}
}

// isSpareLocked reports whether a held inode is clean and closed.
func (c *Cache) isSpareLocked(n *inode) bool {
	return n.changed <= c.log.acked && len(n.files) == 0 && n.state == held
}
