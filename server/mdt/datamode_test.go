package mdt

import (
	"testing"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
)

// TestDataLockMode follows a writer's DOM lock through closes and opens. The lock is a read lock if another client gets one with its open.
func TestDataLockMode(t *testing.T) {
	c := newCluster(t)
	dataOnly := func(h *holder) { h.bits = 0 }
	writer, reader := c.holding(dataOnly), c.holding(dataOnly)
	f := writer.closedSmall("f", 3)
	first, _ := writer.openData(root, f, posix.ORdwr, 0)
	lock := first.Locks[0].Lock
	reopen := func(when string, upgraded bool) *wirepb.EntryReply {
		t.Helper()
		r := &wirepb.EntryReply{}
		err := writer.do(wire.OpOpen, &wirepb.OpenRequest{Caller: root.pb(), Seq: uint64(f.Seq), Oid: f.OID, Flags: posix.ORdwr, Upgrade: lock}, r)
		if err != nil || r.Upgraded != upgraded {
			t.Fatalf("%s: upgraded %v: %v", when, r.Upgraded, err)
		}
		return r
	}
	downgrade := func(open *wirepb.EntryReply) {
		t.Helper()
		r := lastOf(f, open.Handle)
		r.SetattrGen, r.Downgrade = open.Attr.SetattrGen, lock
		got(writer.bring(r))(t)
	}
	wantShared := func(when string, want bool) {
		t.Helper()
		if r, _ := reader.openData(root, f, posix.ORdonly, 0); (len(r.Locks) > 0) != want {
			t.Fatalf("%s: a reader got %d locks", when, len(r.Locks))
		}
	}
	second := reopen("before the report of the first close", true)
	downgrade(first)
	wantShared("after a downgrade that an open has overtaken", false)
	downgrade(second)
	third := reopen("alone", true)
	wantShared("after an upgrade", false)
	downgrade(third)
	wantShared("after the last close", true)
	reopen("beside a reader", false)
}
