package server

import (
	"context"
	"net"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/maintenance"
	"github.com/strakefs/strake/internal/snapshots"
	"github.com/strakefs/strake/server/internal/replica"
)

// Verbs of what any replica passes to the leader.
const (
	verbOrder       = "order"
	verbPermanent   = "permanent"
	verbPool        = "pool"
	verbPetition    = "petition"
	verbBackupPoint = "backup-point"
	verbMaintenance = "maintenance"
)

var errLeaderChanged = status.Errorf(status.Again, "the leader has changed meanwhile: look whether this has taken effect, and try again")

func (n *Node) handleOrders() {
	n.HandleAtLeader(verbOrder, atMDS(n, (*mds).obey))
	n.HandleAtLeader(verbPermanent, atMDS(n, (*mds).setPermanent))
	n.HandleAtLeader(verbPool, atMDS(n, (*mds).changePool))
	n.HandleAtLeader(verbBackupPoint, atMDS(n, (*mds).backupPoint))
	n.HandleAtLeader(verbMaintenance, atMDS(n, func(m *mds, ctx context.Context, q maintenance.Order) (maintenance.Verdict, error) {
		return m.maintainer.obey(ctx, q)
	}))
	n.HandleAtLeader(verbSnapshots, atMDS(n, func(m *mds, ctx context.Context, q snapshots.Order) (snapshots.Status, error) {
		return m.snapshots.Obey(ctx, q)
	}))
	n.handleTrash()
	n.HandleAtLeader(verbPetition, replica.Handle(desk{n}.grant))
}

// atMDS makes a handler of a method of the MDS that serves.
func atMDS[In, Out any](n *Node, method func(*mds, context.Context, In) (Out, error)) replica.Handler {
	return replica.Handle(func(ctx context.Context, in In) (out Out, err error) {
		m := n.mds.Load()
		if m == nil {
			return out, errNoMGS
		}
		if out, err = method(m, ctx, in); err != nil && !m.Pass() {
			err = errLeaderChanged
		}
		return out, err
	})
}

// desk is the authority, wherever it runs. It implements auth.Desk.
type desk struct{ n *Node }

type petition struct {
	Petition *auth.Petition
	Shown    *auth.Certificate
	From, To *net.TCPAddr
}

// Grant implements auth.Desk.
func (d desk) Grant(ctx context.Context, p *auth.Petition, shown *auth.Certificate, from, to net.Addr) (der []byte, err error) {
	q := petition{Petition: p, Shown: shown}
	q.From, _ = from.(*net.TCPAddr)
	q.To, _ = to.(*net.TCPAddr)
	err = d.n.AskLeader(ctx, verbPetition, q, &der)
	return der, err
}

func (d desk) grant(ctx context.Context, q petition) ([]byte, error) {
	a := d.n.trust.authority.Load()
	if a == nil || q.Petition == nil {
		return nil, errNoMGS
	}
	return a.Grant(ctx, q.Petition, q.Shown, q.From, q.To)
}

// Met implements auth.Desk.
func (d desk) Met(c *auth.Certificate, from net.Addr) {
	if a := d.n.trust.authority.Load(); a != nil {
		a.Met(c, from)
	}
}
