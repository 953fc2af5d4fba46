package fs

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// ost is one OST of the mount.
type ost struct {
	imp    *rpc.Import
	osc    *osc.OSC
	name   string
	fsUUID string             // of the configuration that named it
	cancel context.CancelFunc // ends connectOST
	// addresses are those of its server. guarded by Mount.mu
	addresses []string
}

// apply follows a configuration: new OSTs are entered, moved ones are looked for where they are now, those that were started again are
// connected to at once. An OST that is away
// keeps nothing else waiting.
func (m *Mount) apply(c *wirepb.Config) {
	m.showPools(c)
	defer m.dropRemoved(c)
	for _, t := range c.Targets {
		switch t.Kind {
		case mgc.KindMDT:
			if t.Index == 0 {
				m.mdtImp.SetReplicas(c)
				m.mdtImp.SetAddresses(m.mdtAddresses(c, t))
				m.mdtImp.NewInstance(t.Instance)
			}
		case mgc.KindOST:
			if err := m.applyOST(t, c.FsUuid); err != nil {
				m.o.Log.Error("OST cannot be used", "target", string(t.Name), "err", err)
			}
		}
	}
}

func (m *Mount) applyOST(t *wirepb.Target, fsUUID []byte) error {
	addresses := m.addresses(t)
	if own := m.o.MGS[0]; len(addresses) == 0 && strings.HasPrefix(own, rpc.PipePrefix) {
		addresses = []string{own} // This process has started without the OST, which is down like any other until it registers.
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.osts == nil || m.ctx.Err() != nil {
		return nil
	}
	if have := m.osts[t.Index]; have != nil {
		have.addresses = addresses
		have.imp.SetAddresses(addresses)
		have.imp.NewInstance(t.Instance)
		have.osc.SetAway(t.Away)
		return nil
	}
	n := &ost{name: string(t.Name), fsUUID: string(fsUUID), addresses: addresses}
	o := m.importOptions(n.name, addresses)
	o.Bulk, o.Features = true, wire.FeatureSums|wire.FeatureMirror
	o.OnConnect = func(r *wirepb.ConnectReply) { n.osc.Connected(r) }
	o.ReplayMore = func(ctx context.Context, r *rpc.Recovery, after wire.Transno) error {
		return n.osc.Replay(ctx, r, after)
	}
	o.Restore = func(ctx context.Context, r *rpc.Recovery) error { return n.osc.Restore(ctx, r) }
	o.OnCommitted = func(t wire.Transno) { n.osc.Committed(t) }
	o.Callback = func(e *env.Env, c *rpc.Call) error { return n.osc.Callback(e, c) }
	imp, err := rpc.NewImport(o)
	if err != nil {
		return err
	}
	n.imp = imp
	n.osc = osc.New(osc.Options{
		Import: imp, Index: layout.OSTIndex(t.Index), Name: m.figureName(n.name), Cache: m.o.Cache, Log: m.o.Log, Stats: m.o.Stats,
		Locks: &osc.LockOptions{Seed: newSeed(), Lease: imp.LeasedUntil}, Replayed: m.replayed,
		Neighbours: func() []*osc.OSC { return m.neighboursOf(n) },
	})
	n.osc.SetAway(t.Away)
	m.osts[t.Index] = n
	m.data.Add(n.osc)
	ctx, cancel := context.WithCancel(m.ctx)
	n.cancel = cancel
	m.wait.Go(func() { m.connectOST(ctx, n) })
	return nil
}

// neighboursOf lists the OSCs of the other OSTs at an OST's addresses.
func (m *Mount) neighboursOf(n *ost) (list []*osc.OSC) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, other := range m.osts {
		if other != n && slices.Equal(other.addresses, n.addresses) {
			list = append(list, other.osc)
		}
	}
	return list
}

// partingTime bounds the good-bye to an OST that was removed: it may be dead.
const partingTime = 2 * time.Second

// dropRemoved lets go of the OSTs that the file system does not have any more. The word of another file system's MGS, as of one
// that was started on an empty folder by mistake, drops none.
func (m *Mount) dropRemoved(c *wirepb.Config) {
	there := make(map[uint32]bool, len(c.Targets))
	for _, t := range c.Targets {
		if t.Kind == mgc.KindOST {
			there[t.Index] = true
		}
	}
	var gone []*ost
	m.mu.Lock()
	for index, o := range m.osts {
		if !there[index] && o.fsUUID == string(c.FsUuid) {
			delete(m.osts, index)
			m.data.Remove(layout.OSTIndex(index))
			gone = append(gone, o)
		}
	}
	m.mu.Unlock()
	ctx, cancel := context.WithTimeout(m.ctx, partingTime)
	defer cancel()
	for _, o := range gone {
		o.cancel()
		_, _ = o.osc.Close(ctx), o.imp.Close(ctx) // What is not written there belongs to no file.
		if m.o.Stats != nil {
			m.o.Stats.Unregister("osc." + o.name + "-osc") // The import's figures.
		}
		m.o.Log.Info("OST was removed from the file system", "target", o.name)
	}
}

// SetMGS says where the MGS is looked for when the connection to it is lost.
func (m *Mount) SetMGS(addresses []string) { m.mgs.SetAddresses(addresses) }

// replayed hands the files whose data was said again to an OST to the client, which tells the MDT what they take now.
func (m *Mount) replayed(files []fid.FID) {
	if c := m.toTell(); c != nil {
		c.Replayed(files)
	}
}

// newSeed is random.
func newSeed() uint64 {
	var b [8]byte
	rand.Read(b[:]) //nolint:errcheck // It never fails.
	return binary.NativeEndian.Uint64(b[:])
}

// figureName names an OST in the statistics: those of a process's second mount must not be the first one's.
func (m *Mount) figureName(target string) string {
	if m.o.Number == 0 {
		return target
	}
	return fmt.Sprintf("%s-mount%d", target, m.o.Number)
}

// connectOST connects for the first time, for as long as it takes; afterwards the import reconnects by itself.
func (m *Mount) connectOST(ctx context.Context, n *ost) {
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 5*time.Second) {
		err := n.imp.Connect(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		m.o.Log.Warn("OST does not answer, trying again", "target", n.name, "err", err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// info describes the mount for the tools.
func (m *Mount) info() *client.Info {
	i := &client.Info{FSName: m.o.FSName, Instance: m.o.Number, Version: m.o.Version, Client: hex.EncodeToString(m.uuid[:]), ReadOnly: m.o.Kernel.ReadOnly}
	def := layout.Default()
	i.Default = def.Append(nil)
	i.Targets = append(i.Targets, client.Target{
		Name: "MGS", Kind: virtual.KindMGS, State: stateOf(m.mgs), Server: strings.Join(m.o.MGS, ","),
	})
	c := m.mgc.Last()
	if c == nil {
		return i
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range c.Targets {
		v := client.Target{Name: string(t.Name), Kind: virtual.KindMDT, Index: t.Index, Server: string(t.Server)}
		imp := m.mdtImp
		if t.Kind == mgc.KindOST {
			v.Kind, imp = virtual.KindOST, nil
			if o := m.osts[t.Index]; o != nil {
				imp = o.imp
			}
		}
		v.State = stateOf(imp)
		i.Targets = append(i.Targets, v)
	}
	return i
}

// stateOf is how the tools name the state of a connection.
func stateOf(i *rpc.Import) string {
	switch {
	case i == nil || i.State() != rpc.StateFull:
		return "INACTIVE"
	case !i.Active():
		return virtual.Deactivated
	}
	return virtual.Active
}
