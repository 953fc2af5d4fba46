package lockcache

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// Keeper is an Owner that hands some of its locks back to a target that was started again, where Options.Replay does not say so of all. Its methods must
// not wait.
type Keeper interface {
	// Keeps reports whether a lock is one of these.
	Keeps(l *ldlm.LockInfo) bool
	// Dropped tells of a lock that is lost, before any that is granted later is seen.
	Dropped(l *ldlm.LockInfo)
}

// Permitted is the Data of a lock that is handed back with the capability that it was granted for.
type Permitted interface{ Capability() []byte }

// Reissuer is an Owner that may have a capability of a later key than a Permitted has. Reissued returns the one to show, and must not wait.
type Reissuer interface{ Reissued(p Permitted) []byte }

// dropAll takes all locks out of the mirror and returns them. If the target is recovering, those stay that the owner keeps.
func (c *Cache) dropAll(recovering bool) []ldlm.LockInfo {
	keeper, _ := c.o.Owner.(Keeper)
	all := c.ns.Locks(ldlm.Local, nil)
	lost := all[:0]
	for i := range all {
		if l := &all[i]; !recovering || keeper == nil || !holds(l) || !keeper.Keeps(l) {
			c.ns.Drop(l.Handle)
			c.dropped(l)
			lost = append(lost, *l)
		}
	}
	return lost
}

// dropped tells a Keeper of a lost lock, unless that had been revoked already.
func (c *Cache) dropped(l *ldlm.LockInfo) {
	if keeper, ok := c.o.Owner.(Keeper); ok && holds(l) {
		keeper.Dropped(l)
	}
}

// holds reports whether something may lie under a lock: it is granted, and its cancel is not on its way.
func holds(l *ldlm.LockInfo) bool { return l.Granted && !l.Revoked }

// handBackSenders is how many locks are handed back at once.
const handBackSenders = 4

// HandBack hands all that is Held back to a target that was started again, by requests of im. One that it refuses is lost. The error is ctx's.
func (c *Cache) HandBack(ctx context.Context, im Import) error {
	held := c.Held(nil)
	var g sync.WaitGroup
	next := make(chan *ldlm.LockInfo)
	for range min(handBackSenders, len(held)) {
		g.Go(func() {
			for l := range next {
				c.handBackLock(ctx, im, l)
			}
		})
	}
	for i := range held {
		next <- &held[i]
	}
	close(next)
	g.Wait()
	if err := ctx.Err(); err != nil {
		return err
	}
	c.log.Info("locks are handed back", "locks", len(held))
	return nil
}

func (c *Cache) handBackLock(ctx context.Context, im Import, l *ldlm.LockInfo) {
	if ctx.Err() != nil {
		return
	}
	var m wirepb.EnqueueRequest
	var reply wirepb.EnqueueReply
	d := &l.Desc
	wire.PutEnqueue(&m, &ldlm.Request{Res: l.Res, Mode: d.Mode, Bits: d.Bits, Extent: d.Extent, GID: d.GID, Flags: ldlm.Replay}, l.Handle)
	if p, ok := l.Data.(Permitted); ok {
		m.Capability = p.Capability()
		if owner, ok := c.o.Owner.(Reissuer); ok && len(m.Capability) > 0 {
			m.Capability = owner.Reissued(p)
		}
	}
	c.handing.Store(l.Handle, nil)
	defer c.handing.Delete(l.Handle)
	err := im.Do(ctx, &rpc.Request{Op: wire.OpEnqueue, Body: &m, Reply: &reply, Reserve: true})
	if ctx.Err() != nil || status.Of(err) == status.NotConnected {
		return // The end, or another connect: nothing is known of this one's answer.
	}
	c.Restored(l.Handle, ldlm.Handle(reply.Lock), err)
}

// Held appends the locks that a replay hands back, as ldlm.Replay requests: granted ones, those too whose Revoke still runs
// and may write back under them, but none whose cancel is on its way. What still waits is asked for again by itself. The locks of one resource come in no certain order; they do not conflict.
func (c *Cache) Held(to []ldlm.LockInfo) []ldlm.LockInfo {
	first := len(to)
	to = c.ns.Locks(ldlm.Local, to)
	kept := to[:first]
	for _, l := range to[first:] {
		if holds(&l) {
			kept = append(kept, l)
		}
	}
	clear(to[len(kept):])
	return kept
}

// Restored enters the target's answer to a lock handed back: its new handle there. With an error the lock is lost.
func (c *Cache) Restored(own, remote ldlm.Handle, err error) {
	if err == nil {
		c.ns.Settle(own, &ldlm.Answer{Remote: remote})
		if l, ok := c.ns.Lock(ldlm.Local, own); !ok || l.Revoked { // It has gone back meanwhile, by a handle that this target does not know.
			c.cancels.push(0, remote)
		}
		return
	}
	l, ok := c.ns.Lock(ldlm.Local, own)
	c.called.forget(own)
	if !ok || !c.ns.Drop(own) {
		return
	}
	level := slog.LevelWarn
	inSnapshot := l.Res.Type == ldlm.TypeExtent && l.Res.Object().Epoch() != 0
	if errors.Is(err, status.NotExist) || (inSnapshot && errors.Is(err, status.Stale)) { // Locks stay cached after their object or snapshot is destroyed.
		level = slog.LevelDebug
	}
	c.log.Log(context.Background(), level, "a lock could not be handed back", "resource", l.Res, "error", err)
	c.dropped(&l)
	if holds(&l) {
		c.others.push(&job{act: actRevoke, own: own, res: l.Res, desc: l.Desc, data: l.Data, why: WhyEvicted,
			bits: bitsOf(l.Res, l.Desc.Bits)})
	}
}
