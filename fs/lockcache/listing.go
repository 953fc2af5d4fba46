package lockcache

import (
	"slices"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// This file takes the directory leases and members that the reply to a READDIR brings.

// leasesFrom is the least size of the LRU for which leases are asked. A lease leaves it whole, so it has to hold several.
const leasesFrom = 8192

// Listing is the time from before a READDIR that asks for a directory lease until its entries are cached. It belongs to one goroutine.
type Listing struct {
	t *dirLeases
	// lease has come with the reply, and is pinned. It may be nil.
	lease *dirLease
	// splits has the files that were split from any lease meanwhile. The reply may be older than that. guarded by t.mu
	splits map[ldlm.ResID]bool
}

// BeginListing comes before the request. It returns nil if no lease is to be asked for. Otherwise End must follow.
func (c *Cache) BeginListing() *Listing {
	if c.set.most.Load() < leasesFrom {
		return nil
	}
	l := &Listing{t: &c.leases}
	l.t.mu.Lock()
	defer l.t.mu.Unlock()
	l.t.listings = append(l.t.listings, l)
	return l
}

func (l *Listing) noteSplitLocked(res ldlm.ResID) {
	if l.splits == nil {
		l.splits = map[ldlm.ResID]bool{}
	}
	if len(l.splits) < earlyRecallsMax {
		l.splits[res] = true
	}
}

func (l *Listing) mayBeSplitLocked(res ldlm.ResID) bool {
	return l.splits[res] || len(l.splits) == earlyRecallsMax
}

// Adopt enters the lease that has come with the reply to w's request.
func (l *Listing) Adopt(w *Window, g *wirepb.LockGrant) {
	t, lease := l.t, new(dirLease)
	grant, ok := t.c.Adopt(w, g, lease)
	if !ok {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	lock, held := t.c.ns.Lock(ldlm.Local, grant.Handle) // Under the mutex, so that a loss of all locks either is seen or finds the lease.
	if !held || grant.Matched {
		t.c.Unpin(grant.Handle)
		return
	}
	*lease = dirLease{res: lock.Res, own: lock.Handle, remote: lock.Remote}
	t.byRemote[lease.remote] = lease
	l.lease = lease
}

// Pin takes an entry of the reply, which was read while the server's lock or lease under had these bits of its inode. It returns a
// pinned handle if that lock is still held, and 0 if the entry must not be cached.
func (l *Listing) Pin(res ldlm.ResID, bits ldlm.Bits, under ldlm.Handle) ldlm.Handle {
	t, c := l.t, l.t.c
	t.mu.Lock()
	defer t.mu.Unlock()
	if lease := t.byRemote[under]; lease != nil {
		return l.pinMemberLocked(res, bits, lease)
	}
	if lock, ok := c.ns.Match(&ldlm.Wanted{Res: res, Modes: ldlm.PR, Bits: bits}); ok {
		if remote, _ := c.Remote(lock.Handle); remote == under {
			return lock.Handle
		}
		c.Unpin(lock.Handle)
	}
	return 0
}

func (l *Listing) pinMemberLocked(res ldlm.ResID, bits ldlm.Bits, lease *dirLease) ldlm.Handle {
	t := l.t
	m, slot := t.findLocked(res)
	moves := m != nil && m.lease != lease // Its former lease has lost some of the bits.
	notHeld := m != nil && m.state != memberHeld
	movesWhilePinned := moves && m.pins > 0
	if l.mayBeSplitLocked(res) || notHeld || movesWhilePinned {
		return 0
	}
	if _, ok := t.c.ns.Match(&ldlm.Wanted{Res: lease.res, Modes: ldlm.PR, Bits: bits}); !ok {
		return 0
	}
	if moves {
		t.removeLocked(slot)
	}
	if m == nil || moves {
		slot = t.addLocked(lease, res.FID().Ino())
	}
	t.slots[slot].pins++
	return memberShard | ldlm.Handle(slot)
}

// End follows the last Pin, or a request without a reply.
func (l *Listing) End() {
	t := l.t
	t.mu.Lock()
	defer t.mu.Unlock()
	t.listings = slices.DeleteFunc(t.listings, func(other *Listing) bool { return other == l })
	if l.lease == nil {
		return
	}
	if l.lease.count == 0 {
		t.c.Release(l.lease.own, 0)
	}
	t.c.Unpin(l.lease.own)
}
