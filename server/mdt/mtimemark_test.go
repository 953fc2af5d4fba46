package mdt

import (
	"fmt"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

func TestMtimeMarkWaitsForTheFormat(t *testing.T) {
	for format, wantStored := range map[uint64]bool{record.MtimeMarkFormat - 1: false, record.MtimeMarkFormat: true} {
		t.Run(fmt.Sprint(format), func(t *testing.T) {
			c := newCluster(t, func(c *cluster) { c.format = func() uint64 { return format } })
			cl := c.keeper()
			f := cl.must(fid.Root, "f", reg|0o644)
			got(cl.open(root, f, posix.OWronly))(t)
			before := got(cl.getattr(f))(t).Attr
			want := before.CtimeSec*1e9 + int64(before.CtimeNsec)
			for _, mode := range []uint32{0o600, 0o640} {
				got(cl.setattr(root, f, attr.ValidMode, &wirepb.Attr{Mode: mode}, 0))(t)
				if asOf := got(cl.getattr(f))(t).Attr.MtimeAsOfNs; asOf != want {
					t.Errorf("after chmod %o the mtime is as of %d, want %d", mode, asOf, want)
				}
			}
			var n record.Inode
			succeeds(t, c.h.ns.NewTxn().Get(f, &n))
			if _, stored := n.MtimeMark(); stored != wantStored {
				t.Errorf("the record has a mark: %t, want %t", stored, wantStored)
			}
		})
	}
}
