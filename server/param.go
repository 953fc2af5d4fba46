package server

import (
	"context"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/stats"
)

// SetPermanent keeps a permanent parameter at the MGS, or removes it when value is empty; see mgs.MGS.SetParam. A node
// that hosts no MGS refuses with status.WrongTarget.
func (n *Node) SetPermanent(ctx context.Context, name, value string) error {
	return n.AskLeader(ctx, verbPermanent, stats.Setting{Pattern: name, Value: value}, nil)
}

func (m *mds) setPermanent(ctx context.Context, s stats.Setting) (any, error) {
	return nil, m.mgs.SetParam(ctx, env.New(), s.Pattern, s.Value)
}
