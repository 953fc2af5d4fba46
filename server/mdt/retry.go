package mdt

import (
	"errors"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/target"
)

// Serve implements target.Handler. A request that meets an obstacle ends without a change and gives its locks back.
// Serve removes the obstacle, and starts the request over.
//
// The wait for another client's commit is not among the obstacles: it holds no worker (cos.go).
func (h *Handler) Serve(e *env.Env, x *target.Export, c *rpc.Call) error {
	var tried retries
	for {
		err := h.serveOnce(e, x, c)
		if err == nil {
			return nil
		}
		if err := h.removeObstacle(opOf(e), err, &tried); err != nil {
			return err
		}
		c.Reply = nil
		c.ReplyBulk = nil
	}
}

// retries is what has been done for one request so far.
type retries struct {
	searches, purges int
	// trashSpent says that a further purge would free nothing.
	trashSpent bool
}

// removeObstacle returns nil if a request that has failed with err is worth a retry, and else its final error.
// A request that is held belongs to another goroutine by now, so its call is read only for an obstacle.
// Precondition: no lock is held.
func (h *Handler) removeObstacle(o *op, err error, tried *retries) error {
	held, isHeld := errors.AsType[*heldError](err)
	damage, isDamaged := errors.AsType[*mdd.Unsearched](err)
	switch {
	case isHeld:
		o.e.WillWait()
		return h.delegations.recallFor(o.ctx(), o.xs, held)
	case errors.Is(err, errReserved):
		o.e.WillWait()
		return h.FlushClients(o.ctx())
	case isDamaged && tried.searches < searchesMax:
		o.e.WillWait()
		tried.searches++
		return h.searchEntries(o.ctx(), damage.Damage)
	case !tried.trashSpent && h.trash.Refused(err):
		o.e.WillWait()
		more, failed := h.trash.PurgeFor(o.ctx(), err, tried.purges)
		if failed != nil {
			return errors.Join(err, failed)
		}
		tried.purges++
		tried.trashSpent = !more
		return nil // Even if nothing was left: another request may just have purged it.
	}
	return err
}
