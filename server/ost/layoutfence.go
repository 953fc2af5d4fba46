package ost

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/target"
)

// This file keeps layout fences. An object's fence is the lowest layout generation under which a client may begin to write it.

// refusalsMax bounds the refusals that wait for one MDT. A client that is left out is refused again, and noted then.
const refusalsMax = 1024

// admitLock is lockd.Options.AdmitWriter.
func (o *OST) admitLock(e *env.Env, cl *lockd.Client, id ldlm.ResID, gen uint32) status.Kind {
	fence, file, err := o.ofd.Objects.Fence(e, id.Object())
	if err != nil || gen >= fence {
		return status.Of(target.Status(err))
	}
	if x := o.exportOf(cl); x != nil && !x.Features().Has(wire.FeatureMirror) {
		// This client knows one copy only. A mover that misses its fence starts again.
		return status.Of(target.Status(o.ofd.Objects.RemoveFence(e, id.Object())))
	}
	o.healing.noteRefusal(id.Object().Group, file, fence)
	return status.Stale
}

// noteRefusal keeps a refusal for the MDT, which raises the file's generation if that is itself below the fence, as after a restore.
func (h *healing) noteRefusal(group uint32, file fid.FID, fence uint32) {
	if group >= fid.MaxMDTs {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.refusals[group] == nil {
		h.refusals[group] = map[fid.FID]uint32{}
	}
	if len(h.refusals[group]) < refusalsMax {
		h.refusals[group][file] = max(h.refusals[group][file], fence)
	}
	h.news.Add(1)
}

func (h *healing) takeRefusals(group uint32) (list []*wirepb.FenceRefusal) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for file, fence := range h.refusals[group] {
		list = append(list, &wirepb.FenceRefusal{Seq: uint64(file.Seq), Oid: file.OID, Fence: fence})
	}
	h.refusals[group] = nil
	return list
}

// raiseFence publishes the fence and the placement that a request asks for. The next commit covers them.
func (o *OST) raiseFence(e *env.Env, id fid.ObjectID, m *wirepb.HealRequest) error {
	change := ofd.FenceChange{Fence: m.Fence, Owner: ownerOf(m.Object, m.Uid, m.Gid, m.Project)}
	if m.Placement != nil {
		encoded, err := m.Placement.MarshalVT()
		if err != nil || len(encoded) > placementMax {
			return status.Errorf(status.Invalid, "%s: a placement of %d bytes", o.o.Name, len(encoded))
		}
		change.Placement = new(string(encoded))
	}
	return o.ofd.Objects.RaiseFence(e, id, change)
}

// awaitRequests waits until no request works on an object under a client's lock. A client that has given up on a copy returns its locks without
// waiting for their requests. It polls, so that reads and writes pay nothing for this rare case.
// Precondition: no client has a lock on the object.
func (o *OST) awaitRequests(ctx context.Context, id fid.ObjectID) error {
	for _, x := range o.t.Exports() {
		for peerOf(x).worksOn(id) {
			select {
			case <-time.After(time.Millisecond):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}
