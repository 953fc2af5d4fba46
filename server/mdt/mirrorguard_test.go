package mdt

import (
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/nodemap"
)

// stopClockAfter advances the MDT's clock, and stops it there.
func (c *cluster) stopClockAfter(d time.Duration) {
	at := c.h.o.Clock().Add(d)
	clock := func() time.Time { return at }
	c.now.Store(&clock)
}

func TestEvictedOldClientStillHoldsItsFiles(t *testing.T) {
	for _, restart := range []bool{false, true} {
		c := newCluster(t)
		c.stopClockAfter(0)
		old := c.client(func(o *rpc.ImportOptions) { o.Features = wire.FeatureData })
		f, mirrored := old.must(fid.Root, "f", reg|0o644, withLayout(oneStripe()), withOpen(posix.OWronly)), c.client().laidOut("g", twoCopies())
		if restart {
			c.restart(false)
		}
		c.h.target.Evict(exportOf(c, old), "test")
		cl := c.client()
		wantKind(t, "extend", cl.setMirrors(f, 1, 2), status.Busy)
		wantKind(t, "move", errorOf(c.addCopy(f)), status.Busy)
		succeeds(t, cl.setMirrors(mirrored, 1, 2, 3))
		c.stopClockAfter(time.Minute)
		succeeds(t, cl.setMirrors(f, 1, 2))
	}
}

// withOSTsDown is a Pool that reaches no OST.
type withOSTsDown struct{ Pool }

func (withOSTsDown) Away(layout.OSTIndex) bool { return true }

func TestWhoMayFailACopy(t *testing.T) {
	c := newCluster(t, guarded)
	c.policy(nodemap.Policy{})
	cl, readOnly := c.client(), c.client(func(o *rpc.ImportOptions) { o.ReadOnly = true })
	reader, writer := c.certified(7).client(), c.certified(8).client()
	fails := func(by *client, f fid.FID) bool {
		t.Helper()
		succeeds(t, by.failCopy(f, c.copies(f)[0]))
		return c.copies(f)[0].State == layout.Failed
	}
	f, g := cl.must(fid.Root, "f", reg|0o666, withLayout(twoCopies())), cl.laidOut("g", twoCopies())
	if got(reader.open(root, f, posix.ORdonly))(t); fails(reader, f) || fails(readOnly, f) {
		t.Fatal("a reader has failed a copy whose OST is up")
	}
	succeeds(t, writer.closeFile(f, got(writer.open(root, f, posix.OWronly))(t).Handle, &wirepb.SizeReport{Done: true}))
	if !fails(writer, f) {
		t.Error("a writer that has closed the file cannot fail a copy")
	}
	moving := cl.laidOut("moving", oneStripe())
	syncing := got(c.addCopy(moving))(t)
	c.h.o.Objects = withOSTsDown{c.set}
	gen := c.file(moving).Layout.Gen
	if succeeds(t, reader.failCopy(moving, syncing)); !fails(reader, g) || c.file(moving).Layout.Gen != gen {
		t.Errorf("with the OSTs down: unsettled %+v, settled %+v", c.copies(g), c.copies(moving))
	}
}

func TestOnlyWritersCauseComparisons(t *testing.T) {
	c := newCluster(t)
	c.stopClockAfter(0)
	repairs := make(chan fid.FID, 3)
	c.h.Healing().SetHooks(HealHooks{Repair: func(f fid.FID) { repairs <- f }})
	writer, reader := c.client(), c.client()
	f := writer.must(fid.Root, "f", reg|0o644, withLayout(twoCopies()), withOpen(posix.OWronly))
	succeeds(t, reader.failCopy(f, layout.Copy{}), reader.failCopy(f, layout.Copy{}))
	c.stopClockAfter(time.Second)
	if succeeds(t, reader.failCopy(f, layout.Copy{})); c.file(f).Compare || len(repairs) != 2 {
		t.Errorf("a reader: %d repairs, comparison: %v", len(repairs), c.file(f).Compare)
	}
	if succeeds(t, writer.failCopy(f, layout.Copy{})); !c.file(f).Compare || c.file(f).Adopted {
		t.Errorf("a writer: %+v", c.file(f))
	}
	if c.restart(false); !c.file(f).Adopted {
		t.Error("not adopted after a restart")
	}
}

func TestAddedMirrorsNeedQuota(t *testing.T) {
	c, user := newCluster(t, withLimit(7, 15*mib)), who{uid: 7, gid: 7}
	cl := c.client()
	give := func(f fid.FID) fid.FID {
		got(cl.setattr(root, f, attr.ValidUID, &wirepb.Attr{Uid: 7}, 0))(t)
		return f
	}
	f := give(cl.laidOut("f", oneStripe()))
	written := report(10*mib, 1, 0, true)
	written.Blocks = 10 * mib / 512
	succeeds(t, cl.closeFile(f, got(cl.open(user, f, posix.OWronly))(t).Handle, written))
	set := func(ids ...uint16) error {
		return cl.mirror(user, f, wirepb.MirrorRequest_SET, withMirrors(oneStripe(), ids...), fid.FID{})
	}
	wantKind(t, "two more", set(1, 2, 3), status.Quota)
	succeeds(t, set(1, 2))
	small, into := give(cl.laidOut("small", withMirrors(onMDT(64<<10), 1, 2))), give(cl.laidOut("into", oneStripe()))
	succeeds(t, errorOf(cl.open(root, small, posix.OWronly)), errorOf(cl.bring(dataOf(small, bytesAt(0, 9000, 'x')))))
	c.setLimit(7, 4096)
	succeeds(t, cl.setMirrors(f, 1, 2, 3), set(1, 2))
	wantKind(t, "split", cl.mirror(user, small, wirepb.MirrorRequest_SPLIT, withMirrors(onMDT(64<<10), 2), into), status.Quota)
}

func TestAddedMirrorsKeepTheirQuota(t *testing.T) {
	c, user := newCluster(t, withLimit(7, 15*mib)), who{uid: 7, gid: 7}
	cl := c.client()
	for _, name := range []string{"a", "b", "c", "d"} {
		f := cl.laidOut(name, oneStripe())
		got(cl.setattr(root, f, attr.ValidUID, &wirepb.Attr{Uid: 7}, 0))(t)
		written := report(10*mib, 1, 0, true)
		written.Blocks = 10 * mib / 512
		succeeds(t, cl.closeFile(f, got(cl.open(user, f, posix.OWronly))(t).Handle, written))
	}
	set := func(name string, ids ...uint16) error {
		return cl.mirror(user, c.at(name), wirepb.MirrorRequest_SET, withMirrors(oneStripe(), ids...), fid.FID{})
	}
	succeeds(t, cl.setMirrors(c.at("a"), 1, 2)) // Root reserves nothing, so this is what a failover leaves.
	wantKind(t, "beside an inherited copy", set("b", 1, 2), status.Quota)
	succeeds(t, set("a", 1), set("b", 1, 2))
	wantKind(t, "beside a reserved copy", set("c", 1, 2), status.Quota)
	c.rm(cl, "b")
	succeeds(t, set("c", 1, 2))
	c.h.Healing().Copied(c.at("c"), 6*mib) // This quota master has no OST that would charge them.
	succeeds(t, set("d", 1, 2))
}
