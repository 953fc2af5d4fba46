package writeback

import (
	"cmp"
	"context"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/handover"
)

// tick is how often the sender looks at the age of the changes while there are any.
const tick = 50 * time.Millisecond

// sender has the one batch that may be on its way, which keeps batches in order.
type sender struct {
	// ticking says that sendLoop looks at the log within a tick, without being woken.
	ticking bool
	// busy says that a batch is on its way. The other fields then belong to the goroutine that sends it.
	busy  bool
	batch []*change
	// epoch is that of the losses when the batch was taken.
	epoch   uint64
	encoder encoder
	request rpc.Request
	reply   wirepb.BatchReply
}

// logLocked logs a change under its terms, and returns its time.
func (c *Cache) logLocked(t *terms, ch *change) attr.Time {
	ch.time = time.Now()
	ch.logged = t.Logged
	c.log.add(ch)
	if !c.sender.ticking || c.log.fillsBatch() {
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

// flushInlineLocked is flushLocked that sends from the caller's goroutine if no batch is on its way. That saves waking two threads.
func (c *Cache) flushInlineLocked(ctx context.Context, number uint64) error {
	l := &c.log
	if number > l.sent && !c.sender.busy {
		l.demanded = max(l.demanded, number)
		c.sendLocked(ctx)
		if l.demanded > l.sent {
			c.wakeSender()
		}
	}
	return c.flushLocked(ctx, number)
}

// sendLoop sends the batches that no caller does.
func (c *Cache) sendLoop() {
	timer := time.NewTimer(tick)
	defer timer.Stop()
	for seen := uint64(0); c.life.Err() == nil; {
		c.mu.Lock()
		sent := !c.sender.busy && c.sendLocked(c.life)
		c.sender.ticking = c.log.len() > 0 || c.log.last != seen
		seen = c.log.last
		if c.sender.ticking {
			timer.Reset(tick)
		}
		c.mu.Unlock()
		if sent {
			continue
		}
		select {
		case <-c.wake:
		case <-timer.C:
		case <-c.life.Done():
		}
	}
}

// sendLocked sends a batch if one is due, and reports whether one was. It gives the mutex up meanwhile. If ctx ends first, the batch
// goes on in the background: it waits for an MDT that is away for as long as the mount lives.
// Precondition: the sender is not busy.
func (c *Cache) sendLocked(ctx context.Context) bool {
	s := &c.sender
	c.doneLocked(c.log.take(c.log.discarded, s.batch[:0]))
	s.batch = c.log.take(c.log.cut(time.Now()), s.batch[:0])
	if len(s.batch) == 0 {
		return false
	}
	s.busy = true
	s.epoch = c.losses.epoch.Load()
	c.mu.Unlock()
	s.reply.Reset()
	s.request = rpc.Request{Op: wire.OpBatch, Body: s.encoder.encode(s.batch), Reply: &s.reply, Covered: c.batchIsWanted}
	resume, err := c.o.Import.DoResumable(ctx, &s.request)
	c.mu.Lock()
	switch {
	case resume == nil:
		c.endBatchLocked(err)
	case c.life.Err() != nil: // Close may be waiting for the workers, so none is added. Nothing waits under this context.
		c.mu.Unlock()
		c.resumeBatch(resume)
		c.mu.Lock()
	default:
		c.workers.Go(func() { c.resumeBatch(resume) })
	}
	return true
}

// resumeBatch goes on with a batch that its caller has left.
func (c *Cache) resumeBatch(resume rpc.Resume) {
	err := resume(c.life)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endBatchLocked(err)
	c.wakeSender()
}

// batchIsWanted reports whether the log has not been discarded since the present batch was taken from it.
func (c *Cache) batchIsWanted() bool { return c.losses.epoch.Load() == c.sender.epoch }

// endBatchLocked takes the outcome of the present batch.
func (c *Cache) endBatchLocked(err error) {
	s := &c.sender
	s.encoder.forget()
	c.batches.Inc()
	if err != nil && c.batchIsWanted() {
		c.loseLocked(err, c.log.acked)
	}
	if s.reply.Expired {
		c.rights.epoch++
	}
	for i, ch := range s.batch {
		var cookie uint64
		if i < len(s.reply.Cookies) {
			cookie = s.reply.Cookies[i]
		}
		c.tellNamesLocked(ch, cookie, err == nil && !s.encoder.gone[ch.n])
	}
	c.doneLocked(s.batch)
	s.busy = false
}

// tellNamesLocked keeps the listings that package client caches in step with a change of the present batch.
func (c *Cache) tellNamesLocked(ch *change, cookie uint64, stored bool) {
	if ch.dir == nil {
		return
	}
	to, transno := c.o.Client, c.sender.request.Transno
	at := client.Entry{Parent: ch.dir.attr.FID, Name: ch.name}
	switch {
	case !stored:
		to.Outdate(at.Parent)
		to.Outdate(cmp.Or(ch.toDir, ch.dir).attr.FID)
	case ch.kind == wire.ChangeCreate:
		to.NameAdded(at, &ch.n.attr, cookie, transno)
		if ch.n.attr.IsDir() {
			to.MadeHeld(ch.n.attr.FID, at.Parent)
		}
	case ch.kind == wire.ChangeRename:
		to.NameRemoved(at, transno)
		to.NameAdded(client.Entry{Parent: ch.toDir.attr.FID, Name: ch.toName}, &ch.n.attr, cookie, transno)
	default:
		to.NameRemoved(at, transno)
	}
}

// doneLocked takes the oldest changes out of the log.
func (c *Cache) doneLocked(batch []*change) {
	for _, ch := range batch {
		c.log.acked++
		c.log.weight -= ch.weight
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
