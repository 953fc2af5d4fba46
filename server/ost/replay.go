package ost

import (
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/target"
)

// Replays of writes, punches and the like run in the order of their numbers of then, whoever sends them, before anything else of a
// client is served. They need no lock: the locks of then have ordered them. One that its object has reached is not run: it could
// undo a later change that another client has synced and does not replay.

// replayOf is the number that a replayed request had in an earlier start, 0 for any other request.
func replayOf(c *rpc.Call) wire.Transno {
	if c.Header.Flags&wire.FlagReplay == 0 {
		return 0
	}
	return c.Header.Transno
}

// replayWrite repeats a write. It needs no grant and may use what is kept free: an earlier start has taken it.
func (o *OST) replayWrite(e *env.Env, x *target.Export, c *rpc.Call, id fid.ObjectID) error {
	if err := o.store(e, x, c, id, 0); err != nil {
		return err
	}
	return o.updateLVB(e, id, false)
}
