package server

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/membership"
	"github.com/strakefs/strake/server/authority"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/server/internal/replica"
	"github.com/strakefs/strake/server/osp"
)

// This file gives each further MDT a group of replicas of its own. Its members have ordinary certificates, and the leader tells the MGS
// who they are. Clients and the other MDTs find the leader among them without the MGS.

func (n *Node) isFurtherMDS() bool {
	targets := n.o.Config.Targets
	return len(targets) > 0 && targets[0].Kind == config.MDT && targets[0].Index > 0
}

// replicaTarget names the stream between the replicas of an MDT.
func (n *Node) replicaTarget(mdt uint32) string {
	if mdt == 0 {
		return replica.TargetName
	}
	return admin.MDTName(n.o.Config.FSName, mdt) + "-" + replica.TargetName
}

// mdtIn returns nil if a configuration, which may be nil, lacks the MDT.
func mdtIn(c *wirepb.Config, index uint32) *wirepb.Target {
	for _, t := range c.GetTargets() {
		if t.Kind == mgc.KindMDT && t.Index == index {
			return t
		}
	}
	return nil
}

// listedMDT is the node's MDT in the newest configuration, or nil.
func (n *Node) listedMDT() *wirepb.Target {
	return mdtIn(n.link.mgc.Last(), n.o.Config.Targets[0].Index)
}

// networkAddresses are those of a target and its replicas, without pipes.
func networkAddresses(t *wirepb.Target) (addresses []string) {
	for _, a := range t.GetAddresses() {
		if !bytes.HasPrefix(a, []byte(rpc.PipePrefix)) {
			addresses = append(addresses, string(a))
		}
	}
	return addresses
}

// completeFurther sets the options in which the group of a further MDT differs from that of MDT 0.
func (n *Node) completeFurther(o *replica.Options) {
	o.MDT = n.o.Config.Targets[0].Index
	o.Name = cmp.Or(n.CertifiedName(), n.o.Config.NodeName, authority.DefaultHomeName()+strconv.Itoa(int(o.MDT)))
	o.Seeds = networkAddresses(n.listedMDT())
	if n.trust.guard != nil {
		o.Node = n.trust.guard.Credential().ID
	}
	o.Listed = func(node uint64, addresses []string) bool {
		g := n.listedMDT().GetGroup()
		isKnown := node == 0 || slices.Contains(g.GetNodes(), node)
		return isKnown && slices.ContainsFunc(g.GetAddresses(), func(a []byte) bool { return string(a) == addresses[0] })
	}
}

// mayReplicate reports whether a certified node may speak in the group of this node's further MDT. A certificate serves one MDT, so
// whoever has taken over one MDS needs a token to get the tables of another.
func (n *Node) mayReplicate(id rpc.Identity) bool {
	if !n.isFurtherMDS() || !id.May(rpc.RoleMDS) {
		return false
	}
	return !slices.ContainsFunc(n.link.mgc.Last().GetTargets(), func(t *wirepb.Target) bool {
		isOther := t.Kind == mgc.KindMDT && t.Index != n.o.Config.Targets[0].Index
		return isOther && slices.Contains(auth.ServersOf(t), id.ID)
	})
}

// startFurther starts the targets of a further MDS.
func (n *Node) startFurther(ctx context.Context) error {
	c, err := n.configure(ctx)
	if err != nil {
		return err
	}
	if err := n.openGroup(); err != nil {
		return err
	}
	g := n.group()
	if n.o.Config.Replica && !g.Replicated() {
		if err := n.joinFurther(ctx); err != nil {
			return err
		}
	}
	n.serveListeners()
	if g.Replicated() {
		n.link.mgc.Keep() // Before this replica can lead: its MDT starts from the saved configuration while the MGS is away.
	} else if err := n.startFurtherAlone(ctx); err != nil {
		return err
	}
	if err := g.Start(); err != nil {
		return err
	}
	return n.startOSTs(ctx, c)
}

func (n *Node) startFurtherAlone(ctx context.Context) error {
	t := n.o.Config.Targets[0]
	if listed := n.listedMDT(); listed != nil && !isFormatted(t.Dir) {
		return fmt.Errorf("index %d is taken: %s is another data directory, registered by %s. Add --replica to keep a copy of it in %s, "+
			"or give another --mdt-index. If that directory is lost, see strake restore", t.Index, listed.Name, listed.Server, t.Dir)
	}
	return n.startApart(ctx)
}

// joinFurther makes the node a learner in the group of its MDT.
func (n *Node) joinFurther(ctx context.Context) error {
	g, listed := n.group(), n.listedMDT()
	if err := g.CheckJoin(); err != nil {
		return err
	}
	if listed == nil {
		return fmt.Errorf("the file system has no %s yet: start its first MDS without --replica, or check --mdt-index", n.mdtName())
	}
	if isCompanionIn(n.link.mgc.Last(), listed) {
		return fmt.Errorf("%s runs in the process of MDT 0, where it takes no replicas: give it a process of its own with --mdt-index", n.mdtName())
	}
	limited, cancel := context.WithTimeout(ctx, n.o.Config.MGSTimeout)
	defer cancel()
	if err := g.Join(limited, g.Name(), n.CertifiedName() != "" || n.o.Config.NodeName != ""); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	return n.trust.keeper.Save()
}

// isCompanionIn reports whether a further MDT has registered from the process of MDT 0, whose pipe is its first address.
func isCompanionIn(c *wirepb.Config, t *wirepb.Target) bool {
	first := mdtIn(c, 0).GetAddresses()
	return t.Index != 0 && len(first) > 0 && len(t.Addresses) > 0 && bytes.Equal(first[0], t.Addresses[0])
}

// describe completes the registration of a further MDT.
func (m *mds) describe(q *wirepb.RegisterRequest) {
	q.Index = int32(m.index)
	if m.isCompanion() {
		return
	}
	if m.n.trust.guard != nil && len(q.Addresses) > 1 {
		// Without the pipe: an export belongs to a node, and a mount in this process must be the same node at each leader.
		q.Addresses = q.Addresses[1:]
	}
	_, at := mdsSpecs()
	q.Serving = &wirepb.Serving{Lineage: osp.LastRestore(m.dev, osp.TablesAt(at.logs)), Starts: m.dev.Starts()}
	q.Group = m.replicaGroup()
}

// replicaGroup is nil for an MDT that is alone.
func (m *mds) replicaGroup() *wirepb.ReplicaGroup {
	if m.alone() {
		return nil
	}
	g := &wirepb.ReplicaGroup{Nodes: m.n.group().Nodes()}
	for _, a := range m.n.group().Addresses() {
		g.Addresses = append(g.Addresses, []byte(a))
	}
	return g
}

// hasUnlistedChanges reports whether the configuration names other replicas than a further MDT has.
func (m *mds) hasUnlistedChanges() bool {
	has, listed := m.replicaGroup(), mdtIn(m.config(), m.index).GetGroup()
	return !slices.Equal(has.GetNodes(), listed.GetNodes()) || !slices.EqualFunc(has.GetAddresses(), listed.GetAddresses(), bytes.Equal)
}

// leaderProbe is the rpc.LeaderTarget of a further MDT, and the session of each of its connections.
type leaderProbe struct{ fsUUID []byte }

// Connect implements rpc.Target.
func (p leaderProbe) Connect(context.Context, *rpc.Conn, *wirepb.ConnectRequest) (rpc.Session, *wirepb.ConnectReply, error) {
	return p, &wirepb.ConnectReply{Version: wire.Version, Generation: 1, Instance: 1, FsUuid: p.fsUUID}, nil
}

// Serve implements rpc.Session.
func (leaderProbe) Serve(*env.Env, *rpc.Call) error { return status.NotSystem }

// LastCommitted implements rpc.Session.
func (leaderProbe) LastCommitted() wire.Transno { return 0 }

// Generation implements rpc.Session.
func (leaderProbe) Generation() uint64 { return 1 }

// Disconnected implements rpc.Session.
func (leaderProbe) Disconnected(*rpc.Conn) {}

// mayReturnLead is replica.Options.MayReturnLead.
func (n *Node) mayReturnLead(name string) bool {
	m := n.mds.Load()
	if m == nil || m.peers.Others() == 0 || m.mdt.Target().Recovering() {
		return false
	}
	return !m.maintainer.covers(name)
}

// groupHandle changes the group of any MDT.
type groupHandle interface {
	Transfer(ctx context.Context, name string) error
	Prefer(ctx context.Context, name string) error
	Remove(ctx context.Context, name string) error
}

func (n *Node) isReplicaOf(mdt uint32) bool {
	return n.group() != nil && n.o.Config.Targets[0].Index == mdt
}

// remoteGroup is the group of a further MDT that has a process of its own.
func (n *Node) remoteGroup(mdt uint32) (replica.Remote, error) {
	if !n.o.Config.HostMGS {
		return replica.Remote{}, errNoMGS
	}
	c, name := n.newestConfig(), admin.MDTName(n.o.Config.FSName, mdt)
	switch t := mdtIn(c, mdt); {
	case t == nil:
		return replica.Remote{}, status.Errorf(status.NoDevice, "the file system has no %s", name)
	case isCompanionIn(c, t):
		return replica.Remote{}, status.Errorf(status.NotSupport, "%s runs in the process of MDT 0, and has no replicas", name)
	default:
		return replica.Remote{Addresses: networkAddresses(t), Dial: n.replicaDialer(mdt)}, nil
	}
}

// newestConfig may be nil while the node starts.
func (n *Node) newestConfig() *wirepb.Config {
	if m := n.mds.Load(); m != nil {
		return m.config()
	}
	select {
	case <-n.started:
		return n.link.mgc.Last()
	default:
		return nil
	}
}

func (n *Node) hasFurtherMDTs() bool {
	return slices.ContainsFunc(n.newestConfig().GetTargets(), func(t *wirepb.Target) bool { return t.Kind == mgc.KindMDT && t.Index > 0 })
}

func (n *Node) groupOf(mdt uint32) (groupHandle, error) {
	if n.isReplicaOf(mdt) {
		return n.group(), nil
	}
	return n.remoteGroup(mdt)
}

// TransferLeaderOf is TransferLeader for any MDT. Precondition: the node is a replica of that MDT, or hosts the MGS.
func (n *Node) TransferLeaderOf(ctx context.Context, mdt uint32, node string) error {
	g, err := n.groupOf(mdt)
	if err != nil {
		return err
	}
	if err := g.Transfer(ctx, node); err != nil {
		return err
	}
	if !n.hasFurtherMDTs() {
		return nil
	}
	return g.Prefer(ctx, node)
}

// RemoveReplicaOf is RemoveReplica for any MDT. Precondition: as for TransferLeaderOf.
func (n *Node) RemoveReplicaOf(ctx context.Context, mdt uint32, node string) error {
	g, err := n.groupOf(mdt)
	if err != nil {
		return err
	}
	return g.Remove(ctx, node)
}

// ReplicasOf is Replicas for any MDT. For that of another process it asks the replicas, which takes some seconds at most. An MDT in
// the process of MDT 0 has no group, and the error has kind status.NotSupport. Precondition: as for TransferLeaderOf.
func (n *Node) ReplicasOf(ctx context.Context, mdt uint32) (membership.Status, error) {
	if n.isReplicaOf(mdt) {
		return n.Replicas(), nil
	}
	g, err := n.remoteGroup(mdt)
	if err != nil {
		return membership.Status{}, err
	}
	s, err := g.Status(ctx)
	if err != nil {
		return s, fmt.Errorf("%s: %w", admin.MDTName(n.o.Config.FSName, mdt), err)
	}
	return s, nil
}

// FurtherGroup is the result of ReplicasOf for one further MDT.
type FurtherGroup struct {
	MDT    uint32
	Status membership.Status
	Err    error
}

// FurtherGroups is ReplicasOf for all further MDTs at once, in their order. Precondition: the node hosts the MGS.
func (n *Node) FurtherGroups(ctx context.Context) (groups []FurtherGroup) {
	for _, t := range n.newestConfig().GetTargets() {
		if t.Kind == mgc.KindMDT && t.Index > 0 {
			groups = append(groups, FurtherGroup{MDT: t.Index})
		}
	}
	var calls sync.WaitGroup
	for i := range groups {
		g := &groups[i]
		calls.Go(func() { g.Status, g.Err = n.ReplicasOf(ctx, g.MDT) })
	}
	calls.Wait()
	return groups
}
