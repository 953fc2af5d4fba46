package client

import (
	"context"
	"encoding/json"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/snapshots"
)

// readOnly reports whether an inode cannot be changed through this mount. The MDT refuses changes of snapshots too, but
// by then the client has invalidated its caches.
func (o *Options) readOnly(f fid.FID) bool { return o.ReadOnly || f.IsAlias() }

// snapshotDiff appends a snapshots.DiffResult for the query that ends the name of a virtual.SnapshotDiff.
func (a *adminQueries) snapshotDiff(
	ctx context.Context, who *mdc.Caller, dir fid.FID, text string, dst []byte,
) ([]byte, error) {
	q, ok := snapshots.ParseDiffQuery(text)
	if !ok {
		return dst, status.Invalid
	}
	query, err := json.Marshal(q)
	if err != nil {
		return dst, err
	}
	page, err := a.mdts.Of(dir).MDC.SnapshotDiff(ctx, who, dir, query)
	switch kind := status.Of(err); {
	case err == nil:
		return append(dst, page...), nil
	case kind == status.NotSystem, kind == status.NotSupport: // An older MDT looks like an older client.
		return dst, status.NoData
	case ctx.Err() != nil:
		return dst, err
	}
	return appendJSON(dst, snapshots.DiffResult{Problem: err.Error()})
}
