package lockcache

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/base/handover"
)

// run is the cache's goroutine: it does what goes by time. It waits for no request and for no Revoke.
func (c *Cache) run() {
	ticks := c.o.Ticks
	var own *time.Ticker
	each := c.lease() / 3
	if ticks == nil {
		own = time.NewTicker(min(longestTick, each))
		defer own.Stop()
		ticks = own.C
	}
	var recalc time.Duration
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-c.kick:
			c.trim()
		case <-ticks:
			now := c.look()
			c.prolong(now)
			c.giveUpRecalls(now)
			c.listen(now)
			if l := c.lease() / 3; l != each && own != nil { // the target has told other times
				each = l
				own.Reset(min(longestTick, each))
			}
			if period := c.set.period(); now-recalc >= period {
				c.figs.rates(c.ns.Counts(), now-recalc)
				recalc = now
				c.hints.expire(now)
				c.trim()
			}
		}
	}
}

// User is an Owner whose locks cover something that is used without a match. Such a lock does not age out while that goes on.
type User interface {
	// UsedSince is ldlm.UsedSince. It must not wait.
	UsedSince(res ldlm.ResID, data any, age time.Duration) bool
}

// trim gives back what the LRU does not want, in a goroutine of which there is one at most. It looks again if it was asked meanwhile: its last look
// may have come before the lock that was one too many.
func (c *Cache) trim() {
	if c.ns.UnusedCount() == 0 || c.trims.Add(1) > 1 {
		return
	}
	var used ldlm.UsedSince
	if user, ok := c.o.Owner.(User); ok {
		used = c.leases.usedSince(user)
	}
	c.spawn(func() {
		for asked := c.trims.Load(); asked > 0; asked = c.trims.Add(-asked) {
			c.unuse(c.ctx, WhyUnused, func(to []ldlm.Cancel) []ldlm.Cancel {
				p := c.set.policy()
				p.Max = max(1, p.Max-int(c.LeasedFiles()))
				return c.ns.TrimUnlessUsed(c.now(), &p, used, to)
			})
		}
	})
}

// Clear gives all unused locks back, as writing "clear" to lru_size does, and waits until the server has them or ctx ends.
// It returns how many there were.
func (c *Cache) Clear(ctx context.Context) (int, error) {
	n := c.unuse(ctx, WhyClear, c.ns.TrimAll)
	if ctx.Err() != nil {
		return n, ctx.Err()
	}
	handover.WillWait(ctx)
	select {
	case <-c.cancels.flushed():
		return n, nil
	case <-ctx.Done():
		return n, ctx.Err()
	case <-c.ctx.Done():
		return n, errClosed
	}
}

// unuse takes batches of unused locks from next until there is none, and lets each batch be revoked before the next.
func (c *Cache) unuse(ctx context.Context, why Why, next func([]ldlm.Cancel) []ldlm.Cancel) int {
	total := 0
	list := make([]ldlm.Cancel, 0, c.set.batch.Load())
	for ctx.Err() == nil && c.ctx.Err() == nil {
		list = next(list[:0])
		if len(list) == 0 {
			break
		}
		b := newBatch(len(list))
		for i := range list {
			l := &list[i]
			j := job{act: actCancel, why: why, own: l.Handle, remote: l.Remote, res: l.Res, desc: l.Desc,
				data: l.Data, bits: bitsOf(l.Res, l.Desc.Bits), batch: b}
			j.leave = c.leaving.add(&j)
			c.others.push(&j)
		}
		total += len(list)
		_ = handover.Await(ctx, b.over)
	}
	return total
}

// observe enters what a reply says of the server's pool.
func (c *Cache) observe(slv, limit uint64) {
	if slv != 0 && c.set.observe(slv, limit) {
		handover.Wake(c.kick)
	}
}

// lease is how long after a request that was answered the locks are used: half of the time after which the target gives them to
// others.
func (c *Cache) lease() time.Duration {
	return max(min(time.Duration(c.evict.Load()), c.ns.Limits().LockTimeout)/2, time.Millisecond)
}

// listen watches whether the target is heard.
func (c *Cache) listen(now time.Duration) {
	limit := c.lease()
	left := time.Duration(c.heard.Load()) + limit - now
	if c.o.Lease != nil {
		if until := c.o.Lease(); !until.IsZero() {
			left = until.Sub(c.o.Now())
		}
	}
	switch {
	case c.silent.Load():
		if left > 0 {
			c.silent.Store(false)
			c.usable.Store(c.ctx.Err() == nil)
			c.log.Info("the target is heard again; its locks are used again")
			return
		}
	case left <= 0 && c.ns.LockCount() > 0:
		c.silent.Store(true)
		c.usable.Store(false)
		c.figs.silences.Inc()
		c.log.Warn("the target has not been heard; its locks are not used until it is", "silent", limit-left)
		c.spawn(func() { c.o.Owner.Silent(c.ctx) })
	}
	if left <= limit*2/5 && c.ns.LockCount() > 0 && c.asking.CompareAndSwap(false, true) {
		c.spawn(func() {
			defer c.asking.Store(false)
			ctx, cancel := context.WithTimeout(c.ctx, limit)
			defer cancel()
			if err := c.do(ctx, &rpc.Request{Op: wire.OpPing}); err != nil {
				c.log.Debug("no answer to a ping", "error", err)
			}
		})
	}
}
