package ost

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// Fence names the one start of an MDT that the OST serves for a group. Its record is in the meta table, under "fence" and the group
// (4 bytes). All numbers are big-endian:
//
//	 0   1  version, 1
//	 1   1  flags: 1 the MDT is replicated
//	 2   8  epoch
//	10  16  uuid
type Fence struct {
	Group uint32
	// Epoch is the highest that an MDT of the group has stated; 0 if none has stated any.
	Epoch      uint64
	UUID       [16]byte
	Replicated bool
}

const (
	fencePrefix = "fence"
	fenceSize   = 26
	// epochMax leaves room above every epoch, so that one wrong CONNECT cannot lock all MDTs out.
	epochMax = 1 << 62
)

func fenceKey(group uint32) []byte { return binary.BigEndian.AppendUint32([]byte(fencePrefix), group) }

func (f Fence) encode() []byte {
	v := []byte{tableVersion, 0}
	if f.Replicated {
		v[1] = 1
	}
	return append(binary.BigEndian.AppendUint64(v, f.Epoch), f.UUID[:]...)
}

// DecodeFence reads a record of the meta table, if it is a fence.
func DecodeFence(k, v []byte) (Fence, bool) {
	group, ok := bytes.CutPrefix(k, []byte(fencePrefix))
	if !ok || len(group) != 4 || len(v) != fenceSize || v[0] != tableVersion {
		return Fence{}, false
	}
	return Fence{Group: binary.BigEndian.Uint32(group), Epoch: number(v, 2), UUID: [16]byte(v[10:]), Replicated: v[1]&1 != 0}, true
}

// admit decides on an MDT's CONNECT, and returns the fence that follows from it. connected says whether the MDT that f names has a connection.
func (f Fence) admit(r *wirepb.ConnectRequest, connected bool) (next Fence, ok bool) {
	next = Fence{Group: r.Group, Epoch: max(f.Epoch, r.Epoch), UUID: [16]byte(r.Uuid), Replicated: wire.Features(r.Features).Has(wire.FeatureFence)}
	if r.Epoch != 0 {
		return next, r.Epoch > f.Epoch || r.Epoch == f.Epoch && next.UUID == f.UUID
	}
	// An MDT that was downgraded cannot state an epoch. At its first connect it inherits that of an unreplicated MDT which has gone.
	return next, next.UUID == f.UUID || r.Instance == 0 && !f.Replicated && !connected
}

// connectMDT is Connect for an MDT. Before it admits one, the fence is on disk and no request of an earlier MDT runs or will run.
func (o *OST) connectMDT(ctx context.Context, conn *rpc.Conn, r *wirepb.ConnectRequest) (rpc.Session, *wirepb.ConnectReply, error) {
	if r.Group >= maxGroups || r.Epoch > epochMax {
		return nil, nil, status.Errorf(status.Protocol, "%s: an MDT of group %d with epoch %d", o.o.Name, r.Group, r.Epoch)
	}
	select {
	case o.fencing <- struct{}{}:
		defer func() { <-o.fencing }()
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	if err := o.t.CheckConnect(r); err != nil {
		return nil, nil, err
	}
	old, err := o.loadFence(r.Group)
	if err != nil {
		return nil, nil, target.Status(err)
	}
	if old.Epoch == 0 && r.Epoch == 0 {
		return o.t.Connect(ctx, conn, r)
	}
	others := slices.DeleteFunc(o.t.Exports(), func(x *target.Export) bool {
		return x.Kind != rpc.KindMDT || peerOf(x).group != r.Group || x.UUID == [16]byte(r.Uuid)
	})
	next, ok := old.admit(r, slices.ContainsFunc(others, (*target.Export).Connected))
	if !ok {
		return o.refuseMDT(old, r)
	}
	dev := o.o.Device
	stored := dev.Last() // An earlier attempt may have published the fence.
	if next != old {
		tx := dev.Begin(env.New())
		tx.Put(tableMeta, fenceKey(r.Group), next.encode())
		if stored, err = target.Publish(dev, tx); err != nil {
			return nil, nil, target.Status(err)
		}
	}
	for _, x := range others {
		o.t.Retire(x, fmt.Sprintf("the MDT has started again, with epoch %d", next.Epoch))
	}
	session, reply, err := o.t.Connect(ctx, conn, r) // The new export and the fence share one commit.
	if err != nil {
		return nil, nil, err
	}
	peerOf(session.(*target.Export)).group = r.Group
	if err := dev.WaitCommitted(ctx, stored); err != nil {
		session.Disconnected(conn)
		return nil, nil, target.Status(err)
	}
	return session, reply, nil
}

// loadFence reads a group's fence. A damaged one counts as absent, since the OST could otherwise serve no MDT; the next epoch replaces it.
func (o *OST) loadFence(group uint32) (Fence, error) {
	key := fenceKey(group)
	v, err := o.o.Device.Get(env.New(), tableMeta, key)
	if err != nil && !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrDamaged) {
		return Fence{}, fmt.Errorf("ost: %s: reading the epoch of its MDT: %w", o.o.Name, err)
	}
	f, _ := DecodeFence(key, v)
	return f, nil
}

// refuseMDT replies to an MDT that f keeps out. An error carries only text, so an MDT that knows epochs gets a reply with the OST's.
func (o *OST) refuseMDT(f Fence, r *wirepb.ConnectRequest) (rpc.Session, *wirepb.ConnectReply, error) {
	if r.Epoch == 0 {
		return nil, nil, status.Errorf(status.Refused,
			"%s serves an MDT of a newer version: upgrade this MDS, or shrink the other to one replica, restart and stop it, and restart this one", o.o.Name)
	}
	return fencedSession{}, &wirepb.ConnectReply{Features: uint64(wire.FeatureFence), FencedBy: f.Epoch}, nil
}

// fencedSession is the rpc.Session of an MDT that was refused, until that closes the connection.
type fencedSession struct{}

func (fencedSession) Serve(*env.Env, *rpc.Call) error { return status.Refused }
func (fencedSession) LastCommitted() wire.Transno     { return 0 }
func (fencedSession) Generation() uint64              { return 0 }
func (fencedSession) Disconnected(*rpc.Conn)          {}
