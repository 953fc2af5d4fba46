package lockcache

import (
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
)

// shedTime is how long resources are gathered whose locks are of no use any more. A worker and a request for each cost a third of an unlink.
const shedTime = 20 * time.Millisecond

// shedding is those resources: what this client has removed since a worker last took them.
type shedding struct {
	mu   sync.Mutex
	list []Part // guarded by mu
}

// Shed gives up all locks of a resource in a moment, with those of others. Until then they are used and called back like any. It never waits.
func (c *Cache) Shed(id ldlm.ResID) {
	s := &c.shedding
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.list = append(s.list, Part{Res: id}); len(s.list) == 1 {
		time.AfterFunc(shedTime, func() { c.revokes.push(&job{act: actShed}) })
	}
}

// Part is some inode bits of a resource's locks, or with Bits 0 the whole locks. Bits of a file in a directory lease are given up
// for all files of that lease, since only that spares the recalls.
type Part struct {
	Res  ldlm.ResID
	Bits ldlm.Bits
}

// GiveUp is Shed for locks that another client is about to want: it begins at once, in the order of the list, which it keeps. It never waits.
func (c *Cache) GiveUp(list []Part) {
	if len(list) > 0 {
		c.revokes.push(&job{act: actShed, shed: list})
	}
}

// shed gives back the locks of a list, or without one those gathered, each before it touches the next: one that takes long keeps no other from
// being called back.
func (c *Cache) shed(list []Part) {
	if s := &c.shedding; list == nil {
		s.mu.Lock()
		list, s.list = s.list, nil
		s.mu.Unlock()
	}
	defer c.cancels.hurry()
	var done []ldlm.ResID // leases
	var fx ldlm.Effects
	for _, part := range list {
		if part.Bits == 0 {
			c.leases.shed(part.Res)
		} else if lease, members := c.leases.leaseOf(part.Res); members != nil && !slices.Contains(done, lease) {
			done = append(done, lease)
			c.shedLease(Part{Res: lease, Bits: part.Bits}, members, &fx)
		}
		c.shedLocks(part, &fx)
	}
}

// shedLocks gives back the locks of one resource. fx is scratch memory.
func (c *Cache) shedLocks(part Part, fx *ldlm.Effects) {
	r, _ := c.Resource(part.Res)
	for i := 0; i < len(r.Holders) && c.ctx.Err() == nil; i++ {
		l := &r.Holders[i]
		if part.Bits != 0 && l.Desc.Bits&part.Bits == 0 {
			continue
		}
		fx.List = fx.List[:0]
		c.ns.CallBack(c.now(), l.Handle, &ldlm.Recall{Bits: part.Bits}, fx)
		for k := range fx.List {
			j := c.jobOf(&fx.List[k], WhyUnused)
			c.perform(&j)
		}
	}
}

// shedLease gives back bits of a lease. With all bits it gives back the DOM locks of its files too.
func (c *Cache) shedLease(lease Part, members []uint64, fx *ldlm.Effects) {
	c.shedLocks(lease, fx)
	if lease.Bits != ldlm.Full {
		return
	}
	for _, part := range dataLocksOf(members) {
		c.shedLocks(part, fx)
	}
}

// dataLocksOf returns the DOM locks of a lease's files. The Owner forgets the files with the lease, so each lock would cost a recall.
func dataLocksOf(members []uint64) []Part {
	parts := make([]Part, len(members))
	for i, ino := range members {
		parts[i] = Part{Res: ldlm.InodeRes(fid.FromIno(ino)), Bits: ldlm.DOM}
	}
	return parts
}
