package fusefs

import "github.com/strakefs/strake/fs/ldlm"

// Asker implements lockcache.Caller.
func (c *requestContext) Asker() ldlm.Asker {
	uid, job, known := c.userAndJob()
	if !known {
		return ldlm.Asker{}
	}
	return ldlm.NewAsker(uid+1, job)
}

// userAndJob names the caller of a request. known is false for the kernel's own requests, and for those of threads that cannot be seen.
func (c *requestContext) userAndJob() (uid uint32, job []byte, known bool) {
	w := c.watcher
	w.mu.Lock()
	thread := c.pid // The request may be over.
	w.mu.Unlock()
	if thread == 0 || w.callers == nil {
		return 0, nil, false
	}
	uid, gid := w.callers.idsOf(thread)
	return uid, w.jobs.of(w.proc, thread, uid, gid), true
}
