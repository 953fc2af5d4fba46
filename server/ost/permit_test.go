package ost_test

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/rpc/rpctest"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/server/quota"
)

// warnings counts the lines of a log.
type warnings struct{ atomic.Int64 }

func (w *warnings) Write(b []byte) (int, error) { w.Add(1); return len(b), nil }

func (w *warnings) log() *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// guarded is an OST with objects, and mount 2 of node 1.
type guarded struct {
	*keeper
	guard  *nodemap.Guard
	logged warnings
}

func newGuarded(t *testing.T) *guarded {
	g := &guarded{guard: nodemap.NewGuard()}
	g.guard.SetKey(permit.Key{1})
	g.guard.SetClock(time.Now().AddDate(-1, 0, 0).UnixNano()) // The MGS's host is far behind.
	n := newNode(t, ost.Options{Guard: g.guard, Log: g.logged.log(), Stats: stats.NewRegistry(), ReplayWindow: time.Hour, Near: true})
	must(n.connect(rpc.KindMDT, 1).precreate(4))
	n.peer.Store(&rpc.Identity{Proof: rpc.Certified, Node: "n", ID: 1, Roles: rpc.RoleClient})
	g.keeper = n.keeper(2)
	return g
}

// signing is what a capability is made of.
type signing struct {
	permit.Capability
	key    permit.Key
	holder permit.Holder
}

// sign makes a capability for object 1, right but for what change does.
func (g *guarded) sign(change func(*signing)) []byte {
	s := signing{permit.Capability{Mode: permit.Read | permit.Write, Object: permit.Object{ID: fid.ObjectID{ID: 1}}, UID: 77, MadeNsec: g.guard.NowNsec(),
		Lifetime: time.Hour, Serial: g.guard.Table().Serial}, *g.guard.Key(), permit.HolderOf([16]byte{15: 2}, 1)}
	change(&s)
	return s.key.Append(nil, &s.holder, &s.Capability)
}

func (g *guarded) try(op wire.Op, capability []byte) rpctest.Answer {
	ob, id := &wirepb.Object{Id: 1, Capability: capability}, res(1)
	return <-g.p.Send(wire.Header{Op: op}, map[wire.Op]rpc.Message{
		wire.OpRead: &wirepb.ReadRequest{Object: ob, Length: 99}, wire.OpWrite: &wirepb.WriteRequest{Object: ob},
		wire.OpPunch: &wirepb.PunchRequest{Object: ob, End: 1}, wire.OpFallocate: &wirepb.FallocateRequest{Object: ob, Length: 1},
		wire.OpSeek: &wirepb.SeekRequest{Object: ob, Hole: true}, wire.OpConvert: &wirepb.ConvertRequest{Lock: 1, Mode: uint32(ldlm.PW)},
		wire.OpEnqueue: &wirepb.EnqueueRequest{Own: 1, ResSeq: id.Seq, ResOid: id.OID, ResType: uint32(id.Type), Mode: uint32(ldlm.PW), End: extent.EOF,
			Capability: capability},
	}[op])
}

func TestForgedCapabilities(t *testing.T) {
	g := newGuarded(t)
	tries := int64(0)
	refused := func(op wire.Op, capability []byte, want status.Kind) {
		t.Helper()
		tries++
		if err := g.try(op, capability).Err; status.Of(err) != want {
			t.Errorf("%v with %x: %v, want %v", op, capability, err, want)
		}
	}
	good := g.sign(func(*signing) {})
	for _, op := range []wire.Op{wire.OpFallocate, wire.OpWrite, wire.OpRead, wire.OpSeek, wire.OpPunch, wire.OpEnqueue} {
		for _, change := range []func(*signing){
			func(s *signing) { s.key[0]++ }, func(s *signing) { s.holder[0]++ }, func(s *signing) { s.holder[23]++ },
			func(s *signing) { s.Object.OST++ }, func(s *signing) { s.Object.ID.ID++ },
		} {
			refused(op, g.sign(change), status.Access)
		}
		refused(op, good[1:], status.Access)
		refused(op, nil, status.KeyExpired)
		if op != wire.OpRead && op != wire.OpSeek {
			refused(op, g.sign(func(s *signing) { s.Mode = permit.Read }), status.Access)
		}
		wantKind(t, g.try(op, good).Err, nil)
	}
	refused(wire.OpRead, g.sign(func(s *signing) { s.Mode = permit.Write }), status.Access)
	refused(wire.OpConvert, nil, status.Access)
	if n := g.n.options.Stats.Counter("obdfilter."+name+".refused_capabilities", "").Load(); n != tries || g.logged.Load() != 1 {
		t.Errorf("%d tries: %d counted, %d logged", tries, n, g.logged.Load())
	}
	if len(g.p.Connected().Near) != 0 {
		t.Error("a squashed client may have the objects' files")
	}
}

// An old capability begins nothing new, and loses nothing.
func TestOldCapabilities(t *testing.T) {
	for name, age := range map[string]func(*nodemap.Guard){
		"past its lifetime": func(g *nodemap.Guard) { g.SetClock(g.NowNsec() + int64(time.Hour)) },
		"of other nodemaps": func(g *nodemap.Guard) {
			next, _, _ := g.Table().Run(nodemap.Command{Verb: "add", Name: "a"})
			g.SetTable(next)
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGuarded(t)
			old := g.sign(func(*signing) {})
			var lock wirepb.EnqueueReply
			wantKind(t, lock.UnmarshalVT(g.try(wire.OpEnqueue, old).Body), nil)
			age(g.guard)
			for _, op := range []wire.Op{wire.OpRead, wire.OpWrite, wire.OpPunch, wire.OpEnqueue} {
				wantKind(t, g.try(op, old).Err, status.KeyExpired)
			}
			g.do(wire.OpWrite, &wirepb.WriteRequest{Object: &wirepb.Object{Id: 1, Capability: old}, Lock: lock.Lock, Uid: 5}, []byte("dirty"))
			g.n.restart(g.keeper)
			answered(t, g.replay(&g.log[0]))
			forged := change{wire.OpWrite, g.log[0].transno + 1, &wirepb.WriteRequest{Object: &wirepb.Object{Id: 2, Capability: old}}, []byte("x")}
			wantKind(t, (<-g.replay(&forged)).Err, status.Access)
			answered(t, g.ends(1))
			answered(t, g.ends(2))
			if a := g.try(wire.OpRead, g.sign(func(*signing) {})); string(a.Bulk) != "dirty" {
				t.Errorf("after the replay: %q, %v", a.Bulk, a.Err)
			}
			if g.n.ost.Usage().Of(quota.Owner{UID: 77}).Of[0].Bytes.Load() == 0 {
				t.Error("the owner that the MDT has signed is not charged")
			}
		})
	}
}

// readLock asks for one on object 1, which needs no capability.
func (g *guarded) readLock(flags ldlm.Flags) (uint64, error) {
	var q wirepb.EnqueueRequest
	var r wirepb.EnqueueReply
	wire.PutEnqueue(&q, &ldlm.Request{Res: res(1), Mode: ldlm.PR, Extent: extent.Extent{End: extent.EOF}, Flags: flags}, 7)
	_, err := g.p.Do(wire.Header{Op: wire.OpEnqueue}, &q, &r)
	return r.Lock, err
}

func TestReaderCannotHaveDirtyDataDropped(t *testing.T) {
	_, err := newGuarded(t).readLock(ldlm.DiscardData)
	wantKind(t, err, status.Protocol)
}

// Anybody can come by a read lock that is called back. It lets an old capability write mapped pages back for a while, and no more.
func TestOldCapabilityUnderAReadLock(t *testing.T) {
	g := newGuarded(t)
	old := &wirepb.Object{Id: 1, Capability: g.sign(func(s *signing) { s.Lifetime = 0 })}
	lock := must(g.readLock(0))
	fresh := &wirepb.Object{Id: 1, Capability: g.sign(func(s *signing) { s.holder[15] = 3 })}
	punched := g.n.keeper(3).p.Send(wire.Header{Op: wire.OpPunch}, &wirepb.PunchRequest{Object: fresh, End: 1})
	ask := func(op wire.Op, m rpc.Message, bulk ...[]byte) error {
		return (<-g.p.Send(wire.Header{Op: op}, m, bulk...)).Err
	}
	var err error = status.KeyExpired
	for began := time.Now(); status.Of(err) == status.KeyExpired && time.Since(began) < time.Minute; {
		err = ask(wire.OpWrite, &wirepb.WriteRequest{Object: old, Lock: lock}, []byte("mapped"))
	}
	wantKind(t, err, nil)
	wantKind(t, ask(wire.OpRead, &wirepb.ReadRequest{Object: old, Lock: lock, Length: 6}), status.KeyExpired)
	wantKind(t, ask(wire.OpPunch, &wirepb.PunchRequest{Object: old, Lock: lock, End: 1}), status.KeyExpired)
	g.guard.SetClock(g.guard.NowNsec() + int64(2*time.Minute))
	wantKind(t, ask(wire.OpWrite, &wirepb.WriteRequest{Object: old, Lock: lock}, []byte("late")), status.KeyExpired)
	wantKind(t, ask(wire.OpDisconnect, nil), nil)
	wantKind(t, (<-punched).Err, nil)
}

// A conversion counts as the answer to a callback: one that changes nothing would keep writers out for ever.
func TestReaderCannotRenewItsDeadline(t *testing.T) {
	g := newGuarded(t)
	lock := must(g.readLock(0))
	for _, mode := range []ldlm.Mode{0, ldlm.PR} {
		_, err := g.p.Do(wire.Header{Op: wire.OpConvert}, &wirepb.ConvertRequest{Lock: lock, Mode: uint32(mode)}, nil)
		wantKind(t, err, status.Invalid)
	}
}

// A retired key counts neither under a lock nor in a recovery, also from a client that was there before.
func TestRetiredKeyIsVoid(t *testing.T) {
	g := newGuarded(t)
	old := g.sign(func(*signing) {})
	var lock wirepb.EnqueueReply
	wantKind(t, lock.UnmarshalVT(g.try(wire.OpEnqueue, old).Body), nil)
	write := &wirepb.WriteRequest{Object: &wirepb.Object{Id: 1, Capability: old}, Lock: lock.Lock}
	g.guard.SetKeys(permit.Keys{Signing: permit.Key{2}, Others: []permit.OtherKey{{Key: permit.Key{1}}}})
	g.do(wire.OpWrite, write, []byte("replaced"))

	g.guard.SetKeys(permit.Keys{Signing: permit.Key{2}, Others: []permit.OtherKey{{Key: permit.Key{1}, RetiredNsec: g.guard.NowNsec()}}})
	for _, op := range []wire.Op{wire.OpRead, wire.OpWrite, wire.OpPunch, wire.OpEnqueue} {
		wantKind(t, g.try(op, old).Err, status.KeyExpired)
	}
	_, err := g.p.Do(wire.Header{Op: wire.OpWrite}, write, nil)
	wantKind(t, err, status.KeyExpired)
	g.n.restart(g.keeper)
	wantKind(t, (<-g.replay(&g.log[0])).Err, status.KeyExpired)
	answered(t, g.ends(1))
	var back wirepb.EnqueueRequest
	wire.PutEnqueue(&back, &ldlm.Request{Res: res(1), Mode: ldlm.PW, Extent: extent.Extent{End: extent.EOF}, Flags: ldlm.Replay}, 7)
	back.Capability = old
	_, err = g.p.Do(wire.Header{Op: wire.OpEnqueue}, &back, &lock)
	wantKind(t, err, status.KeyExpired)
}

// A lock for writing comes back with the capability that it was granted for, however old. max_client_locks refuses none.
func TestLocksHandedBack(t *testing.T) {
	g := newGuarded(t)
	old := g.sign(func(s *signing) { s.Lifetime = 0 })
	g.n.options.Stats = stats.NewRegistry()
	g.n.restart(g.keeper)
	wantKind(t, g.n.options.Stats.Walk("ldlm.namespaces.*.max_client_locks", func(e stats.Entry) error { return e.Set("1024") }), nil)
	answered(t, g.ends(1))
	back := func(object, at uint64, capability []byte) error {
		var q wirepb.EnqueueRequest
		wire.PutEnqueue(&q, &ldlm.Request{Res: res(object), Mode: ldlm.PW, Extent: extent.Extent{Start: at << 20, End: (at + 1) << 20}, Flags: ldlm.Replay}, ldlm.Handle(at+1))
		q.Capability = capability
		_, err := g.p.Do(wire.Header{Op: wire.OpEnqueue}, &q, nil)
		return err
	}
	if none, other := back(2, 0, nil), back(3, 0, old); status.Of(none) != status.KeyExpired || status.Of(other) != status.Access {
		t.Errorf("without a capability: %v; with another object's: %v", none, other)
	}
	for at := range uint64(1100) {
		wantKind(t, back(1, at, old), nil)
	}
	answered(t, g.ends(2))
	wantKind(t, back(1, 2000, old), status.KeyExpired)
	wantKind(t, back(1, 2000, g.sign(func(*signing) {})), status.NoMemory)
}
