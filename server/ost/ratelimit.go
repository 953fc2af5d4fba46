package ost

import (
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/throttle"
	"github.com/strakefs/strake/server/jobstats"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/target"
)

// urgentFor is how long an urgent PROLONG counts. Clients repeat it every third of the lock timeout, which is 20 s by default.
const urgentFor = 8 * time.Second

// rateLimits applies the rules of lctl limit_add to the reads and writes of client mounts.
type rateLimits struct {
	limiter *throttle.Limiter
	locks   *lockd.Server
	jobs    *jobstats.Table
}

// limitedCall is a read or write as the limiter sees it. It lives in the worker's scratch.
type limitedCall struct {
	*rpc.Call
	env   *env.Env
	locks *ldlm.Namespace
	peer  *peer
}

// BeginLimitWait implements throttle.Request.
func (c *limitedCall) BeginLimitWait() {
	c.env.WillWait()
	c.Call.BeginLimitWait()
}

// Promoted implements throttle.Request.
func (c *limitedCall) Promoted(waited time.Duration) bool {
	if at := c.peer.urgedAt.Load(); at != nil && time.Since(*at) < urgentFor {
		return true
	}
	return c.MustProceed(waited) || c.locks.IsRecalling(c.peer.locks.ID())
}

// await delays the worker's request, which moves so many bytes, while it is over a limit. selected says that a rule applies to it.
// Precondition: the request has no lock yet.
func (r *rateLimits) await(e *env.Env, x *target.Export, c *rpc.Call, bytes int) (selected bool, err error) {
	if !r.limiter.Active() || peerOf(x).locks == nil || !c.MayLimit() {
		return false, nil
	}
	sc := scratchOf(e)
	m, policy := &sc.object, x.Member().Policy()
	who := throttle.Who{HasUID: m.User != 0, HasGID: m.UserGroup != 0, Job: m.Job}
	who.UID, _ = policy.Caller(nodemap.UID, m.User-1)
	who.GID, _ = policy.Caller(nodemap.GID, m.UserGroup-1)
	if policy != nil {
		who.Nodemap = policy.Name
	}
	cost := throttle.Cost{Ops: 1, Bytes: bytes}
	if !r.limiter.Selects(&who, cost) {
		return false, nil
	}
	sc.limited = limitedCall{Call: c, env: e, locks: r.locks.Namespace(), peer: peerOf(x)}
	waited, err := r.limiter.Wait(&sc.limited, &who, cost)
	if waited > 0 && len(m.Job) > 0 {
		r.jobs.Add(m.Job, jobLimitWait, waited.Microseconds(), time.Now())
	}
	return true, err
}

// noteUrgent promotes a client's requests if its PROLONG says so.
func (r *rateLimits) noteUrgent(p *peer, c *rpc.Call) {
	if c.Header.Op != wire.OpProlong || !r.limiter.Active() {
		return
	}
	var m wirepb.ProlongRequest
	if c.Decode(&m) == nil && m.Urgent { // The lock server refuses what does not parse.
		p.urgedAt.Store(new(time.Now()))
	}
}
