package target_test

import (
	"encoding/binary"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store/memdev"
)

// greet connects the client of a fixed uuid, without a connection.
func (f *fixture) greet() *wirepb.ConnectReply {
	f.t.Helper()
	_, r, err := f.target.Connect(f.t.Context(), nil, &wirepb.ConnectRequest{Uuid: make([]byte, 16), Kind: rpc.KindClient})
	if err != nil {
		f.t.Fatal(err)
	}
	return r
}

// successor is a target whose one client has not noticed the restart.
func successor(t *testing.T, o target.Options) *fixture {
	o.Successor, o.LockTimeout = true, func() time.Duration { return 20 * time.Second }
	f := newFixture(t, o)
	f.greet()
	f.crash()
	return f
}

func (f *fixture) evictAll() {
	for _, x := range f.target.Exports() {
		f.target.Evict(x, "test")
	}
}

func TestSuccessorWaitsOutTheLease(t *testing.T) {
	for _, c := range []struct {
		name   string
		window time.Duration
		act    func(*fixture)
	}{
		{"abort_recovery", time.Hour, func(f *fixture) { f.target.AbortRecovery() }},
		{"a short window", time.Second, func(*fixture) {}},
		{"evict_client", time.Hour, (*fixture).evictAll},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := successor(t, target.Options{ReplayWindow: c.window})
				c.act(f)
				time.Sleep(9900 * time.Millisecond)
				if f.target.Count() != 1 || !f.target.Recovering() {
					t.Fatal("the client was given up within its lease")
				}
				time.Sleep(200 * time.Millisecond)
				if f.target.Count() != 0 || f.target.Recovering() {
					t.Fatal("the client is waited for after its lease")
				}
			})
		})
	}
}

func TestDeferredEvictionHappensAtReconnect(t *testing.T) {
	f := successor(t, target.Options{ReplayWindow: time.Hour})
	f.evictAll()
	if f.greet().Recovered {
		t.Fatal("an evicted client has got its export back")
	}
}

func TestStoppingTargetLeavesTheWindowOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Bool
		f := successor(t, target.Options{ReplayWindow: time.Second, EndReplay: func() error { ended.Store(true); return nil }})
		ended.Store(false)
		f.target.Stop()
		time.Sleep(time.Minute)
		if ended.Load() {
			t.Fatal("the window has ended without a client that was not evicted")
		}
	})
}

func TestUncommittedEvictionFreesNoLocks(t *testing.T) {
	f := newFixture(t, target.Options{})
	var deposed atomic.Bool
	f.onSync = func(memdev.Sync) error {
		if deposed.Load() {
			return errors.New("no majority")
		}
		return nil
	}
	f.crash()
	f.greet()
	deposed.Store(true)
	f.evictAll()
	if f.handler.gone.Load() != 0 {
		t.Fatal("the handler has freed what the next start leaves to the client")
	}
}

func TestInstanceIsNotRepeatedByAnEarlierClock(t *testing.T) {
	f := newFixture(t, target.Options{ReplayWindow: time.Hour})
	tx := f.device.Begin(env.New())
	tx.Put(0, []byte{0}, binary.BigEndian.AppendUint64(nil, uint64(time.Now().Add(time.Hour).UnixNano())))
	if _, err := f.device.Publish(tx); err != nil {
		t.Fatal(err)
	}
	f.greet()
	f.crash()
	first := f.greet().Instance
	f.crash()
	if f.greet().Instance == first {
		t.Fatal("a client was told the same instance by two starts")
	}
}

func TestExportOfAReplicaByPipeAndByTLS(t *testing.T) {
	pipe, plain := rpc.Identity{Proof: rpc.InProcess}, rpc.Identity{}
	home := rpc.Identity{Proof: rpc.Certified, Node: "mds2", ID: auth.HomeID, Roles: rpc.RoleAny}
	other := rpc.Identity{Proof: rpc.Certified, Node: "n", ID: 7, Roles: rpc.RoleAny}
	for _, c := range []struct {
		name          string
		before, after rpc.Identity
		same          bool
	}{
		{"pipe, then home", pipe, home, true}, {"home, then pipe", home, pipe, true}, {"pipe, then another node", pipe, other, false},
		{"home, then no certificate", home, plain, false}, {"another node, then home", other, home, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t, target.Options{Guard: nodemap.NewGuard()})
			o := rpc.ImportOptions{UUID: [16]byte{1}, Bulk: true}
			f.peer.Store(&c.before)
			i := f.dial(o)
			if err := i.Connect(t.Context()); err != nil {
				t.Fatal(err)
			}
			was := f.target.Exports()[0].Member()
			f.device.Crash()
			f.close(i)
			f.crash()
			f.peer.Store(&c.after)
			err := f.dial(o).Connect(t.Context())
			if !c.same {
				if !errors.Is(err, status.Refused) {
					t.Fatalf("got %v, want a refusal", err)
				}
				return
			}
			x := f.target.Exports()[0]
			if m := x.Member(); err != nil || !x.Restored || m.Holder != was.Holder || m.Policy() != was.Policy() || m.Certified() != was.Certified() {
				t.Fatalf("%v; restored %t; was %+v, is %+v", err, x.Restored, was, m)
			}
		})
	}
}
