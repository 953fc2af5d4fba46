package server

import (
	"context"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/status"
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
	var results []poolResult
	err = n.AskLeader(ctx, verbPool, poolChange{verb, name, osts}, &results)
	for i, r := range results {
		if each = append(each, nil); r.Error != "" {
			each[i] = status.Errorf(r.Status, "%s", r.Error)
		}
	}
	return each, err
}

type poolChange struct {
	Verb, Name string
	OSTs       []uint32
}

// poolResult is what has become of one OST.
type poolResult struct {
	Status status.Kind
	Error  string
}

func (m *mds) changePool(ctx context.Context, q poolChange) (results []poolResult, err error) {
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
	for i, err := range each {
		if results = append(results, poolResult{}); err != nil {
			results[i] = poolResult{status.Of(err), err.Error()}
		}
	}
	return results, err
}
