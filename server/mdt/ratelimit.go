package mdt

import (
	"bytes"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/throttle"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/target"
)

// This file applies the rules of lctl limit_add. A request waits before it begins, so it holds no lock and its time is that of its execution.
// A batch cannot wait. It is charged afterwards, and ends the client's terms: a limited caller's later changes come one by one.

const (
	// promoteAfter is how long a request waits in spite of a recall. Most recalls end sooner without it, and a busy client has them all the time.
	promoteAfter = 50 * time.Millisecond
	// limitedJobsMax bounds the users of which an export remembers a job.
	limitedJobsMax = 256
)

// limitedCall is a request as the limiter sees it.
type limitedCall struct {
	*rpc.Call
	env    *env.Env
	locks  *ldlm.Namespace
	client ldlm.ClientID
}

// BeginLimitWait implements throttle.Request.
func (c *limitedCall) BeginLimitWait() {
	c.env.WillWait()
	c.Call.BeginLimitWait()
}

// Promoted implements throttle.Request. A request may carry the cancel of a recalled lock, or its caller may hold what the recall needs.
func (c *limitedCall) Promoted(waited time.Duration) bool {
	return c.MustProceed(waited) || (waited >= promoteAfter && c.locks.IsRecalling(c.client))
}

// limitable returns the message of an operation that a limit may delay, or nil.
func (m *requests) limitable(op wire.Op) callerRequest {
	switch op {
	case wire.OpLookup:
		return &m.lookup
	case wire.OpGetattr, wire.OpReadlink:
		return &m.getattr
	case wire.OpOpen:
		return &m.open
	case wire.OpCreate:
		return &m.create
	case wire.OpLink:
		return &m.link
	case wire.OpUnlink:
		return &m.unlink
	case wire.OpRename:
		return &m.rename
	case wire.OpSetattr:
		return &m.setattr
	case wire.OpReaddir:
		return &m.readdir
	case wire.OpGetxattr, wire.OpListxattr, wire.OpSetxattr, wire.OpRemovexattr:
		return &m.xattr
	}
	return nil
}

// senderOf maps a client's caller to the file system's ids.
func senderOf(x *target.Export, m *wirepb.Caller) throttle.Who {
	policy := x.Member().Policy()
	who := throttle.Who{HasUID: true, HasGID: true, Job: m.Job}
	who.UID, _ = policy.Caller(nodemap.UID, m.Uid)
	who.GID, _ = policy.Caller(nodemap.GID, m.Gid)
	if policy != nil {
		who.Nodemap = policy.Name
	}
	return who
}

// awaitLimits delays a request while it is over a limit.
func (h *Handler) awaitLimits(e *env.Env, xs *export, c *rpc.Call, who *throttle.Who) error {
	q := requestOf(e)
	q.limited = limitedCall{Call: c, env: e, locks: h.ldlm.Namespace(), client: xs.locks.ID()}
	waited, err := h.limiter.Wait(&q.limited, who, throttle.Cost{Ops: 1})
	if waited > 0 && len(who.Job) > 0 {
		h.jobs.Add(who.Job, jobLimitWait, waited.Microseconds(), h.o.Clock())
	}
	return err
}

// limitedJobs has, for each user of a client, the last job whose batch has met a limit. DELEGATE names users, but no jobs.
type limitedJobs struct {
	mu    sync.Mutex
	byUID map[uint32][]byte // guarded by mu
}

// chargeBatch charges each change to its caller, and reports whether any has a limit.
func (j *limitedJobs) chargeBatch(limiter *throttle.Limiter, x *target.Export, m *wirepb.BatchRequest) (limited bool) {
	if !limiter.Active() {
		return false
	}
	cost := throttle.Cost{Ops: 1}
	for _, c := range m.Changes {
		who := senderOf(x, m.Callers[c.Caller])
		if limiter.Selects(&who, cost) {
			limiter.Charge(&who, cost)
			j.remember(who.UID, who.Job)
			limited = true
		}
	}
	return limited
}

func (j *limitedJobs) remember(uid uint32, job []byte) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if bytes.Equal(j.byUID[uid], job) {
		return
	}
	if j.byUID == nil || len(j.byUID) >= limitedJobsMax {
		j.byUID = map[uint32][]byte{}
	}
	j.byUID[uid] = bytes.Clone(job)
}

// anyLimited reports whether the requests of one of the owners are limited, who may then defer no changes.
func (j *limitedJobs) anyLimited(limiter *throttle.Limiter, x *target.Export, owners []*wirepb.QuotaOwner) bool {
	if !limiter.Active() {
		return false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, owner := range owners {
		who := senderOf(x, &wirepb.Caller{Uid: owner.Uid, Gid: owner.Gid})
		who.Job = j.byUID[who.UID]
		if limiter.Selects(&who, throttle.Cost{Ops: 1}) {
			return true
		}
	}
	return false
}
