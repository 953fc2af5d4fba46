package fusefs

import "github.com/strakefs/strake/fs/ldlm"

// Asker implements lockcache.Caller.
func (c *requestContext) Asker() ldlm.Asker {
	w := c.watcher
	w.mu.Lock()
	thread := c.pid // The request may be over.
	w.mu.Unlock()
	if thread == 0 || w.callers == nil {
		return ldlm.Asker{}
	}
	uid, gid := w.callers.idsOf(thread)
	return ldlm.NewAsker(uid+1, w.jobs.of(w.proc, thread, uid, gid))
}
