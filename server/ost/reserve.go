package ost

import (
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/target"
)

// serveReserve prepares a truncate or a punch of several objects, so that a lack of room fails it before any of them is changed.
// A request for no bytes withdraws the object's reservation.
func (o *OST) serveReserve(e *env.Env, x *target.Export, c *rpc.Call) error {
	m := wirepb.ReserveRequest{Object: scratchOf(e).fresh()}
	if err := c.Decode(&m); err != nil {
		return err
	}
	id, err := o.permitted(e, x, c, permit.Write, m.Lock)
	if err != nil {
		return err
	}
	if x.ReadOnly {
		return status.ReadOnly
	}
	ext := extent.Extent{Start: m.Start, End: m.End}
	reply := new(wirepb.ReserveReply)
	if ext.Empty() {
		o.versions.undo.Withdraw(id)
		c.Reply = reply
		return nil
	}
	if err := checkRange(m.Start, 0); err != nil {
		return err
	}
	if err := o.lock(c.Context(), e, x, wanted{id: id, ext: ext, write: true, lock: m.Lock}); err != nil {
		return err
	}
	defer o.unlock(e)
	if m.Save {
		err = o.saveAhead(e, c, id, ext)
	} else {
		o.versions.undo.Reserve(id, ext)
		reply.UnsavedBytes, err = o.admitImages(e, c, id, ext)
	}
	if err != nil {
		o.versions.undo.Cancel(id, ext)
		return err
	}
	c.Reply = reply
	return nil
}

func (o *OST) saveAhead(e *env.Env, c *rpc.Call, id fid.ObjectID, ext extent.Extent) error {
	if err := o.disk.enter(e, c, 0); err != nil {
		return err
	}
	defer o.disk.leave(0)
	return o.versions.undo.SaveAhead(c.Context(), e, id, ext)
}

// admitImages makes room for the old bytes that snapshots need before ext becomes zeros, and returns how many those are. A change that
// cannot save them all must not fill the disk with some.
func (o *OST) admitImages(e *env.Env, c *rpc.Call, id fid.ObjectID, ext extent.Extent) (uint64, error) {
	if !o.versions.undo.HasSnapshots() || replayOf(c) != 0 {
		return 0, nil
	}
	if err := o.disk.enter(e, c, 0); err != nil {
		return 0, err
	}
	bytes, err := o.bytesToSave(e, id, ext)
	o.disk.leave(0)
	if err != nil || bytes == 0 {
		return 0, err
	}
	if o.reclaimer.admitAllocation(e, c, bytes) != nil {
		return 0, status.Errorf(status.NoSpace, "%s has no room for %d old bytes that snapshots need: see lctl snapshot_list", o.o.Name, bytes)
	}
	return bytes, nil
}

// bytesToSave first frees what an earlier attempt of the change has saved for older snapshots.
func (o *OST) bytesToSave(e *env.Env, id fid.ObjectID, ext extent.Extent) (uint64, error) {
	if err := o.versions.undo.DropUnchanged(e, id, ext); err != nil {
		return 0, err
	}
	return o.versions.undo.BytesToSave(e, id, ext)
}
