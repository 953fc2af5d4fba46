package process

import (
	"context"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/snapshots"
)

// askSnapshots serves lctl snapshot_* and the dashboard, on any replica.
func (p *Process) askSnapshots(ctx context.Context, o snapshots.Order, by string) (snapshots.Status, error) {
	s := p.snapshots.Load()
	if s == nil {
		return snapshots.Status{}, status.Errorf(status.NotConnected, "%v", errStarting)
	}
	return s.Do(ctx, o, by)
}
