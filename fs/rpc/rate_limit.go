package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/base/fair"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file is what connections do for a target's rate limits. The server marks the replies to requests that were over a limit
// (wire.FlagLimited), and sends queue notices while they wait. The client then paces their flows, so that they leave slots to others.

// unawareWaitMax bounds the wait of a request whose client does not know wire.FeatureLimits: it would take a longer one for a hanging disk.
const unawareWaitMax = 2 * time.Second

// A request that a limit holds gets a notice of its own every limitNoticeEvery. Its client believes one for limitNoticeLasts.
const (
	limitNoticeEvery = 5 * time.Second
	limitNoticeLasts = 3 * limitNoticeEvery
)

// ErrYielded is what Do returns for a request that its Yielder has kept from being sent.
var ErrYielded = errors.New("rpc: the request has yielded its slot")

// Yielder withdraws a request whose flow has met a rate limit while the request waited for its slot. Yields must not wait.
type Yielder interface {
	Yields(r *Request) bool
}

// MayLimit reports whether a rate limit may delay the request: it is no replay, and does not use the reserve.
func (c *Call) MayLimit() bool {
	return c.Conn != nil && !usesReserve(&c.Header) && c.Header.Flags&wire.FlagReplay == 0
}

// BeginLimitWait says that the request is over a rate limit. EndLimitWait must follow. Precondition: MayLimit.
func (c *Call) BeginLimitWait() {
	c.limited = c.Conn.knowsLimits
	c.limitNotified = 0
	if c.limited && c.memory.share != nil {
		c.Conn.beginWait(waitLimited)
	}
}

// ContinueLimitWait tells the client now and then that a limit holds this request, so that health can tell the wait from a hang.
func (c *Call) ContinueLimitWait(waited time.Duration) {
	isDue := c.limited && waited-c.limitNotified >= limitNoticeEvery
	if isDue && c.Conn.sendNotice(true, c.Header.XID) {
		c.limitNotified = waited
	}
}

// EndLimitWait ends what BeginLimitWait began.
func (c *Call) EndLimitWait() {
	if c.limited && c.memory.share != nil {
		c.Conn.endWait(waitLimited)
	}
}

// MustProceed reports whether a request that has waited so long for a rate limit may wait no longer, for the sake of its server or its client.
func (c *Call) MustProceed(waited time.Duration) bool {
	unaware := !c.Conn.knowsLimits && c.Header.Op.Bulk()
	return c.Conn.s.draining.Load() || (unaware && waited >= unawareWaitMax)
}

// doPaced is do for a request in an ordinary slot of the MDT. An OST's requests name their flow themselves, and package osc paces them.
func (i *Import) doPaced(ctx context.Context, r *Request, pool *slots) error {
	pacer := &pool.pacer
	if !pacer.Active() {
		err := i.do(ctx, r, pool)
		if r.Limited {
			pacer.Note(fair.FlowOf(ctx), true)
		}
		return err
	}
	flow := fair.FlowOf(ctx)
	if lane := pacer.Lane(flow); lane != nil {
		handover.WillWait(ctx)
		if err := pacer.Enter(ctx, lane); err != nil {
			return err
		}
		defer pacer.Leave(lane)
	}
	err := i.do(ctx, r, pool)
	pacer.Note(flow, r.Limited)
	return err
}
