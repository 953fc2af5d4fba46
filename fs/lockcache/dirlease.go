package lockcache

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/wire"
)

// This file has the client's half of directory leases (package ldlm). A member is matched, pinned and revoked like a lock on its inode, so the
// Owner never sees a lease. listing.go adds the members.
//
// Invariant: a pin of a member pins its lease too, unless the lease's own revocation holds it.
//
// Invariant: a member stays in the table until its Revoke has returned, or until it is split off. The lock that it then becomes stays
// pinned for as long as the member is.

// memberShard is a shard number that no mirror has. With a slot's index it makes the handle of a pinned member.
const memberShard = ldlm.Handle(0xfd) << 56

// A lease goes back once recalls of names have cost as much as listing its files again: splitsMin of them, and one for each filesPerSplit files.
// The Owner may give it up sooner, but only if it caches their names.
const (
	splitsMin     = 8
	filesPerSplit = 32
)

// dirLease is the Data of a lease's lock. Its handles are set before it is in the table.
type dirLease struct {
	res         ldlm.ResID
	own, remote ldlm.Handle
	// inos has all that were ever members, and count how many still are. guarded by dirLeases.mu
	inos  []uint64
	count int
	// splits counts the members whose names were recalled. guarded by dirLeases.mu
	splits int
}

// member is one file of a lease. It is guarded by dirLeases.mu.
type member struct {
	ino   uint64
	lease *dirLease
	// split is the lock that it has become, 0 for none.
	split ldlm.Handle
	pins  int32
	state memberState
}

// memberState says how far a member is on its way out. Only a held one is matched.
type memberState uint8

const (
	memberHeld memberState = iota
	// memberUnwanted: it is revoked after its last pin.
	memberUnwanted
	memberRevoking
	// memberGone: it has left the table, and its slot is free after its last pin.
	memberGone
)

// dirLeases is the leases of a Cache.
type dirLeases struct {
	c *Cache
	// files is len(byIno).
	files atomic.Int64

	mu       sync.Mutex
	byRemote map[ldlm.Handle]*dirLease // guarded by mu
	byIno    map[uint64]uint32         // indexes of slots; guarded by mu
	slots    []member                  // guarded by mu
	free     []uint32                  // guarded by mu
	listings []*Listing                // under way; guarded by mu
}

func (t *dirLeases) init(c *Cache) {
	t.c = c
	t.byRemote = map[ldlm.Handle]*dirLease{}
	t.byIno = map[uint64]uint32{}
}

// LeasedFiles counts the files that directory leases cover.
func (c *Cache) LeasedFiles() int64 { return c.leases.files.Load() }

func (t *dirLeases) count() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return int64(len(t.byRemote))
}

// findLocked returns the member of an inode's resource, or nil. The pointer is valid while the mutex is held.
func (t *dirLeases) findLocked(res ldlm.ResID) (m *member, slot uint32) {
	if res != ldlm.InodeRes(res.FID()) {
		return nil, 0
	}
	slot, found := t.byIno[res.FID().Ino()]
	if !found {
		return nil, 0
	}
	return &t.slots[slot], slot
}

func (t *dirLeases) addLocked(lease *dirLease, ino uint64) (slot uint32) {
	if len(t.free) == 0 {
		t.free = append(t.free, uint32(len(t.slots)))
		t.slots = append(t.slots, member{})
	}
	slot = t.free[len(t.free)-1]
	t.free = t.free[:len(t.free)-1]
	t.slots[slot] = member{ino: ino, lease: lease}
	t.byIno[ino] = slot
	t.files.Add(1)
	lease.inos = append(lease.inos, ino)
	lease.count++
	return slot
}

// removeLocked takes a member out of the table. A lease goes back after its last one.
func (t *dirLeases) removeLocked(slot uint32) {
	m := &t.slots[slot]
	m.state = memberGone
	delete(t.byIno, m.ino)
	t.files.Add(-1)
	m.lease.count--
	if m.lease.count == 0 {
		t.c.Release(m.lease.own, 0)
	}
	t.afterUnpinLocked(slot)
}

// afterUnpinLocked has an unwanted member revoked, and frees the slot of one that is gone, unless it is still pinned.
func (t *dirLeases) afterUnpinLocked(slot uint32) {
	switch m := &t.slots[slot]; {
	case m.pins > 0:
	case m.state == memberUnwanted:
		t.c.Shed(ldlm.InodeRes(fid.FromIno(m.ino)))
	case m.state == memberGone:
		if m.split != 0 {
			t.c.Unpin(m.split)
		}
		*m = member{}
		t.free = append(t.free, slot)
	}
}

// match is Cache.Match among the members.
func (t *dirLeases) match(w *ldlm.Wanted) (Grant, bool) {
	if t.files.Load() == 0 || w.Bits&ldlm.DOM != 0 {
		return Grant{}, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	m, slot := t.findLocked(w.Res)
	if m == nil || m.state != memberHeld {
		return Grant{}, false
	}
	lease, ok := t.c.ns.Match(&ldlm.Wanted{Res: m.lease.res, Modes: w.Modes, Bits: w.Bits})
	if !ok {
		return Grant{}, false
	}
	m.pins++
	handle := memberShard | ldlm.Handle(slot)
	return Grant{Handle: handle, Own: handle, Desc: lease.Desc, Matched: true}, true
}

// unpin ends a pin of a member, and returns the handle of its lease, which the caller unpins.
func (t *dirLeases) unpin(h ldlm.Handle) (lease ldlm.Handle) {
	t.mu.Lock()
	defer t.mu.Unlock()
	slot := uint32(h &^ memberShard)
	lease = t.slots[slot].lease.own
	t.slots[slot].pins--
	t.afterUnpinLocked(slot)
	return lease
}

// split returns the own handle of a lock that the server has split from a lease and recalls. With 0 nothing is cached under it, now or later.
func (t *dirLeases) split(lock wire.AST, from ldlm.Split, recall ldlm.Recall) ldlm.Handle {
	c := t.c
	c.life.RLock()
	defer c.life.RUnlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if own := c.remoteHandle(lock.Res, lock.Remote); own != 0 {
		return own
	}
	for _, l := range t.listings {
		l.noteSplitLocked(lock.Res)
	}
	m, slot := t.findLocked(lock.Res)
	if m == nil || m.lease.remote != from.Lease {
		return 0
	}
	own := c.ns.Prepare(&ldlm.Request{Res: lock.Res, Mode: ldlm.PR, Bits: from.Bits})
	// A member that is on its way out must not live on in the bits that nobody has asked for.
	c.ns.Settle(own, &ldlm.Answer{Remote: lock.Remote, Desc: ldlm.Desc{Mode: ldlm.PR, Bits: from.Bits}, Blocked: m.state != memberHeld})
	m.split = own
	if recall.Bits == 0 || recall.Bits&ldlm.Lookup != 0 {
		t.countLostNameLocked(m.lease)
	}
	t.removeLocked(slot)
	return own
}

func (t *dirLeases) countLostNameLocked(lease *dirLease) {
	lease.splits++
	if lease.splits == splitsMin+len(lease.inos)/filesPerSplit {
		t.c.GiveUp(append([]Part{{Res: lease.res, Bits: ldlm.Full}}, dataLocksOf(lease.inos)...))
	}
}

// revoke does the job of a lease for each of its members.
func (t *dirLeases) revoke(ctx context.Context, lease *dirLease, j *job) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, ino := range lease.inos {
		if slot, found := t.byIno[ino]; found && t.slots[slot].lease == lease {
			t.revokeLocked(ctx, slot, job{act: j.act, why: j.why, desc: j.desc, bits: j.bits})
		}
	}
	if j.act != actConvert && t.byRemote[lease.remote] == lease {
		delete(t.byRemote, lease.remote)
	}
}

// revokeLocked has the Owner revoke one member, or with actConvert some bits of it. It gives the mutex up meanwhile.
func (t *dirLeases) revokeLocked(ctx context.Context, slot uint32, j job) {
	m := &t.slots[slot]
	m.pins++
	if j.act != actConvert {
		m.state = memberRevoking
	}
	j.res = ldlm.InodeRes(fid.FromIno(m.ino))
	t.mu.Unlock()
	if j.why == WhyUnused {
		j.bits &^= t.ownBits(j.res, j.bits)
	}
	if j.bits != 0 {
		t.c.revoke(ctx, &j)
	}
	if j.close != 0 { // It is queued before the lease's cancel, so that an unlink seldom finds the file open.
		t.c.cancels.add(cancelled{res: j.res, close: j.close}, false)
	}
	t.mu.Lock()
	if t.slots[slot].state == memberRevoking {
		t.removeLocked(slot)
	}
	t.slots[slot].pins--
	t.afterUnpinLocked(slot)
}

// ownBits returns those of some bits that a member has in locks of its own too, as a file does that this client has created.
// What they cover may stay cached until the revocation of those locks, which cannot have begun.
func (t *dirLeases) ownBits(res ldlm.ResID, among ldlm.Bits) (own ldlm.Bits) {
	for bit := ldlm.Lookup; bit < ldlm.DOM; bit <<= 1 {
		if among&bit == 0 {
			continue
		}
		if lock, found := t.c.ns.Match(&ldlm.Wanted{Res: res, Modes: ldlm.PR, Bits: bit}); found {
			t.c.Unpin(lock.Handle)
			own |= bit
		}
	}
	return own
}

// ReleaseLeased is Release for an inode that a directory lease may cover.
func (c *Cache) ReleaseLeased(res ldlm.ResID) {
	t := &c.leases
	t.mu.Lock()
	defer t.mu.Unlock()
	if m, _ := t.findLocked(res); m != nil && m.state == memberHeld {
		m.state = memberUnwanted
		c.GiveUp([]Part{{Res: res}})
	}
}

// shed revokes the member of a resource, if there is one. The server is not told: it may recall the member in vain.
func (t *dirLeases) shed(res ldlm.ResID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m, slot := t.findLocked(res)
	if m == nil || m.state == memberRevoking {
		return
	}
	m.state = memberUnwanted
	if m.pins > 0 {
		return
	}
	lease := m.lease.own
	if !t.c.ns.Pin(lease) { // Some of its bits are going back. All must, now.
		t.c.Release(lease, 0)
		return
	}
	defer t.c.Unpin(lease)
	lock, _ := t.c.ns.Lock(ldlm.Local, lease)
	t.revokeLocked(t.c.ctx, slot, job{why: WhyUnused, desc: lock.Desc, bits: lock.Desc.Bits})
}

// leaseOf returns the resource of the lease that covers an inode, and all that were ever its members. Without a lease there are none.
func (t *dirLeases) leaseOf(res ldlm.ResID) (lease ldlm.ResID, inos []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m, _ := t.findLocked(res); m != nil {
		return m.lease.res, m.lease.inos
	}
	return lease, nil
}

// lose empties the table after the mirror has dropped all locks. It appends a lock for each member to lost.
func (t *dirLeases) lose(lost []ldlm.LockInfo) []ldlm.LockInfo {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := ldlm.Desc{Mode: ldlm.PR, Bits: ldlm.Full &^ ldlm.DOM}
	for ino, slot := range t.byIno {
		lost = append(lost, ldlm.LockInfo{Res: ldlm.InodeRes(fid.FromIno(ino)), Desc: all, Granted: true})
		t.removeLocked(slot)
	}
	clear(t.byRemote)
	return lost
}

// usedSince extends a User to leases: one is used while any of its files is.
func (t *dirLeases) usedSince(user User) ldlm.UsedSince {
	return func(res ldlm.ResID, data any, age time.Duration) bool {
		lease, isLease := data.(*dirLease)
		if !isLease {
			return user.UsedSince(res, data, age)
		}
		t.mu.Lock()
		inos := lease.inos
		t.mu.Unlock()
		return slices.ContainsFunc(inos, func(ino uint64) bool { return user.UsedSince(ldlm.InodeRes(fid.FromIno(ino)), nil, age) })
	}
}
