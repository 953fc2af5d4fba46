package rpc_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// fakeMGS states a file system's uuid.
type fakeMGS struct {
	target
	uuid string
}

func (m *fakeMGS) Connect(ctx context.Context, conn *rpc.Conn, r *wirepb.ConnectRequest) (rpc.Session, *wirepb.ConnectReply, error) {
	s, reply, err := m.target.Connect(ctx, conn, r)
	reply.FsUuid = []byte(m.uuid)
	return s, reply, err
}

// fakeGroup is five servers with three addresses each, "0a" to "4c", and the transport that reaches them. Server 1 is silent, 2 has
// another file system of the same name, and 3 one of another name. The target moves from 0 to 4.
type fakeGroup struct {
	rpc.Transport
	hosts    [5]switched
	servers  [5]*rpc.Server
	config   wirepb.Config
	leader   atomic.Int32
	connects atomic.Int32 // to the target
}

func (g *fakeGroup) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return g.hosts[addr[0]-'0'].Dial(ctx, addr[:1])
}

func newFakeGroup(t *testing.T) *fakeGroup {
	g := &fakeGroup{Transport: rpc.NewPipe()}
	g.config.FsUuid = []byte("ours")
	g.hosts[1].deaf.Store(true)
	tg := &target{disk: newDisk(), instance: 1, connecting: func(*rpc.Conn) { g.connects.Add(1) }}
	tg.serve = func(e *env.Env, c *rpc.Call) error {
		if c.Header.Op == wire.OpGetattr {
			time.Sleep(30 * time.Second)
			return nil
		}
		return serveEcho(e, c)
	}
	var served sync.WaitGroup
	t.Cleanup(served.Wait)
	for n := range int32(len(g.hosts)) {
		g.hosts[n].Transport = g.Transport
		for _, suffix := range "abc" {
			g.config.Replicas = append(g.config.Replicas, fmt.Appendf(nil, "%d%c", n, suffix))
		}
		g.servers[n] = rpc.NewServer(rpc.ServerOptions{Find: func(name string) (rpc.Target, error) {
			switch {
			case n == 2:
				return &fakeMGS{target{disk: newDisk()}, "theirs"}, nil
			case n == 3:
				return nil, status.Refused
			case n != g.leader.Load():
				return nil, &rpc.NotLeader{Replicas: []string{"0a", "1a", "4a"}}
			case name == "MGS":
				return &fakeMGS{target{disk: newDisk()}, "ours"}, nil
			}
			return tg, nil
		}})
		l, err := g.Listen(fmt.Sprint(n))
		if err != nil {
			t.Fatal(err)
		}
		served.Go(func() { g.servers[n].Serve(l) })
		t.Cleanup(func() { g.servers[n].Close(context.Background()) })
	}
	return g
}

func TestImportFollowsTheLeader(t *testing.T) {
	for name, tc := range map[string]struct {
		silent          bool
		election, limit time.Duration // on the fake clock
	}{
		"hand-over":   {false, 200 * time.Millisecond, 400 * time.Millisecond},
		"crash":       {false, 1500 * time.Millisecond, 2500 * time.Millisecond},
		"silence":     {true, 5 * time.Second, 8 * time.Second},
		"no majority": {false, time.Minute, 62 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newFakeGroup(t)
				i := (&cluster{t: t, transport: g, addr: "0a"}).connect(nil)
				i.SetReplicas(&g.config)
				if err := i.Do(t.Context(), &rpc.Request{Op: wire.OpGetattr}); err != nil { // raises the adaptive timeout
					t.Fatal(err)
				}
				start := time.Now()
				if g.hosts[0].deaf.Store(tc.silent); !tc.silent {
					g.servers[0].Close(t.Context())
				}
				time.AfterFunc(tc.election, func() { g.leader.Store(4) })
				err := echo(t.Context(), i, "x")
				if d := time.Since(start); err != nil || d < tc.election || d > tc.limit || g.connects.Load() != 2 {
					t.Errorf("%v after %v and %d connects to the target", err, d, g.connects.Load())
				}
			})
		})
	}
}

func TestFollowerNamesTheOtherReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := (&cluster{t: t, transport: newFakeGroup(t), addr: "4b"}).connect(nil)
		if err := echo(t.Context(), i, "x"); err != nil {
			t.Error(err)
		}
	})
}
