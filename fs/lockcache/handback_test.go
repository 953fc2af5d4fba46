package lockcache_test

import (
	"errors"
	"slices"
	"strconv"
	"testing"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// newKeeping is a fixture whose locks outlive a restart.
func newKeeping(t *testing.T) *fixture {
	f := newFixture(t, func(o *lockcache.Options) { o.Replay = true })
	f.Connected(&wirepb.ConnectReply{Generation: 1, Instance: 1})
	return f
}

// restart lets the target be started again, and returns what is to be handed back.
func (f *fixture) restart() []ldlm.LockInfo {
	f.Connected(&wirepb.ConnectReply{Generation: 1, Instance: 2, Recovered: true, Recovering: true})
	return f.Held(nil)
}

// The cancel names the lock as the former start did. A blocking AST that crosses it is answered well, so the target would wait, and evict.
func TestLockThatGoesBackWhileItIsHandedBack(t *testing.T) {
	for name, answered := range map[string]bool{"its cancel waits": false, "its cancel is answered": true} {
		t.Run(name, func(t *testing.T) {
			f := newKeeping(t)
			g := f.acquire(read(inode(5), ldlm.Update))
			if err := f.blocking(g.Handle, 0x101, inode(5), 0); err != nil {
				t.Fatal(err)
			}
			if held := f.restart(); len(held) != 1 {
				t.Fatalf("held %+v", held)
			}
			flows := make(chan struct{})
			defer close(flows)
			if !answered {
				f.imp.on(wire.OpCancel, func(*rpc.Request) error { <-flows; return nil })
			}
			f.Unpin(g.Handle)
			f.imp.await(t, "cancel [101]", 1)
			if answered {
				if _, err := f.Clear(f.ctx); err != nil {
					t.Fatal(err)
				}
			}
			f.Restored(g.Handle, 0x900, nil)
			f.imp.await(t, "cancel [900]", 1)
		})
	}
}

// Bytes may lie under the locks of an early cancel until the Revoke of each is over, which may take a restart.
func TestEarlyCancelsThatOutliveARestart(t *testing.T) {
	f := newKeeping(t)
	f.Unpin(f.acquire(read(inode(5), ldlm.Update)).Handle)
	f.Unpin(f.acquire(read(inode(5), ldlm.Lookup)).Handle)
	f.owner.hold = make(chan struct{})
	var e lockcache.Early
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.Early(f.ctx, &e, &ldlm.Early{Res: inode(5), Mode: ldlm.EX, Bits: ldlm.Update | ldlm.Lookup})
	}()
	<-f.owner.seen
	for _, l := range f.restart() {
		f.Restored(l.Handle, l.Remote+0x800, nil)
	}
	close(f.owner.hold)
	<-done
	if slices.Sort(e.Handles); !slices.Equal(e.Handles, []uint64{0x901, 0x902}) {
		t.Errorf("the request cancels %x", e.Handles)
	}
	f.EarlyDone(&e, nil)
}

func TestLockThatIsHandedBackIsProlongedByItsNewHandle(t *testing.T) {
	timed(t, func(o *lockcache.Options) { o.Replay = true }, func(f *fixture) {
		f.Connected(&wirepb.ConnectReply{Generation: 1, Instance: 1})
		g := f.acquire(read(inode(5), ldlm.Update))
		before := f.blocking(g.Handle, 0x101, inode(5), 0)
		flows := make(chan struct{})
		f.imp.on(wire.OpProlong, func(r *rpc.Request) error {
			<-flows
			r.Reply.(*wirepb.ProlongReply).Unknown = []uint64{0x101}
			return nil
		})
		f.imp.await(f.T, "prolong [101]", 1)
		f.restart()
		f.Restored(g.Handle, 0x900, nil)
		if err := errors.Join(before, f.blocking(g.Handle, 0x900, inode(5), 0)); err != nil {
			f.Error(err)
		}
		close(flows)
		f.imp.await(f.T, "prolong [900]", 1)
	})
}

// BadHandle would let the target take away a lock that this client is about to enter as valid.
func TestBlockingASTBeforeTheAnswerToAHandBack(t *testing.T) {
	f := newKeeping(t)
	g := f.acquire(read(inode(5), ldlm.Update))
	f.restart()
	f.imp.on(wire.OpEnqueue, func(r *rpc.Request) error {
		if err := f.blocking(g.Handle, 0x900, inode(5), 0); err != nil {
			t.Errorf("the AST is answered with: %v", err)
		}
		r.Reply.(*wirepb.EnqueueReply).Lock = 0x900
		return nil
	})
	if err := f.HandBack(f.ctx, f.imp); err != nil {
		t.Fatal(err)
	}
	f.Unpin(g.Handle)
	f.imp.await(t, "cancel [900]", 1)
}

// The dashboard, lctl health and doctor warn of an eviction whenever the counter grows.
func TestRestartIsNotCountedAsEviction(t *testing.T) {
	reg := stats.NewRegistry()
	f := newFixture(t, func(o *lockcache.Options) { o.Stats = reg })
	for _, step := range []struct {
		name            string
		reply           *wirepb.ConnectReply
		lost, evictions int
	}{
		{"first connect", &wirepb.ConnectReply{Generation: 1, Instance: 1}, 0, 0},
		{"restart", &wirepb.ConnectReply{Generation: 1, Instance: 2, Recovered: true, Recovering: true}, 1, 0},
		{"eviction", &wirepb.ConnectReply{Generation: 2, Instance: 2}, 2, 1},
		{"eviction across a restart", &wirepb.ConnectReply{Generation: 3, Instance: 3}, 3, 2},
	} {
		f.Connected(step.reply)
		evictions := ""
		_ = reg.Walk("ldlm.namespaces.*.evictions", func(e stats.Entry) error {
			evictions = e.Text()
			return nil
		})
		if _, lost, _ := f.owner.count(); lost != step.lost || evictions != strconv.Itoa(step.evictions) {
			t.Errorf("%s: locks were lost %d times, in %q evictions; want %d and %d", step.name, lost, evictions, step.lost, step.evictions)
		}
	}
}
