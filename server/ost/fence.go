package ost

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/incarnation"
	"github.com/strakefs/strake/server/internal/ofd"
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
		isSame := r.Epoch == f.Epoch && next.UUID == f.UUID
		return next, r.Epoch > f.Epoch || isSame
	}
	// An MDT that was downgraded cannot state an epoch. At its first connect it inherits that of an unreplicated MDT which has gone.
	return next, next.UUID == f.UUID || (r.Instance == 0 && !f.Replicated && !connected)
}

// connectMDT is Connect for an MDT. Before it admits one, the fence is on disk and no request of an earlier MDT runs or will run.
func (o *OST) connectMDT(ctx context.Context, conn *rpc.Conn, r *wirepb.ConnectRequest) (rpc.Session, *wirepb.ConnectReply, error) {
	if r.Group >= fid.MaxMDTs || r.Epoch > epochMax {
		return nil, nil, status.Errorf(status.Protocol, "%s: an MDT of group %d with epoch %d", o.o.Name, r.Group, r.Epoch)
	}
	if r.Group != firstGroup { // Before OST.fencing, which MDT 0 needs for its verdict.
		if err := o.awaitVerdict(ctx); err != nil {
			return nil, nil, err
		}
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
	others := slices.DeleteFunc(o.t.Exports(), func(x *target.Export) bool {
		return x.Kind != rpc.KindMDT || x.Group != r.Group || x.UUID == [16]byte(r.Uuid)
	})
	decision, err := o.checkMDT(ctx, r, others)
	if err != nil {
		return nil, nil, err
	}
	if decision.Refuses() {
		return fencedSession{}, &wirepb.ConnectReply{Verdict: decision.Verdict, Challenge: o.standing.of(r.Group).mdt.Wire()}, nil
	}
	old, err := o.loadFence(r, decision)
	if err != nil {
		return nil, nil, target.Status(err)
	}
	if old.Epoch == 0 && r.Epoch == 0 {
		return o.acceptMDT(ctx, conn, r, decision)
	}
	next, ok := old.admit(r, slices.ContainsFunc(others, (*target.Export).Connected))
	if !ok {
		return o.refuseMDT(old, r, decision)
	}
	if next != old {
		tx := o.o.Device.Begin(env.New())
		tx.Put(ofd.TableMeta, fenceKey(r.Group), next.encode())
		if _, err := target.Publish(o.o.Device, tx); err != nil {
			return nil, nil, target.Status(err)
		}
	}
	for _, x := range others {
		o.t.Retire(x, fmt.Sprintf("the MDT has started again, with epoch %d", next.Epoch))
	}
	return o.acceptMDT(ctx, conn, r, decision)
}

// loadFence returns the fence that an MDT has to pass. A damaged one is replaced only by an MDT that has proved to be the latest.
func (o *OST) loadFence(r *wirepb.ConnectRequest, d incarnation.Decision) (Fence, error) {
	key := fenceKey(r.Group)
	v, err := o.o.Device.Get(env.New(), ofd.TableMeta, key)
	if d.IgnoreEpoch || errors.Is(err, store.ErrNotFound) {
		return Fence{}, nil
	}
	if err != nil && !errors.Is(err, store.ErrDamaged) {
		return Fence{}, fmt.Errorf("ost: %s: reading the epoch of its MDT: %w", o.o.Name, err)
	}
	f, sound := DecodeFence(key, v)
	if sound && !f.Replicated && isReplicated(r) && d.Descends && !o.standing.of(r.Group).mdt.IsZero() {
		return Fence{}, nil // A snapshot of the first MDS may have raised the epoch before another OST refused it.
	}
	if !sound && !o.isLatest(r, d) {
		return Fence{}, status.Errorf(status.Refused, "%s cannot tell which MDT it serves, since that record is damaged: "+
			"see that only one MDT runs, then stop the OST and run strake check --repair on it", o.o.Name)
	}
	return f, nil
}

// isLatest reports whether records other than the fence show that an MDT is the one to serve.
func (o *OST) isLatest(r *wirepb.ConnectRequest, d incarnation.Decision) bool {
	if r.Proof.GetTakesOver() {
		return true
	}
	if !o.standing.of(r.Group).mdt.IsZero() {
		return d.Descends
	}
	hasExport := slices.ContainsFunc(o.t.Exports(), func(x *target.Export) bool { return x.Kind == rpc.KindMDT && x.UUID == [16]byte(r.Uuid) })
	seen := r.Proof.GetOst()
	knowsLastStart := seen != nil && seen.Incarnation == o.t.Previous()
	return hasExport || knowsLastStart
}

// refuseMDT replies to an MDT that f keeps out. An error carries only text, so an MDT that knows epochs gets a reply with the OST's.
func (o *OST) refuseMDT(f Fence, r *wirepb.ConnectRequest, d incarnation.Decision) (rpc.Session, *wirepb.ConnectReply, error) {
	if r.Epoch == 0 {
		return nil, nil, status.Errorf(status.Refused,
			"%s serves an MDT of a newer version: upgrade this MDS, or shrink the other to one replica, restart and stop it, and restart this one", o.o.Name)
	}
	return fencedSession{}, &wirepb.ConnectReply{Features: uint64(wire.FeatureFence), FencedBy: f.Epoch, Verdict: d.Verdict}, nil
}

// fencedSession is the rpc.Session of an MDT that was refused, until that closes the connection.
type fencedSession struct{}

func (fencedSession) Serve(*env.Env, *rpc.Call) error { return status.Refused }
func (fencedSession) LastCommitted() wire.Transno     { return 0 }
func (fencedSession) Generation() uint64              { return 0 }
func (fencedSession) Disconnected(*rpc.Conn)          {}
