package process

import (
	"context"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/snapshots"
)

// snapshots serves lctl snapshot_* and the dashboard, on any replica.
func (p *Process) snapshots(ctx context.Context, o snapshots.Order) (snapshots.Status, error) {
	n := p.node.Load()
	if n == nil {
		return snapshots.Status{}, status.Errorf(status.NotConnected, "%v", errStarting)
	}
	st, err := n.Snapshots(ctx, o)
	if status.Of(err) == status.NotSystem {
		err = status.Errorf(status.NotSupport, "the leading MDS is too old for snapshots: upgrade strake on all replicas")
	}
	return st, err
}
