package mdc

import (
	"context"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/handover"
)

// SnapshotDiff returns a page of what differs below a directory between two snapshots. The query and the page are the JSON
// that wirepb.SnapshotDiffRequest describes.
func (m *MDC) SnapshotDiff(ctx context.Context, c *Caller, dir fid.FID, query []byte) (page []byte, err error) {
	handover.WillWait(ctx)
	q := &wirepb.SnapshotDiffRequest{Caller: caller(c), Seq: uint64(dir.Seq), Oid: dir.OID, Query: query}
	var reply wirepb.SnapshotDiffReply
	_, err = m.call(ctx, wire.OpSnapshotDiff, q, &reply, nil)
	return reply.Page, err
}
