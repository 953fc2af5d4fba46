package mdop

import (
	"context"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/store"
)

// Options are the parts of a metadata target that its operations work on.
type Options struct {
	// Name is the target's, such as "strake-MDT0000".
	Name   string
	NS     *mdd.Namespace
	Device store.Device
	Locks  *lockd.Server
	Clock  func() time.Time
	// Life ends when the target stops.
	Life context.Context
	// IsOpen reports whether a client has an inode open. The result holds while the inode's OPEN is locked EX.
	IsOpen func(fid.FID) bool
	Stats  *stats.Registry
}

// Core is what the operations of one target have in common.
type Core struct {
	Options
	Sharing Sharing
	// Reclaimer may be nil. It is set before the first operation.
	Reclaimer Reclaimer
	// Restarts counts the operations that have started over because something changed while they were locking.
	Restarts *stats.Counter

	users dirUsers
	idle  sync.Pool // of *Op, each with an Env of its own
}

// New returns a Core, and registers its parameters and metrics.
func New(o Options) *Core {
	c := &Core{Options: o}
	c.Restarts = o.Stats.Counter("mdt."+o.Name+".lock_restarts", "Operations that looked their names up again after locking.")
	c.Sharing.init(&o)
	c.idle.New = func() any { return &Op{Env: env.New(), pooled: true} }
	return c
}

// Own starts an own operation, with memory of its own. After its End it must not be used.
func (c *Core) Own() *Op {
	o := c.idle.Get().(*Op)
	o.Start(c, o.Env)
	return o
}

// WaitCommitted waits until all that has been published is on disk.
func (c *Core) WaitCommitted(ctx context.Context) error {
	return c.Device.WaitCommitted(ctx, c.Device.Last())
}
