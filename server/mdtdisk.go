package server

import (
	"context"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/mgs"
)

func (n *Node) mdtName() string { return mgs.TargetName(n.o.Config.FSName, mgs.KindMDT, 0) }

var errMDTNotStoppable = status.Errorf(status.NotSupport, "this MDT stops and starts only with its server")

func (n *Node) stopMDT(context.Context) error { return errMDTNotStoppable }

func (n *Node) restartMDT(context.Context, bool) error { return errMDTNotStoppable }
