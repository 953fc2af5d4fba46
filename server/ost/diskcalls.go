package ost

import (
	"context"
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/base/fair"
	"github.com/strakefs/strake/server/target"
)

// This file bounds the calls that requests make to the disk. Each takes a thread while the disk is stalled, and Go ends a process at 10,000
// threads. Further ones wait without a thread, and users take turns.
//
// Invariant: a request takes its place after its locks and its quota, and before the object. So who has a place waits for the disk alone.

const (
	// diskCallsMax bounds the calls of one OST, and serverCallsDefault those of a server.
	diskCallsMax       = 256
	serverCallsDefault = 384
	// contendedBytes bounds the cost of an OST's calls while several flows use it. The disk serves what it has been given in its own order, so
	// the queue has to form here.
	contendedBytes = 8 * wire.BulkMax
	// callBytes is the least cost of a call.
	callBytes = contendedBytes / diskCallsMax
	// contentionBytes is how much one flow has to ask for in a row until it counts as alone again.
	contentionBytes = 8 * contendedBytes
)

// The users of work that is no user's.
const (
	// userServer is the MDT, with its healer.
	userServer = 1<<33 + iota
	// userRecall is whoever writes under a lock that is called back: others wait for that.
	userRecall
)

// DiskLimit bounds the disk calls of all OSTs of a server.
type DiskLimit struct{ calls fair.Budget }

// NewDiskLimit returns the default limit.
func NewDiskLimit() *DiskLimit {
	l := new(DiskLimit)
	l.calls.Limit.Store(serverCallsDefault)
	return l
}

// Register enters the limit and its use. r may be nil.
func (l *DiskLimit) Register(r *stats.Registry) {
	r.Number("oss.max_disk_calls", "Disk calls of all OSTs of this server at once; further ones wait.", &l.calls.Limit, stats.Range{Min: 1, Max: 8192})
}

// contention finds out whether several flows use a disk.
type contention struct {
	last fair.Flow
	left int64 // of contentionBytes
}

// step notes a call of a known user. busy says that the disk has others.
func (c *contention) step(flow fair.Flow, cost int64, busy bool) {
	if flow != c.last && busy {
		c.left = contentionBytes
	} else {
		c.left = max(c.left-cost, 0)
	}
	c.last = flow
}

// diskCalls are the calls of one OST.
type diskCalls struct {
	server *fair.Budget
	waits  *stats.Counter

	mu         sync.Mutex
	calls      int64      // guarded by mu
	bytes      int64      // their cost; guarded by mu
	contention contention // guarded by mu
	waiters    fair.Queue // guarded by mu
}

func newDiskCalls(o Options) *diskCalls {
	d := &diskCalls{server: &o.DiskLimit.calls, waits: new(stats.Counter)}
	if o.Stats != nil {
		d.waits = o.Stats.Counter("obdfilter."+o.Name+".disk_waits", "Requests that waited for their turn at the disk.")
	}
	return d
}

// enter waits for a place for the worker's request, which moves so many bytes, until its connection ends. leave must follow, with the same bytes.
func (d *diskCalls) enter(e *env.Env, c *rpc.Call, bytes int) error {
	sc := scratchOf(e)
	flow := fair.NewFlow(sc.object.User, sc.object.Job)
	c.ReachDisk()
	if d.try(flow, bytes) {
		return nil
	}
	if x, ok := c.Session.(*target.Export); ok && x.Kind == rpc.KindMDT {
		flow = fair.Flow{User: userServer}
	} else if a := &sc.access; a.client != nil && a.called {
		flow = fair.Flow{User: userRecall}
	}
	c.BeginQueue()
	defer c.EndQueue()
	return d.await(c.Context(), flow, bytes)
}

func costOf(bytes int) int64 { return max(int64(bytes), callBytes) }

// try takes a place if there is one and nobody waits.
func (d *diskCalls) try(flow fair.Flow, bytes int) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if flow.User != 0 {
		d.contention.step(flow, costOf(bytes), d.calls > 0)
	}
	return d.waiters.Len() == 0 && d.takeLocked(costOf(bytes))
}

// await takes a place in its turn, unless ctx ends before.
func (d *diskCalls) await(ctx context.Context, flow fair.Flow, bytes int) error {
	d.waits.Inc()
	d.mu.Lock()
	defer d.mu.Unlock()
	w := d.waiters.Push(flow, costOf(bytes))
	d.serveLocked()
	if _, granted := d.waiters.Wait(w, &d.mu, ctx.Done(), nil); granted {
		return nil
	}
	d.serveLocked()
	return ctx.Err()
}

// takeLocked takes a place if there is one. An OST has one whatever the others have taken.
func (d *diskCalls) takeLocked(cost int64) bool {
	switch {
	case d.calls == 0:
		d.server.Force(1)
	case d.calls >= diskCallsMax, d.contention.left > 0 && d.bytes+cost > contendedBytes:
		return false
	case !d.server.Take(d.calls, 1):
		return false
	}
	d.calls++
	d.bytes += cost
	return true
}

// serveLocked hands free places to waiters.
func (d *diskCalls) serveLocked() {
	for d.waiters.Len() > 0 && d.takeLocked(d.waiters.Next()) {
		d.waiters.Grant(0)
	}
}

func (d *diskCalls) leave(bytes int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.server.Release(1)
	d.calls--
	d.bytes -= costOf(bytes)
	d.serveLocked()
}
