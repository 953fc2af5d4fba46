package lockcache_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// TestBlockingBatchNamesUnknownLocks: the locks behind an unknown one are still given back.
func TestBlockingBatchNamesUnknownLocks(t *testing.T) {
	f, res := newFixture(t, nil), inode(1)
	g := f.acquire(read(res, ldlm.Lookup))
	f.Unpin(g.Handle)
	ast := func(own ldlm.Handle, lock uint64) *wirepb.BlockingAST {
		return &wirepb.BlockingAST{Own: uint64(own), Lock: lock, ResSeq: res.Seq, ResOid: res.OID, ResType: uint32(res.Type),
			Cancel: uint32(ldlm.Lookup), ByMode: uint32(ldlm.EX), ByBits: uint32(ldlm.Lookup)}
	}
	c, err := f.call(wire.OpBlockingBatch, &wirepb.BlockingBatch{Asts: []*wirepb.BlockingAST{ast(0, 0x999), ast(g.Handle, 0x101)}})
	if err != nil {
		t.Fatal(err)
	}
	if unknown := c.Reply.(*wirepb.BlockingBatchReply).Unknown; !slices.Equal(unknown, []uint64{0x999}) {
		t.Errorf("unknown locks: %x", unknown)
	}
	f.imp.await(t, "cancel [101]", 1)
}

// closingOwner has a cached open under the bit PERM.
type closingOwner struct {
	*owner
	stillOpen atomic.Uint64
}

const cachedHandle = 77

func (o *closingOwner) Revoke(_ context.Context, r *lockcache.Revocation) {
	if r.Bits&ldlm.Perm != 0 {
		r.Close = cachedHandle
	}
}

func (o *closingOwner) StillOpen(_ ldlm.ResID, handle uint64) { o.stillOpen.Store(handle) }

// TestConvertAndCloseInCancel: both travel in one request. If the target refuses them, the whole lock goes back and the owner has to close.
func TestConvertAndCloseInCancel(t *testing.T) {
	o := &closingOwner{owner: newOwner()}
	f := newFixture(t, func(opts *lockcache.Options) { opts.Owner = o })
	f.Connected(&wirepb.ConnectReply{Features: uint64(wire.FeatureSharing)})
	f.imp.on(wire.OpCancel, func(r *rpc.Request) error {
		q, reply := r.Body.(*wirepb.CancelRequest), r.Reply.(*wirepb.CancelReply)
		if len(q.Converts) == 1 && q.Converts[0].Bits == uint32(ldlm.Lookup) && len(q.Closes) == 1 {
			reply.KeptBits, reply.StillOpen = []uint32{0}, []uint64{q.Closes[0].Handle}
		}
		return nil
	})
	g := f.acquire(read(inode(1), ldlm.Lookup|ldlm.Perm))
	f.Unpin(g.Handle)
	if err := f.blocking(g.Handle, 0x101, inode(1), ldlm.Perm); err != nil {
		t.Fatal(err)
	}
	f.imp.await(t, "cancel [101]", 1)
	if handle := o.stillOpen.Load(); handle != cachedHandle {
		t.Errorf("the owner has to close handle %d, want %d", handle, cachedHandle)
	}
}
