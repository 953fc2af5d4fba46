package nodemap

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
)

// Guard is what the targets of one process go by: the nodemaps, the key of capabilities and the MGS's clock. Safe for concurrent use.
type Guard struct {
	table atomic.Pointer[Table]
	keys  atomic.Pointer[permit.Keys]
	// The clock is startNsec and what has passed since start, whatever is done to the time of day.
	start     time.Time
	startNsec atomic.Int64

	mu       sync.Mutex
	watchers []*func(before *Table) // guarded by mu
}

// NewGuard has the table of a new file system, no key, and the time of this host.
func NewGuard() *Guard {
	g := &Guard{start: time.Now()}
	g.startNsec.Store(g.start.UnixNano())
	g.table.Store(newTable())
	return g
}

// Table is the one in force.
func (g *Guard) Table() *Table { return g.table.Load() }

// SetTable puts t in force, and returns when all who watch were told.
func (g *Guard) SetTable(t *Table) {
	g.mu.Lock()
	defer g.mu.Unlock()
	before := g.table.Swap(t)
	for _, tell := range g.watchers {
		(*tell)(before)
	}
}

// Watch has tell called after each SetTable. It must wait for no client.
func (g *Guard) Watch(tell func(before *Table)) { g.Subscribe(tell) }

// Subscribe is Watch for a target that ends before the process does. When cancel has returned, tell does not run and is forgotten.
func (g *Guard) Subscribe(tell func(before *Table)) (cancel func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.watchers = append(g.watchers, &tell)
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if i := slices.Index(g.watchers, &tell); i >= 0 {
			g.watchers = slices.Delete(g.watchers, i, i+1)
		}
	}
}

// Key is the one that signs, and is nil until the MGS has told it.
func (g *Guard) Key() *permit.Key {
	if k := g.keys.Load(); k != nil {
		return &k.Signing
	}
	return nil
}

// SetKey takes the file system's key.
func (g *Guard) SetKey(k permit.Key) { g.SetKeys(permit.Keys{Signing: k}) }

// Keys is nil until the MGS has told them. They must not be changed.
func (g *Guard) Keys() *permit.Keys { return g.keys.Load() }

// SetKeys takes the file system's keys.
func (g *Guard) SetKeys(k permit.Keys) { g.keys.Store(&k) }

// NowNsec is the time by the MGS's clock.
func (g *Guard) NowNsec() int64 { return g.startNsec.Load() + int64(time.Since(g.start)) }

// SetClock takes the time that the MGS has just told.
func (g *Guard) SetClock(nowNsec int64) { g.startNsec.Store(nowNsec - int64(time.Since(g.start))) }

// Member is a peer that nodemaps are for. The nil Member, which all methods take, is a server or a server's tool.
type Member struct {
	Identity rpc.Identity
	Holder   permit.Holder

	guard *Guard
	last  atomic.Pointer[found]
}

// found is a member's policy in one table.
type found struct {
	table  *Table
	policy *Policy
}

// homeID is auth.HomeID, which this floor may not import.
const homeID = 1

// Member makes that of a peer of a kind (rpc.KindClient and its like). A nil Guard has no members.
func (g *Guard) Member(id rpc.Identity, kind uint32, uuid [16]byte) *Member {
	if g == nil || kind != rpc.KindClient && id.May(rpc.RoleServer) {
		return nil
	}
	if id.Proof == rpc.Certified && id.ID == homeID && id.May(rpc.RoleMDS) {
		// A mount in the process of an MDS reaches some targets by pipe and others with the home certificate, and the MDT moves between
		// replicas. Policy and signatures must not depend on the way.
		id = rpc.Identity{Proof: rpc.InProcess, Node: id.Node}
	}
	return &Member{Identity: id, Holder: permit.HolderOf(uuid, id.ID), guard: g}
}

// Policy is the member's at present. It allocates only after a change.
func (m *Member) Policy() *Policy {
	if m == nil {
		return nil
	}
	t, f := m.guard.Table(), m.last.Load()
	if f == nil || f.table != t {
		f = &found{t, t.Policy(m.Identity)}
		m.last.Store(f)
	}
	return f.policy
}

// Certified reports whether the member has a certificate. Such a one has had a policy, and so capabilities, tickets and seals, from its first request on.
func (m *Member) Certified() bool { return m != nil && m.Identity.Proof == rpc.Certified }
