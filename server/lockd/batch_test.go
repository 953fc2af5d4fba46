package lockd_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/lockd"
)

// backlogLocks is how many locks a backlog has.
const backlogLocks = 10

// backlog is a client all of whose locks are recalled while it has yet to answer the first blocking AST. It gives none back.
type backlog struct {
	*client
	locks []uint64 // the server's handles, by inode
	told  sync.Map // the handles in the calls that it has answered
}

// newBacklog returns when the client has been told of all its locks. onBatch fills in a reply, or returns false if that is lost.
func newBacklog(t *testing.T, batching bool, onBatch func(*backlog, *wirepb.BlockingBatchReply) bool) *backlog {
	c := newCluster(t, lockd.Options{MaxParallelAST: 1, ReconnectGrace: time.Hour})
	b := &backlog{client: &client{t: t, c: c, name: "holder", net: &network{Transport: c.pipe}, closed: make(chan struct{}),
		held: map[ldlm.Handle]ldlm.Answer{}, asts: map[wire.Op]int{}}}
	queued := make(chan struct{})
	b.onBlocking = func(wire.AST, ldlm.Recall) error { <-queued; return nil }
	callback := func(e *env.Env, call *rpc.Call) error {
		_ = b.callback(e, call) // It counts the call.
		if call.Header.Op == wire.OpBlockingAST {
			var m wirepb.BlockingAST
			err := call.Decode(&m)
			b.told.Store(m.Lock, true)
			return err
		}
		m, reply := &wirepb.BlockingBatch{}, &wirepb.BlockingBatchReply{}
		err := call.Decode(m)
		if call.Reply = reply; onBatch == nil || onBatch(b, reply) {
			for _, ast := range m.Asts {
				b.told.Store(ast.Lock, true)
			}
		}
		return err
	}
	var err error
	b.imp, err = rpc.NewImport(rpc.ImportOptions{Transport: b.net, Addresses: []string{"pipe:t"}, Target: targetName, UUID: [16]byte{1},
		Peer: b.name, Kind: rpc.KindClient, Callback: callback})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, stop := context.WithTimeout(context.Background(), time.Second)
		defer stop()
		b.close(ctx)
	})
	if err := b.imp.Connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	if batching {
		c.sessionsOf(b.name)[0].lock.SetBatching(true)
	}
	for i := range uint32(backlogLocks) {
		b.locks = append(b.locks, b.readLock(i+1, ldlm.Lookup))
	}
	for i := range uint32(backlogLocks) {
		c.locks.Recall(env.New(), &lockd.LocalLock{Res: inode(i + 1), Mode: ldlm.EX, Bits: ldlm.Lookup})
		until(t, "the first AST", func() bool { return b.count(wire.OpBlockingAST) > 0 })
	}
	close(queued)
	for _, lock := range b.locks {
		until(t, "an AST for each lock", func() bool { _, ok := b.told.Load(lock); return ok })
	}
	return b
}

// readLock takes bits of an inode, and returns the server's handle.
func (k *client) readLock(n uint32, b ldlm.Bits) uint64 {
	k.t.Helper()
	_, a, err := k.lock(bits(n, ldlm.PR, b))
	if err != nil {
		k.t.Fatal(err)
	}
	return uint64(a.Remote)
}

func TestBlockingBatchNeedsTheFeature(t *testing.T) {
	for name, x := range map[string]struct {
		batching         bool
		singles, batches int
	}{"with it": {true, 1, 1}, "without it": {false, backlogLocks, 0}} {
		t.Run(name, func(t *testing.T) {
			b := newBacklog(t, x.batching, nil)
			if singles, batches := b.count(wire.OpBlockingAST), b.count(wire.OpBlockingBatch); singles != x.singles || batches != x.batches {
				t.Errorf("%d single ASTs and %d batches, want %d and %d", singles, batches, x.singles, x.batches)
			}
		})
	}
}

func TestBlockingBatchDropsUnknownLocks(t *testing.T) {
	b := newBacklog(t, true, func(b *backlog, r *wirepb.BlockingBatchReply) bool {
		r.Unknown = []uint64{b.locks[1], b.locks[backlogLocks-1]}
		return true
	})
	for i := backlogLocks - 1; i >= 0; i-- {
		until(t, "the end of the unknown locks alone", func() bool {
			r, _ := b.c.locks.Namespace().Resource(0, inode(uint32(i+1)))
			return (len(r.Holders) == 0) == (i == 1 || i == backlogLocks-1)
		})
	}
}

func TestBlockingBatchIsSentAgainAfterALostConnection(t *testing.T) {
	var cut atomic.Bool
	b := newBacklog(t, true, func(b *backlog, _ *wirepb.BlockingBatchReply) bool {
		if cut.Swap(true) {
			return true
		}
		b.cut(false)
		return false
	})
	if why := b.c.wasEvicted(b.name); why != "" || !cut.Load() {
		t.Errorf("evicted: %q; the connection was cut: %v", why, cut.Load())
	}
}

// TestConvertsInCancel: each conversion has its own outcome, and one that is refused spoils nothing else.
func TestConvertsInCancel(t *testing.T) {
	c := newCluster(t, lockd.Options{})
	k, other := c.client("holder"), c.client("other")
	const both = ldlm.Lookup | ldlm.Update
	q := &wirepb.CancelRequest{Locks: []uint64{k.readLock(1, both)}, Converts: []*wirepb.ConvertRequest{
		{Lock: k.readLock(2, ldlm.Lookup), Bits: uint32(both)},
		{Lock: other.readLock(3, both), Bits: uint32(ldlm.Lookup)},
		{Lock: k.readLock(4, both), Bits: uint32(ldlm.Lookup)},
	}}
	for range 2 { // A CANCEL may be sent again.
		var reply wirepb.CancelReply
		if err := k.do(wire.OpCancel, q, &reply); err != nil || !slices.Equal(reply.KeptBits, []uint32{0, 0, uint32(ldlm.Lookup)}) {
			t.Fatalf("kept bits %v: %v", reply.KeptBits, err)
		}
	}
	for n, want := range map[uint32]ldlm.Bits{1: 0, 2: ldlm.Lookup, 3: both, 4: ldlm.Lookup} {
		var held ldlm.Bits
		if r, _ := c.locks.Namespace().Resource(0, inode(n)); len(r.Holders) > 0 {
			held = r.Holders[0].Desc.Bits
		}
		if held != want {
			t.Errorf("inode %d: %v is held, want %v", n, held, want)
		}
	}
}
