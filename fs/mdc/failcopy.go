package mdc

import (
	"context"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// FailCopy asks the MDT to mark a copy as failed, and returns the file's encoded layout. See wirepb.FailCopyRequest.
func (m *MDC) FailCopy(ctx context.Context, f fid.FID, object layout.Stripe, gen uint32) ([]byte, error) {
	q := &wirepb.FailCopyRequest{Seq: uint64(f.Seq), Oid: f.OID, Ost: uint32(object.OST), Group: object.Object.Group, Id: object.Object.ID, Gen: gen}
	var p wirepb.FailCopyReply
	_, err := m.call(ctx, wire.OpFailCopy, q, &p, nil)
	return p.Layout, err
}

// RecallLayout has the MDT make a file's failed copies stale. It waits until all clients, this one too, have returned their LAYOUT locks.
func (m *MDC) RecallLayout(ctx context.Context, f fid.FID) error {
	q := &wirepb.MirrorRequest{Seq: uint64(f.Seq), Oid: f.OID, Verb: wirepb.MirrorRequest_RECALL}
	_, err := m.call(ctx, wire.OpMirror, q, new(wirepb.MirrorReply), nil)
	return err
}
