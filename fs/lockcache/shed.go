package lockcache

import (
	"sync"
	"time"

	"github.com/strakefs/strake/fs/ldlm"
)

// shedTime is how long resources are gathered whose locks are of no use any more. A worker and a request for each cost a third of an unlink.
const shedTime = 20 * time.Millisecond

// shedding is those resources: what this client has removed since a worker last took them.
type shedding struct {
	mu   sync.Mutex
	list []ldlm.ResID // guarded by mu
}

// Shed gives up all locks of a resource in a moment, with those of others. Until then they are used and called back like any. It never waits.
func (c *Cache) Shed(id ldlm.ResID) {
	s := &c.shedding
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.list = append(s.list, id); len(s.list) == 1 {
		time.AfterFunc(shedTime, func() { c.revokes.push(&job{act: actShed}) })
	}
}

// shed gives the gathered locks back, each before it touches the next: one that takes long keeps no other from being called back.
func (c *Cache) shed() {
	s := &c.shedding
	s.mu.Lock()
	list := s.list
	s.list = nil
	s.mu.Unlock()
	var fx ldlm.Effects
	for _, id := range list {
		r, _ := c.Resource(id)
		for i := 0; i < len(r.Holders) && c.ctx.Err() == nil; i++ {
			fx.List = fx.List[:0]
			c.ns.CallBack(c.now(), r.Holders[i].Handle, &ldlm.Recall{}, &fx)
			for k := range fx.List {
				j := c.jobOf(&fx.List[k], WhyUnused)
				c.perform(&j)
			}
		}
	}
}
