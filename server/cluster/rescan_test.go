package cluster_test

import (
	"errors"
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
)

// TestRescanKeepsWhatWasTold: a block that the host takes for itself after the commit does not change an object's blocks at the next crash,
// for nobody would tell the MDT. What a lost client has changed does.
func TestRescanKeepsWhatWasTold(t *testing.T) {
	const page, told = 4096, 16
	for _, c := range []struct {
		name   string
		change func(store.Object) error
		want   uint64
	}{
		{"a table of extents", func(h store.Object) error { return h.Fallocate(store.FallocKeepSize, 1<<30, page) }, told},
		{"a hole is filled", func(h store.Object) error { return h.WriteAt([]byte{1}, page) }, told + 8},
		{"a hole is allocated", func(h store.Object) error { return h.Fallocate(0, page, 2*page) }, told + 16},
		{"a hole is punched", func(h store.Object) error { return h.Fallocate(store.FallocKeepSize|store.FallocPunchHole, 0, page) }, told - 8},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newPower(t, 1, ost.Options{})
			writer := lockedClient(t, p.pipe, powered, 1, 1, osc.Options{})
			f := writer.openOn(t, 1, 1)
			write(t, f, []byte{1}, 0, false)
			write(t, f, []byte{1}, 10*page, false)
			if err := f.Sync(bg); err != nil || f.Usage().Blocks != told {
				t.Fatalf("%d blocks: %v", f.Usage().Blocks, err)
			}
			h, err := p.devices[0].Objects().Open(fid.ObjectID{ID: 1})
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(writer.set.SyncAll(bg), c.change(h), h.Sync(), h.Close()); err != nil {
				t.Fatal(err)
			}
			p.cut()
			p.on()
			got, err := lockedClient(t, p.pipe, powered, 1, 2, osc.Options{}).openOn(t, 1, 1).Glimpse(bg)
			if err != nil || got.Blocks != c.want {
				t.Errorf("%d blocks, want %d: %v", got.Blocks, c.want, err)
			}
		})
	}
}
