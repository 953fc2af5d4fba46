package manage

import (
	"context"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin/command"
	"github.com/strakefs/strake/internal/snapshots"
)

// Funcs are the handlers that a program passes in param.Options or dash.Options in the place of a dispatcher. Each
// may be nil. A new command needs no field here.
type Funcs struct {
	Permanent func(ctx context.Context, name, value string) error
	Pool      func(ctx context.Context, verb, name string, osts []uint32) ([]error, error)
	Group     func(ctx context.Context, verb, node string) error
	Authority func(ctx context.Context, q *auth.Order) (auth.Outcome, error)
	Manage    func(ctx context.Context, q Request) (Reply, error)
	Snapshots func(ctx context.Context, q snapshots.Order, by string) (snapshots.Status, error)
}

// Dispatcher returns one that offers the commands which have a handler, and records changes in registry.
func (f Funcs) Dispatcher(registry *stats.Registry) *command.Dispatcher {
	d := command.NewDispatcher(registry, nil)
	if f.Permanent != nil {
		command.Permanent.OfferLocally(d, func(ctx context.Context, q stats.Setting, _ string) (command.NoReply, error) {
			return nil, f.Permanent(ctx, q.Pattern, q.Value)
		})
	}
	if f.Pool != nil {
		command.Pool.OfferLocally(d, func(ctx context.Context, q command.PoolChange, _ string) (command.PoolResults, error) {
			each, err := f.Pool(ctx, q.Verb, q.Name, q.OSTs)
			return command.PoolResultsOf(each), err
		})
	}
	if f.Group != nil {
		command.Group.OfferLocally(d, func(ctx context.Context, q command.GroupChange, _ string) (command.NoReply, error) {
			return nil, f.Group(ctx, q.Verb, q.Node)
		})
	}
	if f.Authority != nil {
		command.Authority.OfferLocally(d, func(ctx context.Context, q auth.Order, _ string) (auth.Outcome, error) {
			return f.Authority(ctx, &q)
		})
	}
	if f.Manage != nil {
		Command.OfferLocally(d, func(ctx context.Context, q Request, _ string) (Reply, error) { return f.Manage(ctx, q) })
	}
	if f.Snapshots != nil {
		command.Snapshots.OfferLocally(d, f.Snapshots)
	}
	d.SetReady()
	return d
}
