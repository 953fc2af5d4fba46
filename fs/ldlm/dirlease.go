package ldlm

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
)

// This file has the server's half of directory leases. A lease is one PR lock that stands for the same lock on many files, its members.
// A member takes a tenth of a lock's memory, and all go back with one cancel.
//
// Invariant: before a request is decided, each member that conflicts with it is split off: it becomes an ordinary granted lock of the
// lease's client. So no other rule of this package needs to know of leases.

// leaseHashBit is set in the Hash of a lease's resource. The hashes of names have 56 bits.
const leaseHashBit = 1 << 63

// MemberBytes is about what a server needs for one member of a lease.
const MemberBytes = 72

// IsDirLease reports whether the resource is that of a directory lease. Its FID is then the directory's.
func (r ResID) IsDirLease() bool { return r.Type == TypeInodeBits && r.Hash&leaseHashBit != 0 }

// DirLease is a directory lease on a server. Its exported fields do not change.
type DirLease struct {
	Res    ResID
	Handle Handle

	client ClientID
	by     Asker
	// bits follows the Bits of its lock, and is 0 once that is gone.
	bits atomic.Uint32

	mu sync.Mutex
	// members has those that were split off too. Its parts are never reallocated, since shards point into them. guarded by mu
	members [][]member
}

// member is one file of one lease. The members of a file form a list, which its shard's mutex guards.
type member struct {
	ino uint64
	// lease is nil once it has left the list.
	lease      *DirLease
	prev, next *member
}

// Split is the Data of a lock that was split from a lease: the lease's handle, and the bits that it had then.
type Split struct {
	Lease Handle
	Bits  Bits
}

// leaseCounts counts a namespace's leases and their members. serial makes their resources unique.
type leaseCounts struct{ leases, members, serial atomic.Int64 }

// DirLeases counts a server's directory leases, and the files that they cover.
func (ns *Namespace) DirLeases() (leases, files int64) {
	return ns.leased.leases.Load(), ns.leased.members.Load()
}

// GrantDirLease gives a client a lease without members. It returns nil if the namespace is full.
func (ns *Namespace) GrantDirLease(now time.Duration, client ClientID, by Asker, dir fid.FID, bits Bits) *DirLease {
	lease := &DirLease{Res: NameRes(dir, leaseHashBit|uint64(ns.leased.serial.Add(1))), client: client, by: by}
	lease.bits.Store(uint32(bits))
	request := Request{Res: lease.Res, Mode: PR, Client: client, Bits: bits, Flags: NoWait, By: by, Data: lease}
	reply := ns.Enqueue(now, &request, new(Effects)) // Nobody else knows the resource, so there are no effects.
	if reply.Outcome != Granted {
		return nil
	}
	lease.Handle = reply.Handle
	ns.leased.leases.Add(1)
	return lease
}

// Covering returns a PR lock or a lease by which a client has all these bits of an inode, 0 for none.
func (ns *Namespace) Covering(client ClientID, f fid.FID, bits Bits) Handle {
	sh, hash := ns.shardOf(InodeRes(f))
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if res := sh.table.find(InodeRes(f), hash); res != nil {
		for l := res.granted[PR.index()].head; l != nil && !l.has(markBlocked); l = l.links[linkQueue].next {
			if l.client == client && l.bits&bits == bits {
				return l.handle
			}
		}
	}
	for m := sh.members[f.Ino()]; m != nil; m = m.next {
		if m.lease.client == client && Bits(m.lease.bits.Load())&bits == bits {
			return m.lease.Handle
		}
	}
	return 0
}

// AddMember makes a lease cover a file. It reports false if a lock with the lease's bits would not be granted at once.
func (ns *Namespace) AddMember(lease *DirLease, f fid.FID) bool {
	lease.mu.Lock()
	defer lease.mu.Unlock()
	sh, hash := ns.shardOf(InodeRes(f))
	sh.mu.Lock()
	defer sh.mu.Unlock()
	wanted := lease.asLock()
	s, res := step{sh: sh, ns: ns}, sh.table.find(InodeRes(f), hash)
	if wanted.bits == 0 || (res != nil && !s.grantable(res, &wanted, 0)) {
		return false
	}
	sh.linkLocked(lease.newMemberLocked(f.Ino()))
	return true
}

// asLock is the lock that each member stands for.
func (d *DirLease) asLock() lock {
	return lock{client: d.client, owner: uint64(d.client), mode: PR, bits: Bits(d.bits.Load())}
}

func (d *DirLease) newMemberLocked(ino uint64) *member {
	last := len(d.members) - 1
	if last < 0 || len(d.members[last]) == cap(d.members[last]) {
		last++
		d.members = append(d.members, make([]member, 0, 8<<min(last, 4)))
	}
	d.members[last] = append(d.members[last], member{ino: ino, lease: d})
	return &d.members[last][len(d.members[last])-1]
}

func (sh *shard) linkLocked(m *member) {
	if sh.members == nil {
		sh.members = map[uint64]*member{}
	}
	m.next = sh.members[m.ino]
	if m.next != nil {
		m.next.prev = m
	}
	sh.members[m.ino] = m
	sh.ns.leased.members.Add(1)
}

func (sh *shard) unlinkLocked(m *member) {
	switch {
	case m.prev != nil:
		m.prev.next = m.next
	case m.next != nil:
		sh.members[m.ino] = m.next
	default:
		delete(sh.members, m.ino)
	}
	if m.next != nil {
		m.next.prev = m.prev
	}
	m.lease = nil
	m.prev = nil
	m.next = nil
	sh.ns.leased.members.Add(-1)
}

// splitLeases splits off the members that conflict with a lock that is asked for, or returns why that is denied. A request that may not wait
// splits none: it sends no recall, from which alone a client learns of the split.
func (s *step) splitLeases(res *resource, asked *lock, mayWait bool) status.Kind {
	if len(s.sh.members) == 0 || res.id != InodeRes(res.id.FID()) || Compatible(PR, asked.mode) {
		return status.OK
	}
	var next *member
	for m := s.sh.members[res.id.FID().Ino()]; m != nil; m = next {
		next = m.next
		held := m.lease.asLock()
		if held.bits&(asked.bits|asked.tryBits) == 0 || !asked.stands(&held) {
			continue
		}
		if !mayWait && held.bits&asked.bits != 0 {
			s.sh.count.Denied++
			return status.Again
		}
		l := s.sh.newLockLocked(res, held.client)
		if l == nil {
			return status.NoMemory
		}
		l.fill(&Request{Mode: PR, Client: held.client, Bits: held.bits, Data: Split{Lease: m.lease.Handle, Bits: held.bits}})
		l.asker = s.sh.internLocked(&m.lease.by)
		s.grant(l)
		s.sh.unlinkLocked(m)
	}
	return status.OK
}

// setLeaseBits passes new bits of a lock on to its members, if it is a lease's. It returns that lease, or nil.
func (l *lock) setLeaseBits(bits Bits) *DirLease {
	lease, _ := l.data.(*DirLease)
	if lease != nil {
		lease.bits.Store(uint32(bits))
	}
	return lease
}

// freeMembers follows setLeaseBits(0). Precondition: no shard's mutex is held.
func (ns *Namespace) freeMembers(lease *DirLease) {
	lease.mu.Lock()
	defer lease.mu.Unlock()
	for _, part := range lease.members {
		for i := range part {
			sh, _ := ns.shardOf(InodeRes(fid.FromIno(part[i].ino)))
			sh.mu.Lock()
			if part[i].lease != nil {
				sh.unlinkLocked(&part[i])
			}
			sh.mu.Unlock()
		}
	}
	lease.members = nil
	ns.leased.leases.Add(-1)
}

// leasesOf lists the handles of a client's leases.
func (ns *Namespace) leasesOf(client ClientID) (handles []Handle) {
	for i := range ns.shards {
		sh := &ns.shards[i]
		sh.mu.Lock()
		if mine := sh.clients[client]; mine != nil {
			for l := mine.head; l != nil; l = l.links[linkClient].next {
				if l.res.id.IsDirLease() {
					handles = append(handles, l.handle)
				}
			}
		}
		sh.mu.Unlock()
	}
	return handles
}
