package ost

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// Kinds of problems between an OST and its MDT that the OST mends while it runs. Package check finds them, and says what they are.
const (
	ProblemMissingObject ProblemKind = "missing-object"
	ProblemLastObject    ProblemKind = "last-object-id"
)

// RepairMax is the most problems of one REPAIR.
const RepairMax = 256

// errPassed says that there is nothing to mend: it was a passing state, or somebody has mended it.
const errPassed = status.NotExist

// Wire is the problem as REPAIR has it.
func (p *Problem) Wire() *wirepb.Problem {
	return &wirepb.Problem{Kind: []byte(p.Kind), Table: []byte(Specs()[p.Table].Name), Key: []byte(p.RecordKey)}
}

// serveRepair answers REPAIR: what a tool has found is looked at again, under the locks of what it concerns, and mended.
func (o *OST) serveRepair(e *env.Env, x *target.Export, c *rpc.Call) error {
	if x.Kind != rpc.KindTool {
		return status.Errorf(status.Perm, "%s: %v is for tools", o.o.Name, c.Header.Op)
	}
	m, reply := &wirepb.RepairRequest{}, &wirepb.RepairReply{}
	if err := c.Decode(m); err != nil {
		return err
	}
	if len(m.Problems) > RepairMax {
		return status.Errorf(status.Invalid, "%s: %d problems at once, at most %d", o.o.Name, len(m.Problems), RepairMax)
	}
	e.WillWait()
	for _, p := range m.Problems {
		done, left := "", ""
		err := c.Context().Err()
		if err == nil {
			done, err = o.mend(e, x, c, p)
		}
		switch {
		case c.Context().Err() != nil || o.failure() != nil || o.o.Device.Err() != nil:
			return err
		case errors.Is(err, errPassed):
			done = "gone meanwhile"
		case err != nil:
			done, left = "", err.Error()
		}
		reply.Done, reply.Left = append(reply.Done, []byte(done)), append(reply.Left, []byte(left))
		e.Reset()
	}
	c.Reply, c.Transno = reply, 0
	return o.waitCommitted(c.Context(), o.next())
}

func (o *OST) mend(e *env.Env, x *target.Export, c *rpc.Call, p *wirepb.Problem) (string, error) {
	switch ProblemKind(p.Kind) {
	case ProblemUsage:
		drift, err := o.countUsage(true)
		if err == nil && len(drift) == 0 {
			err = errPassed
		}
		return "counted anew, with all others", err
	case ProblemRecord:
		return o.mendRecord(e, p)
	case ProblemMissingObject:
		id, err := objectOf(p.Object)
		if err != nil {
			return "", err
		}
		return o.remake(e, x, c, Object{ID: id, Size: p.Size})
	case ProblemLastObject:
		id, err := objectOf(p.Object)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("set to %d", id.ID), o.raiseLast(c.Context(), id)
	}
	return "", status.Errorf(status.NotSupport, "%s: a problem of kind %q", o.o.Name, p.Kind)
}

// mendRecord makes a record that cannot be read anew, from what is in memory, or removes it.
func (o *OST) mendRecord(e *env.Env, p *wirepb.Problem) (string, error) {
	t, ok := o.inspector.Tables[string(p.Table)]
	if !ok {
		return "", status.Errorf(status.Invalid, "%s: a problem of a table that is not shown", o.o.Name)
	}
	v, err := o.o.Device.Get(e, t, p.Key)
	if errors.Is(err, store.ErrNotFound) {
		return "", errPassed
	}
	if err != nil && !errors.Is(err, store.ErrDamaged) {
		return "", err
	}
	c := checkRun{state: State{Groups: map[uint32]Group{}}, sums: map[[5]byte]usage{}}
	switch t {
	case tableObjects:
		if c.record(p.Key, v); len(c.found) == 0 {
			return "", errPassed
		}
		if id, err := fid.ObjectFromKey(p.Key); err == nil && len(p.Key) == fid.ObjectKeySize {
			return o.saveAnew(e, id)
		}
	case tableGroups:
		if _, _, err := DecodeGroup(p.Key, v); err == nil {
			return "", errPassed
		}
		if len(p.Key) == 4 {
			return "made anew", o.saveGroup(binary.BigEndian.Uint32(p.Key))
		}
	case tableHot:
		if _, err := fid.ObjectFromKey(p.Key); err == nil && len(p.Key) == fid.ObjectKeySize {
			return "", errPassed
		}
	case tableUsage:
		if _, _, _, _, err := DecodeUsage(p.Key, v); err == nil {
			return "", errPassed
		}
	case tableMeta:
		return "made anew", nil // By the commit that ends the request.
	default:
		return "", status.Errorf(status.NotSupport, "%s: a record of table %s", o.o.Name, p.Table)
	}
	return "record removed", o.drop(e, t, p.Key)
}

func (o *OST) drop(e *env.Env, t store.Table, key []byte) error {
	tx := o.o.Device.Begin(e)
	tx.Delete(t, key)
	_, err := target.Publish(o.o.Device, tx)
	return err
}

// saveAnew writes an object's record from memory, or else from its file. One without bytes loses its record.
func (o *OST) saveAnew(e *env.Env, id fid.ObjectID) (string, error) {
	ob := o.lockObject(id, ioExclusive)
	defer o.release(ob, ioExclusive)
	if _, err := o.load(e, ob); err != nil {
		return "", err
	}
	o.pubMu.Lock()
	defer o.pubMu.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if !ob.stated || ob.gone || !ob.recorded && ob.size.Load() == 0 {
		ob.unreadable = false
		return "record removed", o.drop(e, tableObjects, objectKey(e, id))
	}
	tx := o.o.Device.Begin(e)
	ob.saveLocked(tx, e)
	_, err := target.Publish(o.o.Device, tx)
	return "made anew", err
}

// saveGroup writes a group's record from memory.
func (o *OST) saveGroup(id uint32) error {
	g := o.group(id)
	g.mu.Lock()
	defer g.mu.Unlock()
	o.pubMu.Lock()
	defer o.pubMu.Unlock()
	tx := o.o.Device.Begin(env.New())
	tx.Put(tableGroups, binary.BigEndian.AppendUint32(nil, id), putGroup(make([]byte, groupSize), g.last.Load(), g.fresh.Load()))
	_, err := target.Publish(o.o.Device, tx)
	return err
}

// raiseLast moves the last id of a group up to that of an object which is there and a file lists.
func (o *OST) raiseLast(ctx context.Context, id fid.ObjectID) error {
	g := o.group(id.Group)
	g.mu.Lock()
	defer g.mu.Unlock()
	last := g.last.Load()
	if id.ID <= last {
		return errPassed
	}
	if id.ID-last > jumpMax {
		return status.Errorf(status.Invalid, "%s: object %v, and the last one is %d", o.o.Name, id, last)
	}
	n, err := o.publishGroup(g, last+1, id.ID)
	if err == nil {
		err = o.o.Device.WaitCommitted(ctx, n)
	}
	if err == nil {
		g.last.Store(id.ID)
	}
	return err
}

// remake makes the file of an object that a file lists.
func (o *OST) remake(e *env.Env, x *target.Export, c *rpc.Call, missing Object) (string, error) {
	id := missing.ID
	if id.ID > o.group(id.Group).last.Load() {
		return "", status.Errorf(status.Invalid, "%s: object %v was never made", o.o.Name, id)
	}
	done, err := o.remakeFile(c.Context(), e, missing)
	if err != nil {
		return "", err
	}
	// As after a truncate: clients ask anew, and the record follows.
	w := wanted{id: id, ext: extent.Extent{End: extent.EOF}, write: true}
	return done, o.changeUnderLock(e, x, c, w, change{id: id, apply: func(*object) error { return nil }})
}

// remakeFile gives an object a file again, in which all that it had is lost, and says so. x gives size and owner if it has no record.
func (o *OST) remakeFile(ctx context.Context, e *env.Env, x Object) (done string, err error) {
	ob := o.lockObject(x.ID, ioExclusive)
	defer o.release(ob, ioExclusive)
	there, err := o.load(e, ob)
	if err != nil {
		return "", err
	}
	if ob.gone || there && ob.h != (noFile{}) {
		return "", errPassed // It is there, or was destroyed a moment ago.
	}
	if !there && x.Size > 0 {
		if err = o.recordMissing(e, ob, x); err == nil {
			there, err = o.load(e, ob)
		}
	}
	objects := o.o.Device.Objects()
	if err == nil && there {
		err = o.refit(ctx, e, ob)
	} else if err == nil {
		err = objects.Create([]fid.ObjectID{x.ID})
	}
	if err == nil {
		err = objects.Flush(ctx)
	}
	if err != nil {
		return "", fmt.Errorf("ost: repair: object %v: %w", x.ID, err)
	}
	if size := ob.size.Load(); size > 0 {
		return fmt.Sprintf("made anew; its %d bytes are lost, and give EIO until they are overwritten", size), nil
	}
	return "made anew, empty", nil
}

// recordMissing publishes a record for an object that has neither record nor file.
func (o *OST) recordMissing(e *env.Env, ob *object, x Object) error {
	o.pubMu.Lock()
	defer o.pubMu.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.rec = record{owner: x.Owner, stripe: x.Stripe, size: min(x.Size, MaxObjectBytes), summed: true, adopted: true}
	ob.rec.blocks = denseBlocks(ob.rec.size)
	tx := o.o.Device.Begin(e)
	ob.saveLocked(tx, e)
	_, err := target.Publish(o.o.Device, tx)
	return err
}
