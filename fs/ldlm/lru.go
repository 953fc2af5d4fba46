package ldlm

import (
	"time"

	"github.com/strakefs/strake/fs/extent"
)

// Cancel is one lock that a mirror is giving back: drop or write back what it covers, send Remote, then Drop Handle.
type Cancel struct {
	Handle, Remote Handle
	Res            ResID
	Desc           Desc
	Data           any
}

func (sh *shard) cancelLocked(l *lock, to []Cancel) []Cancel {
	sh.unlistLocked(l)
	l.state = stateCancelling
	return append(to, Cancel{Handle: l.handle, Remote: l.remote, Res: l.res.id, Desc: l.desc(), Data: l.data})
}

// Early is what an operation is about to change: the client's own locks that would be called back for it.
type Early struct {
	Res    ResID
	Mode   Mode // what the server will take
	Bits   Bits
	Extent extent.Extent
}

// EarlyCancel appends this client's own unused locks that conflict with what an operation is about to take, for the
// operation's request to carry their cancels (early lock cancel): no blocking AST comes back for them. Locks in use are
// left to their blocking AST. It appends no more than cap(to)-len(to), so that a request stays bounded.
func (ns *Namespace) EarlyCancel(e *Early, to []Cancel) []Cancel {
	if !e.Mode.Valid() {
		return to
	}
	sh, hash := ns.shardOf(e.Res)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	res := sh.table.find(e.Res, hash)
	if res == nil {
		return to
	}
	for set := e.Mode.conflicts(); set != 0; {
		var m Mode
		m, set = set.lowest()
		for l := res.granted[m.index()].head; l != nil && len(to) < cap(to); l = l.links[linkQueue].next {
			hit := l.bits&e.Bits != 0 || res.id.Type == TypePlain
			if res.id.Type == TypeExtent {
				hit = l.ext.Overlaps(e.Extent)
			}
			if hit && l.state == stateGranted && l.pins == 0 && l.marks&(markReturning|markBlocked) == 0 {
				to = sh.cancelLocked(l, to)
			}
		}
	}
	return to
}

// LRU is the policy of a mirror's unused locks.
type LRU struct {
	// Max is the number of unused locks to keep (lru_size); 0 sizes by Pool alone.
	Max int
	// MaxAge is lru_max_age: an unused lock older than this goes; 0 keeps any age.
	MaxAge time.Duration
	// Pool is the client's pool; its zero value keeps all.
	Pool ClientPool
}

// Trim appends unused locks to give back: first those beyond the number, then those too old or too voluminous for the
// server's lock volume, always the longest unused first. It appends no more than cap(to)-len(to). The locks in it are
// no longer matched.
func (ns *Namespace) Trim(now time.Duration, p *LRU, to []Cancel) []Cancel {
	return ns.TrimUnlessUsed(now, p, nil, to)
}

// UsedSince reports whether what a lock covers has been used without a match within the last age, as by hits in the kernel's cache.
// No mutex of the namespace is held during the call.
type UsedSince func(res ResID, data any, age time.Duration) bool

// secondChanceAge is the least age of a lock about which UsedSince is asked. A lock that was spared starts at age 0, so one trim ends even if all are in use.
const secondChanceAge = time.Second

// spareLocked asks about the oldest lock of a shard, and makes it the newest if it was used. It reports whether the shard has to be looked at again.
// It gives up the shard's mutex meanwhile.
func (sh *shard) spareLocked(now time.Duration, used UsedSince) bool {
	l := sh.unused.head
	handle, use, res, data, age := l.handle, l.use, l.res.id, l.data, now-l.stamp
	sh.mu.Unlock()
	spared := used(res, data, age)
	sh.mu.Lock()
	if sh.unused.head != l || l.handle != handle || l.use != use {
		return true
	}
	if spared {
		sh.unlistLocked(l)
		sh.listUnusedLocked(l, now)
	}
	return spared
}

// TrimUnlessUsed is Trim, which spares the locks for which used reports true. used may be nil.
func (ns *Namespace) TrimUnlessUsed(now time.Duration, p *LRU, used UsedSince, to []Cancel) []Cancel {
	for len(to) < cap(to) {
		sh := ns.oldest()
		if sh == nil {
			return to
		}
		sh.mu.Lock()
		l := sh.unused.head
		if l == nil { // matched meanwhile
			sh.mu.Unlock()
			continue
		}
		unused := ns.unused.Load()
		age := now - l.stamp
		goes := p.Max > 0 && unused > int64(p.Max) || p.MaxAge > 0 && age >= p.MaxAge || p.Pool.Exceeds(age, unused)
		if goes && used != nil && age >= secondChanceAge && sh.spareLocked(now, used) {
			sh.mu.Unlock()
			continue
		}
		if goes {
			to = sh.cancelLocked(l, to)
		}
		sh.mu.Unlock()
		if !goes || to[len(to)-1].Res.IsDirLease() { // The policy has to be made anew without its members.
			return to
		}
	}
	return to
}

// oldest returns the shard with the longest unused lock, nil when no lock is unused. A coarse clock gives many locks one stamp.
func (ns *Namespace) oldest() *shard {
	var found *shard
	stamp, use := never, uint32(0)
	for i := range ns.shards {
		sh := &ns.shards[i]
		sh.mu.Lock()
		if l := sh.unused.head; l != nil && (found == nil || l.stamp < stamp || l.stamp == stamp && int32(l.use-use) < 0) {
			found, stamp, use = sh, l.stamp, l.use
		}
		sh.mu.Unlock()
	}
	return found
}

// TrimAll appends unused locks to give back whatever the policy (lru_size=clear), no more than cap(to)-len(to).
func (ns *Namespace) TrimAll(to []Cancel) []Cancel {
	for i := range ns.shards {
		sh := &ns.shards[i]
		sh.mu.Lock()
		for l := sh.unused.head; l != nil && len(to) < cap(to); l = sh.unused.head {
			to = sh.cancelLocked(l, to)
		}
		sh.mu.Unlock()
	}
	return to
}
