package lockcache

import (
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/internal/takeover"
)

// Flocks lists the locks that applications hold, for a successor of this process.
func (c *Cache) Flocks() (held []takeover.Flock) {
	for _, r := range c.mine.list() {
		held = append(held, takeover.Flock{
			FID: r.Res.FID(), Owner: takeover.FlockOwner{Owner: r.Range.Owner.Owner, Class: r.Range.Owner.Class},
			Start: r.Range.Start, End: r.Range.End, Write: r.Range.Write, PID: r.Range.PID, User: r.By.User, Job: r.By.Job(),
		})
	}
	return held
}

// InheritFlocks takes a predecessor's Flocks, and the instance of the target that knows them. It comes before the first connect.
func (c *Cache) InheritFlocks(held []takeover.Flock, instance uint64) {
	for _, l := range held {
		r := ldlm.FlockRequest{Res: ldlm.FlockRes(l.FID), By: ldlm.NewAsker(l.User, l.Job), Range: ldlm.FlockRange{
			Extent: extent.Extent{Start: l.Start, End: l.End}, Owner: ldlm.FlockOwner{Owner: l.Owner.Owner, Class: l.Owner.Class}, PID: l.PID, Write: l.Write,
		}}
		c.mine.change(&r, true)
	}
	c.life.Lock()
	defer c.life.Unlock()
	c.connected = true
	c.instance = instance
}
