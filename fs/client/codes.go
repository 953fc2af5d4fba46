package client

import (
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// codes implements lov.Codes.
type codes struct{ c *Client }

// Thaw implements lov.Codes.
func (p codes) Thaw(ctx context.Context, f fid.FID, e extent.Extent) error {
	return p.await(ctx, f, &wirepb.MirrorRequest{Verb: wirepb.MirrorRequest_THAW, Start: e.Start, End: e.End})
}

// Cut implements lov.Codes.
func (p codes) Cut(ctx context.Context, f fid.FID, size uint64) error {
	return p.await(ctx, f, &wirepb.MirrorRequest{Verb: wirepb.MirrorRequest_CUT, Start: size, End: extent.EOF})
}

func (p codes) await(ctx context.Context, f fid.FID, request *wirepb.MirrorRequest) error {
	request.Seq = uint64(f.Seq)
	request.Oid = f.OID
	if err := p.c.mdts.Of(f).MDC.AwaitThaw(ctx, request); err != nil {
		return fmt.Errorf("client: turning coded data of %v back into mirrors: %w", f, err)
	}
	return nil
}

// Leased implements lov.Codes.
func (p codes) Leased(f fid.FID) bool { return p.c.mdts.Of(f).MDC.Leased() }
