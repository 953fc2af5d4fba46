package mdt

import (
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
)

func TestClosesInCancel(t *testing.T) {
	for name, x := range map[string]struct {
		flags            uint32
		foreign          bool
		handles, orphans int64
	}{
		"a reader's handle is closed":    {},
		"a writer's stays":               {flags: posix.ORdwr, handles: 1},
		"another client's stays":         {foreign: true, handles: 1},
		"an orphan's is left to a close": {handles: 1, orphans: 1},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			cl := c.client()
			f := cl.must(fid.Root, "f", reg|0o644)
			handle := got(cl.open(root, f, x.flags))(t).Handle
			var stillOpen []uint64
			if x.orphans > 0 {
				got(cl.unlink(root, fid.Root, "f", false))(t)
				stillOpen = []uint64{handle}
			}
			sender := cl
			if x.foreign {
				sender = c.client()
			}
			q := &wirepb.CancelRequest{Closes: []*wirepb.CachedOpen{{Seq: uint64(f.Seq), Oid: f.OID, Handle: handle}}}
			for range 2 { // A CANCEL may be sent again.
				var reply wirepb.CancelReply
				if err := sender.do(wire.OpCancel, q, &reply); err != nil || !slices.Equal(reply.StillOpen, stillOpen) {
					t.Errorf("still open: %v, want %v: %v", reply.StillOpen, stillOpen, err)
				}
				c.wantHandles(x.handles, x.orphans)
			}
		})
	}
}
