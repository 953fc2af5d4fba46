package ost

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/ofd"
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
const errPassed = ofd.ErrNothingToRepair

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
		case c.Context().Err() != nil || o.ofd.Transnos.Err() != nil || o.o.Device.Err() != nil:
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
	return o.ofd.Transnos.Wait(c.Context(), o.ofd.Transnos.Next())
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
		return fmt.Sprintf("set to %d", id.ID), o.ofd.Allocator.RaiseLast(c.Context(), id)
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
	switch t {
	case ofd.TableObjects:
		if _, err := ofd.DecodeObject(p.Key, v); err == nil {
			return "", errPassed
		}
		if id, ok := ofd.ParseObjectKey(p.Key); ok {
			removed, err := o.ofd.Repairer.RewriteRecord(e, id)
			if removed {
				return "record removed", err
			}
			return "made anew", err
		}
	case ofd.TableGroups:
		if _, _, err := DecodeGroup(p.Key, v); err == nil {
			return "", errPassed
		}
		if len(p.Key) == 4 {
			return "made anew", o.ofd.Allocator.RewriteGroup(binary.BigEndian.Uint32(p.Key))
		}
	case ofd.TableMarks:
		if _, ok := ofd.ParseObjectKey(p.Key); ok {
			return "", errPassed
		}
	case ofd.TableUsage:
		if _, _, _, _, err := DecodeUsage(p.Key, v); err == nil {
			return "", errPassed
		}
	case ofd.TableMeta:
		return "made anew", nil // By the commit that ends the request.
	default:
		return "", status.Errorf(status.NotSupport, "%s: a record of table %s", o.o.Name, p.Table)
	}
	return "record removed", o.ofd.Repairer.RemoveKey(e, t, p.Key)
}

// remake makes the file of an object that a file lists.
func (o *OST) remake(e *env.Env, x *target.Export, c *rpc.Call, missing Object) (string, error) {
	id := missing.ID
	if id.ID > o.ofd.Groups.LastID(id.Group) {
		return "", status.Errorf(status.Invalid, "%s: object %v was never made", o.o.Name, id)
	}
	done, err := remakeFile(c.Context(), e, o.ofd.Repairer, missing)
	if err != nil {
		return "", err
	}
	// As after a truncate: clients ask anew, and the record follows.
	w := wanted{id: id, ext: extent.Extent{End: extent.EOF}, write: true}
	return done, o.changeUnderLock(e, x, c, w, ofd.Change{Op: ofd.OpRefresh})
}

// remakeFile gives an object a file again, in which all that it had is lost, and says so. x gives size and owner if it has no record.
func remakeFile(ctx context.Context, e *env.Env, r *ofd.Repairer, x Object) (done string, err error) {
	size, err := r.RemakeFile(ctx, e, ofd.Summary(x))
	if err != nil {
		return "", err
	}
	if size > 0 {
		return fmt.Sprintf("made anew; its %d bytes are lost, and give EIO until they are overwritten", size), nil
	}
	return "made anew, empty", nil
}
