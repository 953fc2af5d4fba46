package mdt

import (
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/internal/base/fair"
	"github.com/strakefs/strake/server/internal/throttle"
	"github.com/strakefs/strake/server/target"
)

// This file makes an overloaded MDT fair. The requests that a rate limit could delay take turns at the processors, by user and then by job.
//
// Invariant: a request takes its turn before any lock.

// admit delays a request for a rate limit, and then for its turn.
func (h *Handler) admit(e *env.Env, x *target.Export, c *rpc.Call) error {
	limited, contended := h.limiter.Active(), h.turns.Contended()
	if !limited && !contended {
		return nil
	}
	q := requestOf(e)
	m := q.req.limitable(c.Header.Op)
	xs, _ := x.State.(*export)
	// A request that starts over after a commit has been admitted, and runs in a goroutine that serves others too.
	if m == nil || xs == nil || xs.locks == nil || !c.MayLimit() || q.sharedWaits > 0 || h.target.Recovering() {
		return nil
	}
	if limited {
		if who, ok := decodeSender(x, c, m); ok {
			if err := h.awaitLimits(e, xs, c, &who); err != nil {
				return err
			}
		}
	}
	// A mount in this process shares its request slots by itself, and uses no socket.
	if !contended || c.Conn.Account() == "" || h.turns.Try() {
		return nil
	}
	who, _ := decodeSender(x, c, m)
	e.WillWait()
	return h.turns.Await(c.Context(), flowOf(&who))
}

// decodeSender reads a request into m, to learn its user and job. The operation decodes it again, and refuses what does not parse.
func decodeSender(x *target.Export, c *rpc.Call, m callerRequest) (who throttle.Who, ok bool) {
	m.ResetVT()
	if err := c.Decode(m); err != nil || m.GetCaller() == nil {
		return who, false
	}
	return senderOf(x, m.GetCaller()), true
}

func flowOf(who *throttle.Who) fair.Flow {
	if !who.HasUID {
		return fair.Flow{}
	}
	return fair.NewFlow(who.UID+1, who.Job)
}

// noteFlow tells the turns who has sent the request. Precondition: it has been decoded.
func (q *request) noteFlow() {
	if m := q.req.limitable(q.c.Header.Op); m != nil && m.GetCaller() != nil {
		who := senderOf(q.x, m.GetCaller())
		q.h.turns.Note(flowOf(&who))
	}
}
