//go:build !race

package mdt

import (
	"testing"
	"time"

	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// TestReadsDoNotAllocate: a worker in steady state (LU-11164).
func TestReadsDoNotAllocate(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	f := cl.must(fid.Root, "f", reg|0o644)
	d := newDirect(c, cl)
	caller := who{uid: 1000, gid: 1000, groups: []uint32{1, 2, 3}}.pb()
	for op, m := range map[wire.Op]rpc.Message{
		wire.OpLookup:    &wirepb.LookupRequest{Caller: caller, ParentSeq: uint64(fid.Root.Seq), ParentOid: 1, Name: []byte("f")},
		wire.OpGetattr:   &wirepb.GetattrRequest{Caller: caller, Seq: uint64(f.Seq), Oid: f.OID},
		wire.OpGetxattr:  &wirepb.XattrRequest{Caller: caller, Seq: uint64(f.Seq), Oid: f.OID, Name: []byte("security.capability")},
		wire.OpListxattr: &wirepb.XattrRequest{Caller: caller, Seq: uint64(f.Seq), Oid: f.OID},
	} {
		_ = d.do(op, m)
		if n := testing.AllocsPerRun(200, func() { _ = d.do(op, m) }); n != 0 {
			t.Errorf("%v: %v allocations", op, n)
		}
	}
	wish := &wirepb.LockWant{Mode: uint32(ldlm.PR), TryBits: uint32(allBits)}
	for op, m := range map[wire.Op]rpc.Message{
		wire.OpLookup:    &wirepb.LookupRequest{Caller: caller, ParentSeq: uint64(fid.Root.Seq), ParentOid: 1, Name: []byte("f"), Want: wish},
		wire.OpGetattr:   &wirepb.GetattrRequest{Caller: caller, Seq: uint64(f.Seq), Oid: f.OID, Want: wish},
		wire.OpListxattr: &wirepb.XattrRequest{Caller: caller, Seq: uint64(f.Seq), Oid: f.OID, Want: wish},
	} {
		cancel := &wirepb.CancelRequest{Locks: make([]uint64, 1)}
		do := func() {
			_ = d.do(op, m)
			var g *wirepb.LockGrant
			switch r := d.call.Reply.(type) {
			case *wirepb.EntryReply:
				g = r.Locks[0]
			case *wirepb.XattrReply:
				g = r.Locks[0]
			}
			cancel.Locks[0] = g.Lock
			_ = d.do(wire.OpCancel, cancel)
		}
		for range sentMax + 10 {
			do()
		}
		if n := testing.AllocsPerRun(200, do); n != 0 {
			t.Errorf("%v with a lock, and its cancel: %v allocations", op, n)
		}
	}
	if n := c.h.ldlm.Namespace().LockCount(); n != 0 {
		t.Errorf("%d locks are left", n)
	}
	absent := &wirepb.LookupRequest{Caller: caller, ParentSeq: uint64(fid.Root.Seq), ParentOid: 1, Name: []byte("absent")}
	if n := testing.AllocsPerRun(200, func() { _ = d.do(wire.OpLookup, absent) }); n != 0 {
		t.Errorf("lookup of an absent name: %v allocations", n)
	}
}

// TestChangelogDoesNotAllocate: what a record adds to an operation, with somebody who follows the changes and with nobody.
func TestChangelogDoesNotAllocate(t *testing.T) {
	c := newCluster(t, seldom)
	cl := c.client()
	f := cl.must(fid.Root, "f", reg|0o644)
	d := newDirect(c, cl)
	_ = d.do(wire.OpGetattr, &wirepb.GetattrRequest{Seq: uint64(f.Seq), Oid: f.OID})
	o, name := requestOf(d.e), []byte("name")
	for _, followed := range []bool{false, true} {
		if followed {
			c.follow("", changelog.All)
		}
		n := testing.AllocsPerRun(200, func() {
			d.e.Reset()
			o.op.Begin()
			o.op.Txn.LogName(changelog.Create, &o.child, record.Link{Dir: fid.Root, Name: name})
			o.op.Txn.Log(changelog.Setattr, f)
			if o.op.Txn.Tx.Empty() == followed {
				t.Error("the transaction is empty, or not")
			}
		})
		if n != 0 {
			t.Errorf("followed %v: %v allocations", followed, n)
		}
	}
}

// TestSharingDoesNotAllocate: what commit on share adds to an operation whose dependencies are on disk, or its client's own.
func TestSharingDoesNotAllocate(t *testing.T) {
	c := newCluster(t, seldom)
	cl := c.client()
	p := cl.must(fid.Root, "p", dir|0o755)
	d := newDirect(c, cl)
	_ = d.do(wire.OpGetattr, &wirepb.GetattrRequest{Seq: uint64(p.Seq), Oid: p.OID})
	o, s := requestOf(d.e), mdd.Slot{Cookie: record.NameHash(7).Cookie(0)}
	last := c.kv.Last()
	removed := &mdd.Txn{Removed: []mdd.EntryID{{Dir: p, Cookie: s.Cookie}}}
	c.h.ops.Sharing.NotePublished(removed, record.Stamp{Transno: last, Client: o.op.By.Client})
	n := testing.AllocsPerRun(200, func() {
		o.op.Deps.Reset()
		o.op.Deps.Add(record.Stamp{Transno: last, Client: o.op.By.Client})
		o.op.Deps.Add(record.Stamp{Transno: c.kv.Committed(), Client: o.op.By.Client + 1})
		o.op.Deps.Absent(p, &s)
		if err := o.op.Deps.Agree(o.ctx()); err != nil {
			t.Error(err)
		}
		c.h.ops.Sharing.NotePublished(removed, record.Stamp{Transno: last, Client: o.op.By.Client})
	})
	if n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// TestDataHardlyAllocates: a request with the bytes of 48 files allocates nothing but what the store needs to keep them.
func TestDataHardlyAllocates(t *testing.T) {
	// The count includes the commits. If a timer began them, their number would depend on how long the requests take.
	c := newCluster(t, onBoltCommitting(t, time.Hour))
	cl := c.client()
	m, d := batchOf(cl, 48), newDirect(c, cl)
	n := testing.AllocsPerRun(100, func() {
		if err := d.do(wire.OpReportSizes, m); err != nil {
			t.Error(err)
		}
	})
	if n > 24 {
		t.Errorf("%v allocations for 48 files", n)
	}
}
