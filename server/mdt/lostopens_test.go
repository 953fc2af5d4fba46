package mdt

import (
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
)

// loseReplyOfTmpfile commits a create with O_TMPFILE, and restarts the MDT. The client hands no open back.
func loseReplyOfTmpfile(c *cluster, cl *client) (f fid.FID, resend func()) {
	t := cl.t
	reply := got(cl.make(root, fid.Root, "", reg|0o600, withOpen(posix.ORdwr), func(m *wirepb.CreateRequest) { m.Tmpfile = true }))(t)
	wantKind(t, "sync", cl.do(wire.OpSync, &wirepb.SyncRequest{All: true}, nil), status.OK)
	lost := cl.keeps.log[len(cl.keeps.log)-1]
	c.restart(true)
	got(cl.keeps.recover())(t)
	return fidOf(reply.Attr), func() {
		var m wirepb.CreateRequest
		wantKind(t, "request", m.UnmarshalVT(lost.Request), status.OK)
		result := <-cl.keeps.p.Send(wire.Header{Op: wire.OpCreate, XID: wire.XID(lost.Xid), Slot: lost.Slot, Flags: wire.FlagResent}, &m)
		wantKind(t, "resent", result.Err, status.OK)
	}
}

func TestTmpfileOutlivesTheLossOfItsReply(t *testing.T) {
	c := newCluster(t, windowed)
	cl := c.keeper()
	f, resend := loseReplyOfTmpfile(c, cl)
	resend()
	wantKind(t, "removal while open", c.h.removeUnclaimed(), status.OK)
	wantKind(t, "link", errorOf(cl.link(root, f, fid.Root, "named")), status.OK)
}

func TestTmpfileThatNobodyClaimsIsRemoved(t *testing.T) {
	c := newCluster(t, windowed)
	cl := c.keeper()
	f, _ := loseReplyOfTmpfile(c, cl)
	wantKind(t, "removal", c.h.removeUnclaimed(), status.OK)
	wantKind(t, "getattr", errorOf(cl.getattr(f)), status.Stale)
	if n := c.h.ns.Orphans.Load(); n != 0 {
		t.Errorf("%d orphans are counted", n)
	}
}
