package client

import (
	"context"
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
)

// A recall of deferred changes may reach a session that has no mount, and its lookup may fail.
func TestFollowNeedsNoKernel(t *testing.T) {
	imp, err := rpc.NewImport(rpc.ImportOptions{Transport: rpc.NewPipe(), Addresses: []string{"nobody"}, Target: "strake-MDT0000"})
	if err != nil {
		t.Fatal(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	locks := lockcache.New(lockcache.Options{Name: "test", Import: sizedTarget(0), Owner: &Owner{}, Seed: 1})
	defer locks.Close()
	m := mdc.New(mdc.Options{Import: imp, Locks: locks})
	c := New(Options{MDC: m, Locks: locks, Data: bareClient(m, locks).data})
	c.cancel()
	at := Entry{Parent: fid.Root, Name: "dir"}
	c.Follow(fid.FID{Seq: fid.SeqFirst, OID: 7}, at)
	c.retire.stop()
	if _, cached := c.CachedName(at.Parent, at.Name); cached {
		t.Error("a lookup that has failed is cached")
	}
	_ = c.Close(ended)
	_ = m.Close(ended)
	_ = imp.Close(ended)
}
