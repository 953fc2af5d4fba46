package mdc

import (
	"context"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// Permit implements permit.Issuer.
func (m *MDC) Permit(ctx context.Context, f fid.FID, o permit.Object) ([]byte, error) {
	if err := m.registerForCall(ctx, Subject{FID: f}); err != nil { // A file may have got objects since its local open.
		return nil, err
	}
	q, p := &wirepb.PermitRequest{Seq: uint64(f.Seq), Oid: f.OID, Ost: o.OST, Group: o.ID.Group, Id: o.ID.ID}, &wirepb.PermitReply{}
	_, err := m.call(ctx, wire.OpPermit, q, p, nil)
	return p.Capabilities, err
}

// Root is the highest folder that this client may see: the file system's root, or the fileset of its nodemap.
func (m *MDC) Root(ctx context.Context) (fid.FID, error) {
	var e Entry
	err := m.entry(ctx, wire.OpGetattr, &wirepb.GetattrRequest{Seq: uint64(fid.Root.Seq), Oid: fid.Root.OID, Root: true}, &e)
	return e.Attr.FID, err
}
