package lockcache

import (
	"sync"
	"time"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// called holds the called-back locks that have not gone back, to be kept alive: those still pinned, because their holder
// may wait at another target, and those whose Revoke runs.
type called struct {
	mu    sync.Mutex
	locks map[ldlm.Handle]calledLock // by own handle; guarded by mu
}

type calledLock struct {
	remote      ldlm.Handle
	first, last time.Duration // called back or renewed; prolonged last
	given       bool          // the cap is reached: no more prolongs
}

func (k *called) init() {
	k.locks = map[ldlm.Handle]calledLock{}
}

func (k *called) add(own, remote ldlm.Handle, now time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if l, there := k.locks[own]; !there || l.remote != remote {
		k.locks[own] = calledLock{remote: remote, first: now, last: now}
	}
}

func (k *called) has(own ldlm.Handle) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, there := k.locks[own]
	return there
}

func (k *called) forget(own ldlm.Handle) {
	k.mu.Lock()
	delete(k.locks, own)
	k.mu.Unlock()
}

// unknown forgets a lock that the server does not know by that handle, unless it has been called back by another since: after a restart.
func (k *called) unknown(own, remote ldlm.Handle) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.locks[own].remote == remote {
		delete(k.locks, own)
	}
}

// take forgets a lock and returns the server's handle, 0 when it was not called back.
func (k *called) take(own ldlm.Handle) ldlm.Handle {
	k.mu.Lock()
	defer k.mu.Unlock()
	l := k.locks[own]
	delete(k.locks, own)
	return l.remote
}

func (k *called) clear() {
	k.mu.Lock()
	clear(k.locks)
	k.mu.Unlock()
}

func (k *called) len() int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return int64(len(k.locks))
}

// prolongBatch bounds the handles of one PROLONG.
const prolongBatch = 512

// due appends the server's handles of locks that were not prolonged for a while, the owners' in own beside them. Locks called
// back longer than most ago are no longer kept alive: the server evicts this client, which is stuck.
func (k *called) due(now, each, most time.Duration, own []ldlm.Handle, remote []uint64) ([]ldlm.Handle, []uint64, int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	stuck := 0
	for h, l := range k.locks {
		switch {
		case l.given || now-l.last < each || len(own) == prolongBatch:
			continue
		case now-l.first > most:
			l.given = true
			stuck++
		default:
			l.last = now
			own, remote = append(own, h), append(remote, uint64(l.remote))
		}
		k.locks[h] = l
	}
	return own, remote, stuck
}

// renew lets the caps of locks begin anew.
func (k *called) renew(own []ldlm.Handle, now time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, h := range own {
		if l, there := k.locks[h]; there {
			l.first = now
			k.locks[h] = l
		}
	}
}

// prolong keeps called-back locks alive that are due.
func (c *Cache) prolong(now time.Duration) {
	each := c.ns.Limits().LockTimeout / 3
	own, remote, stuck := c.called.due(now, each, c.set.prolongMax(c.ns.Limits().LockTimeout), nil, nil)
	if stuck > 0 {
		c.figs.stuck.Add(int64(stuck))
		c.log.Error("called-back locks are still used and are kept alive no longer; the target will evict this client",
			"locks", stuck)
	}
	if len(own) == 0 {
		return
	}
	if c.o.Prolonging != nil {
		c.o.Prolonging()
	}
	waiting := c.o.KeptWaiting != nil && c.o.KeptWaiting()
	if waiting {
		c.called.renew(own, now)
	}
	c.spawn(func() {
		var reply wirepb.ProlongReply
		r := rpc.Request{Op: wire.OpProlong, Body: &wirepb.ProlongRequest{Locks: remote, KeptWaiting: waiting}, Reply: &reply}
		if err := c.do(c.ctx, &r); err != nil {
			c.log.Debug("called-back locks could not be prolonged", "locks", len(own), "error", err)
			return
		}
		c.figs.prolongs.Add(int64(len(own)))
		c.observe(reply.Slv, reply.LockLimit)
		for _, u := range reply.Unknown {
			for i, h := range remote {
				if h == u {
					c.called.unknown(own[i], ldlm.Handle(h))
				}
			}
		}
	})
}
