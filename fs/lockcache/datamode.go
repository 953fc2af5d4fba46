package lockcache

import "github.com/strakefs/strake/fs/ldlm"

// This file changes the mode of an inode's DOM lock with the requests that open and close the file.
//
// Invariant: the mode here is never stronger than the one at the target. It is lowered before the target is told, and raised after its reply.
// The exception is a request that carries the last bytes too: its sender lets nobody write until DowngradedData.

// DowngradeData makes PR of an unused PW lock, and returns the target's handle of it for the request that tells the target; 0 if nothing was changed.
// Precondition: nothing is dirty under the lock.
func (c *Cache) DowngradeData(res ldlm.ResID) (remote ldlm.Handle) {
	if !c.Shares() {
		return 0
	}
	return c.ns.SetMode(&ldlm.Wanted{Res: res, Modes: ldlm.PW, Bits: ldlm.DOM}, 0, ldlm.PR)
}

// DowngradedData enters that the target may have converted a pinned PW lock to PR.
func (c *Cache) DowngradedData(own ldlm.Handle) {
	c.ns.Converted(c.now(), own, ldlm.Desc{Mode: ldlm.PR, Bits: ldlm.DOM}, new(ldlm.Effects)) // A pinned lock has no effects.
}

// DataLock is the target's handle of the lock, for a request that upgrades it; 0 if none is held. A PW lock counts, since it may be downgraded
// while that request is under way.
func (c *Cache) DataLock(res ldlm.ResID) (remote ldlm.Handle) {
	if g, ok := c.Match(&ldlm.Wanted{Res: res, Modes: ldlm.PR | ldlm.PW, Bits: ldlm.DOM}); ok {
		remote, _ = c.Remote(g.Handle)
		c.Unpin(g.Handle)
	}
	return remote
}

// UpgradedData enters that the target has converted the lock to PW for w's request. A lock that has been handed back since stays as it is.
func (c *Cache) UpgradedData(w *Window, res ldlm.ResID, remote ldlm.Handle) {
	c.life.RLock()
	defer c.life.RUnlock()
	if remote != 0 && w.open && w.epoch == c.epoch {
		c.ns.SetMode(&ldlm.Wanted{Res: res, Modes: ldlm.PR, Bits: ldlm.DOM}, remote, ldlm.PW)
	}
}
