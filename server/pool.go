package server

import (
	"context"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin/command"
)

// Verbs of ChangePool.
const (
	PoolNew     = "new"
	PoolDestroy = "destroy"
	PoolAdd     = "add"
	PoolRemove  = "remove"
)

// ChangePool makes, destroys or changes a pool at the MGS of this node; see the methods of mgs.MGS. For PoolAdd and PoolRemove it
// returns an error, or nil, for each of osts, which are indices. When it returns, the change is on disk and new files on this node's MDT follow it. A node
// that hosts no MGS refuses with status.WrongTarget.
func (n *Node) ChangePool(ctx context.Context, verb, name string, osts []uint32) (each []error, err error) {
	results, err := command.Pool.Verb.Call(ctx, n, command.PoolChange{Verb: verb, Name: name, OSTs: osts})
	return results.Errors(), err
}

func (m *mds) changePool(ctx context.Context, q command.PoolChange) (_ command.PoolResults, err error) {
	var each []error
	e, verb, name, osts := env.New(), q.Verb, q.Name, q.OSTs
	switch verb {
	case PoolNew:
		err = m.mgs.NewPool(ctx, e, name)
	case PoolDestroy:
		err = m.mgs.DestroyPool(ctx, e, name)
	case PoolAdd:
		each, err = m.mgs.AddToPool(ctx, e, name, osts)
	case PoolRemove:
		each, err = m.mgs.RemoveFromPool(ctx, e, name, osts)
	default:
		err = status.Errorf(status.Invalid, "unknown verb %q for a pool", verb)
	}
	if err == nil {
		m.applyConfig(nil)
	}
	return command.PoolResultsOf(each), err
}
