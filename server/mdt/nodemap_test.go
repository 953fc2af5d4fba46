package mdt

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/nodemap"
)

// warnings counts the lines of a log.
type warnings struct{ atomic.Int64 }

func (w *warnings) Write(b []byte) (int, error) { w.Add(1); return len(b), nil }

func (w *warnings) log() *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func guarded(c *cluster) {
	c.guard = nodemap.NewGuard()
	c.guard.SetKey(permit.Key{1})
}

// policy puts all nodes with a certificate under p.
func (c *cluster) policy(p nodemap.Policy) {
	next := *c.guard.Table()
	p.Name, p.Squash = nodemap.Default, next.Nodemaps[0].Squash
	next.Nodemaps = []nodemap.Nodemap{{Policy: p}}
	c.guard.SetTable(got(nodemap.Decode(next.Encode()))(c.t))
}

// certified makes who connects from now on the node of a number.
func (c *cluster) certified(id uint64) *cluster {
	c.peer.Store(&rpc.Identity{Proof: rpc.Certified, Node: "n", ID: id, Roles: rpc.RoleClient})
	return c
}

func errorOf[T any](_ T, err error) error { return err }

func TestForgedFIDs(t *testing.T) {
	var logged warnings
	c := newCluster(t, guarded, func(c *cluster) { c.log = logged.log() })
	admin := c.client()
	out := admin.must(rootFID, "a", dir|0o777)
	in := admin.must(out, "in", dir|0o777)
	secret, mine := admin.must(out, "secret", reg|0o666), admin.must(admin.must(in, "deep", dir|0o777), "mine", reg|0o666)
	got(admin.link(root, mine, out, "also"))(t)
	c.policy(nodemap.Policy{Admin: true, Trusted: true, Fileset: "/a/in"})
	cl := c.certified(1).client()

	seq, oid, me := uint64(secret.Seq), secret.OID, root.pb()
	byFID := &wirepb.GetattrRequest{Caller: me, Seq: seq, Oid: oid} // These requests begin alike.
	tries := map[string]error{
		"root": errorOf(cl.getattr(rootFID)), "lookup": errorOf(cl.lookup(root, out, "secret")), "create": errorOf(cl.make(root, out, "x", reg)),
		"link in": errorOf(cl.link(root, secret, in, "x")), "link out": errorOf(cl.link(root, mine, out, "x")),
		"unlink": errorOf(cl.unlink(root, out, "secret", false)), "readdir": errorOf(cl.list(out, 4096, true, nil)),
		"rename in": errorOf(cl.rename(root, out, "secret", in, "x", 0)), "rename out": errorOf(cl.rename(root, in, "deep", out, "x", 0)),
		"swap with": cl.do(wire.OpSwapLayouts, &wirepb.SwapLayoutsRequest{Caller: me, Seq: uint64(mine.Seq), Oid: mine.OID, OtherSeq: seq, OtherOid: oid}, nil),
		"sync":      cl.do(wire.OpSync, &wirepb.SyncRequest{Seq: seq, Oid: oid}, nil),
		"flock":     cl.do(wire.OpEnqueue, &wirepb.EnqueueRequest{Own: 1, ResSeq: seq, ResOid: ldlm.FlockRes(secret).OID, ResType: uint32(ldlm.TypeFlock)}, nil),
		"getlk":     cl.do(wire.OpFlock, &wirepb.FlockRequest{ResSeq: seq, ResOid: ldlm.FlockRes(secret).OID, Test: true}, nil),
	}
	for _, op := range []wire.Op{wire.OpGetattr, wire.OpOpen, wire.OpSetattr, wire.OpReadlink, wire.OpGetxattr, wire.OpSetxattr, wire.OpListxattr,
		wire.OpRemovexattr, wire.OpPath, wire.OpParents, wire.OpSetLayout, wire.OpLayoutIntent, wire.OpLayoutEdit, wire.OpSwapLayouts, wire.OpReadData} {
		tries[op.String()] = cl.do(op, byFID, nil)
	}
	for what, err := range tries {
		wantKind(t, what, err, status.Stale)
	}
	if n := c.h.guarding.fids.Load(); n != int64(len(tries)) || logged.Load() != 1 {
		t.Errorf("%d tries: %d counted, %d logged", len(tries), n, logged.Load())
	}
	got(cl.bring(&wirepb.SizeReport{Seq: seq, Oid: oid, Valid: uint32(attr.ValidMtime | attr.ValidSize), MtimeSec: 1 << 40, Size: 9}))(t)
	if a := got(admin.getattr(secret))(t).Attr; a.MtimeSec == 1<<40 || !a.SizeValid {
		t.Errorf("a report has changed the file: %v", a)
	}
	wantKind(t, "changelog", cl.do(wire.OpChangelog, &wirepb.ChangelogRequest{Caller: me, Cmd: changesRead}, nil), status.Perm)

	var paths wirepb.PathReply
	err := cl.do(wire.OpPath, &wirepb.PathRequest{Caller: me, Seq: uint64(mine.Seq), Oid: mine.OID}, &paths)
	if text := fmt.Sprintf("%s", paths.Paths); err != nil || text != "[deep/mine]" {
		t.Errorf("paths: %s, %v", text, err)
	}
	if up := got(cl.list(in, 4096, true, nil))(t)[1]; fidOf(up.Attr) != in {
		t.Errorf("above the fileset: %v", up)
	}
	open := got(cl.open(root, mine, posix.ORdonly))(t)
	got(admin.rename(root, in, "deep", out, "deep", 0))(t)
	wantKind(t, "moved out while open", errorOf(cl.getattr(mine)), status.OK)
	wantKind(t, "opened again", errorOf(cl.open(root, mine, posix.ORdwr)), status.Stale)
	wantKind(t, "close", cl.closeFile(mine, open.Handle, nil), status.OK)
	wantKind(t, "closed", errorOf(cl.getattr(mine)), status.Stale)

	long := strings.Repeat("n", 250)
	for i := range record.LinksMax / len(long) {
		got(admin.link(root, secret, out, fmt.Sprint(long, i)))(t)
	}
	got(admin.link(root, secret, in, long))(t)
	got(cl.lookup(root, in, long))(t)
	wantKind(t, "a name that the parent links lack", errorOf(cl.open(root, secret, posix.ORdonly)), status.OK)
}

// aclFor lets a user read.
func aclFor(uid uint32) []byte {
	le := binary.LittleEndian
	b := le.AppendUint32(nil, aclVersion)
	for _, e := range [][2]uint32{{aclUserObj, aclNoID}, {aclUser, uid}, {aclGroupObj, aclNoID}, {aclMask, aclNoID}, {aclOther, aclNoID}} {
		b = le.AppendUint32(le.AppendUint32(b, e[0]|posix.Read<<16), e[1])
	}
	return b
}

func TestClientThatLiesAboutItsIDs(t *testing.T) {
	var logged warnings
	c := newCluster(t, guarded, func(c *cluster) { c.log = logged.log() })
	admin := c.client()
	d := admin.must(rootFID, "d", dir|0o777)
	victim, user := who{uid: 7000, gid: 7000}, who{uid: 500, gid: 500}
	secret := fidOf(got(admin.make(victim, d, "secret", reg|0o661))(t).Attr)
	ids := []nodemap.Idmap{{Client: 500, FS: 9500, Count: 10}}
	p := nodemap.Policy{Idmaps: [3][]nodemap.Idmap{ids, ids, ids}}
	c.policy(p)
	cl := c.certified(1).client()

	shown := got(cl.make(who{uid: 500, gid: 501, project: 502}, d, "f", reg|0o600))(t).Attr
	f := fidOf(shown)
	kept := got(admin.getattr(f))(t).Attr
	if s := fmt.Sprint(shown.Uid, shown.Gid, shown.Project, kept.Uid, kept.Gid, kept.Project); s != "500 501 502 9500 9501 9502" {
		t.Errorf("shown and kept: %s", s)
	}
	got(cl.xattr(wire.OpSetxattr, user, f, attr.XattrACLAccess, aclFor(503), 0))(t)
	for by, uid := range map[*client]uint32{cl: 503, admin: 9503} {
		if b := got(by.xattr(wire.OpGetxattr, user, f, attr.XattrACLAccess, nil, 0))(t); !bytes.Equal(b, aclFor(uid)) {
			t.Errorf("ACL %x, want user %d", b, uid)
		}
	}
	for _, w := range []who{root, victim, {uid: 500, gid: 7000}, {uid: 500, gid: 500, groups: []uint32{0, 7000}}} {
		wantKind(t, fmt.Sprint("as ", w), errorOf(cl.open(w, secret, posix.ORdonly)), status.Access)
	}
	wantKind(t, "to write as if to execute", errorOf(cl.open(user, secret, posix.ORdwr|posix.OExec)), status.Access)

	p.DenyUnknown = true
	c.policy(p)
	for _, w := range []who{root, victim, {uid: 9500}} {
		wantKind(t, fmt.Sprint("denied ", w), errorOf(cl.make(w, d, "x", reg)), status.Access)
	}
	p.Admin = true
	c.policy(p)
	wantKind(t, "chown", errorOf(cl.setattr(root, f, attr.ValidUID, &wirepb.Attr{Uid: 7000}, 0)), status.Perm)
	wantKind(t, "ACL", errorOf(cl.xattr(wire.OpSetxattr, user, f, attr.XattrACLAccess, aclFor(7000), 0)), status.Perm)
	wantKind(t, "project", errorOf(cl.make(who{uid: 500, project: 7000}, d, "x", reg)), status.Perm)
	if n := c.h.guarding.ids.Load(); n != 6 || logged.Load() != 1 {
		t.Errorf("6 tries: %d counted, %d logged", n, logged.Load())
	}
}

// allowed is the mode of the capabilities that a client of node 1 gets for a file now.
func (cl *client) allowed(f fid.FID) permit.Mode {
	var r wirepb.PermitReply
	wantKind(cl.t, "permit", cl.do(wire.OpPermit, &wirepb.PermitRequest{Seq: uint64(f.Seq), Oid: f.OID}, &r), status.OK)
	h := permit.HolderOf(cl.uuid, 1)
	k, _ := cl.c.guard.Key().Open(r.Capabilities, &h)
	return k.Mode
}

func TestCapabilitiesFollowOpens(t *testing.T) {
	c := newCluster(t, guarded)
	admin := c.client()
	f := admin.must(rootFID, "f", reg|0o666)
	cl := c.certified(1).client()
	want := func(when string, m permit.Mode) {
		t.Helper()
		if is := cl.allowed(f); is != m || (len(got(cl.getattr(f))(t).Capabilities) > 0) != (m != 0) {
			t.Errorf("%s: mode %d, want %d", when, is, m)
		}
	}
	want("not open", 0)
	w := got(cl.open(root, f, posix.OWronly))(t)
	want("open to write", permit.Write)
	got(cl.open(root, f, posix.ORdonly))(t)
	c.policy(nodemap.Policy{ReadOnly: true})
	wantKind(t, "read-only", errorOf(cl.open(root, f, posix.OWronly)), status.ReadOnly)
	got(admin.setattr(root, f, attr.ValidMode, &wirepb.Attr{}, 0))(t)
	got(admin.unlink(root, rootFID, "f", false))(t)
	wantKind(t, "close", cl.closeFile(f, w.Handle, nil), status.OK)
	want("read-only, mode 0, unlinked, closed, not written back", permit.Read|permit.Write)
	got(cl.bring(lastOf(f, 0)))(t)
	want("written back", permit.Read)
}

// A recovery believes clients without looking at permissions: it must be no way to the objects of others.
func TestForgedRecovery(t *testing.T) {
	c := newCluster(t, guarded, windowed)
	admin := c.client()
	d := admin.must(rootFID, "d", dir|0o777)
	secret := got(admin.make(root, d, "secret", reg|0o644))(t)
	f := fidOf(secret.Attr)
	wantKind(t, "leaving", admin.imp.Close(t.Context()), status.OK)
	cl := c.certified(1).keeper()
	cl.next()
	wantKind(t, "sync", cl.do(wire.OpSync, &wirepb.SyncRequest{All: true}, nil), status.OK)
	open := got(cl.open(root, f, posix.ORdonly))(t)
	cl.must(d, "honest", reg|0o600)
	forged := got(cl.make(root, d, "forged", reg|0o600))(t)
	forged.Layout = secret.Layout
	k := cl.keeps
	k.log[len(k.log)-1].Reply = got(forged.MarshalVT())(t)
	back := func(handle uint64, flags uint32, ticket uint64) *wirepb.Reopen {
		return &wirepb.Reopen{Seq: uint64(f.Seq), Oid: f.OID, Handle: handle, Flags: flags, Writer: true, Ticket: ticket}
	}
	k.opens = []*wirepb.Reopen{back(open.Handle, posix.ORdonly, open.Ticket), back(5, posix.ORdwr, open.Ticket), back(0, 0, 1)}
	c.restart(true)
	if r := got(k.recover())(t); !slices.Equal(r.Status, []uint32{0, uint32(status.Access), uint32(status.Access)}) || cl.allowed(f) != permit.Read {
		t.Errorf("opens handed back: %v, mode %d", r.Status, cl.allowed(f))
	}
	wantKind(t, "honest replay", errorOf(cl.lookup(root, d, "honest")), status.OK)
	wantKind(t, "forged replay", errorOf(cl.lookup(root, d, "forged")), status.NotExist)
	if n := c.h.guarding.proofs.Load(); n != 3 {
		t.Errorf("3 tries, %d counted", n)
	}
}

func TestSealedReplayOfEverything(t *testing.T) {
	c := newCluster(t, guarded, windowed)
	c.policy(nodemap.Policy{Admin: true, Trusted: true})
	replayEverything(t, c.certified(1), 1, 1)
}

// An open that was on disk, and whose answer was lost with the MDS, is not handed back: its client does not know of it yet.
func TestOpenAnsweredFromItsSlotAfterARestart(t *testing.T) {
	c := newCluster(t, guarded, windowed)
	c.policy(nodemap.Policy{Admin: true, Trusted: true})
	cl := c.certified(1).keeper()
	f, handle := cl.small("f", 64<<10)
	wantKind(t, "sync", cl.do(wire.OpSync, &wirepb.SyncRequest{All: true}, nil), status.OK)
	lost := cl.keeps.log[len(cl.keeps.log)-1]
	c.restart(true)
	got(cl.keeps.recover())(t)
	var m wirepb.CreateRequest
	wantKind(t, "request", m.UnmarshalVT(lost.Request), status.OK)
	a := <-cl.keeps.p.Send(wire.Header{Op: wire.OpCreate, XID: wire.XID(lost.Xid), Slot: lost.Slot, Flags: wire.FlagResent}, &m)
	wantKind(t, "resent", a.Err, status.OK)
	got(cl.bring(lastOf(f, handle, bytesAt(0, 3, 'x'))))(t)
	cl.wantData(f, []byte("xxx"))
}

func TestWriteLockOnDataIsForWriters(t *testing.T) {
	c := newCluster(t, guarded)
	f := c.client().must(rootFID, "f", reg|0o666)
	cl := c.certified(1).client()
	lock := func(flags ldlm.Flags) error {
		var m wirepb.EnqueueRequest
		var r wirepb.EnqueueReply
		wire.PutEnqueue(&m, &ldlm.Request{Res: ldlm.InodeRes(f), Mode: ldlm.PW, Bits: ldlm.DOM, Flags: flags}, 1)
		if err := cl.do(wire.OpEnqueue, &m, &r); err != nil {
			return err
		}
		return cl.do(wire.OpCancel, &wirepb.CancelRequest{Locks: []uint64{r.Lock}}, nil)
	}
	wantKind(t, "not open", lock(0), status.Access)
	wantKind(t, "as if handed back", lock(ldlm.Replay), status.Access)
	got(cl.open(root, f, posix.ORdonly))(t)
	wantKind(t, "open to read", lock(0), status.Access)
	w := got(cl.open(root, f, posix.OWronly))(t)
	c.policy(nodemap.Policy{ReadOnly: true})
	wantKind(t, "open to write from before", lock(0), status.OK)
	got(cl.bring(lastOf(f, w.Handle)))(t)
	wantKind(t, "read-only", lock(0), status.Access)
}

// An eviction takes a client's files away for good, also if it comes back under its uuid and the MDT is started again.
func TestEvictionEndsTickets(t *testing.T) {
	c := newCluster(t, guarded, windowed)
	c.policy(nodemap.Policy{Admin: true, Trusted: true})
	cl := c.certified(1).keeper()
	f := cl.must(rootFID, "f", reg|0o600)
	open := got(cl.open(root, f, posix.ORdonly))(t)
	c.h.target.Evict(c.h.target.Exports()[0], "by the test")
	k := cl.keeps
	k.log = nil
	k.connect()
	k.opens = []*wirepb.Reopen{{Seq: uint64(f.Seq), Oid: f.OID, Handle: open.Handle, Ticket: open.Ticket}}
	c.restart(true)
	if r := got(k.recover())(t); cl.allowed(f) != 0 {
		t.Errorf("the open was taken back: %v", r.Status)
	}
}

// A change of one start cannot be made once more by giving it a transno of a later one.
func TestSealIsOfOneStart(t *testing.T) {
	c := newCluster(t, guarded, windowed)
	c.policy(nodemap.Policy{Admin: true, Trusted: true})
	cl := c.certified(1).keeper()
	k := cl.keeps
	f, handle := cl.small("f", 64<<10)
	got(cl.bring(lastOf(f, handle, bytesAt(0, 3, 'x'))))(t)
	old := k.log[len(k.log)-1]
	c.restart(true)
	got(k.recover())(t)
	got(cl.bring(lastOf(f, got(cl.open(root, f, posix.OWronly))(t).Handle, bytesAt(0, 3, 'y'))))(t)
	wantKind(t, "sync", cl.do(wire.OpSync, &wirepb.SyncRequest{All: true}, nil), status.OK)
	got(cl.setattr(root, f, attr.ValidMode, &wirepb.Attr{Mode: 0o400}, 0))(t)
	last := k.log[len(k.log)-1]
	last.Op, last.Request, last.Reply = old.Op, old.Request, old.Reply
	c.restart(true)
	got(k.recover())(t)
	cl.wantData(f, []byte("yyy"))
}

// rotate has a second key sign. The first one is retired now, or else stays valid.
func (c *cluster) rotate(retired bool) {
	first := permit.OtherKey{Key: permit.Key{1}}
	if retired {
		first.RetiredNsec = c.guard.NowNsec()
	}
	c.guard.SetKeys(permit.Keys{Signing: permit.Key{2}, Generation: 1, Others: []permit.OtherKey{first}})
}

func TestRecoveryAdmitsNothingOfARetiredKey(t *testing.T) {
	for name, retired := range map[string]bool{"replaced": false, "retired": true} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, guarded, windowed)
			c.policy(nodemap.Policy{Admin: true, Trusted: true})
			cl := c.certified(1).keeper()
			f := cl.must(rootFID, "f", reg|0o600)
			wantKind(t, "sync", cl.do(wire.OpSync, &wirepb.SyncRequest{All: true}, nil), status.OK)
			open := got(cl.open(root, f, posix.ORdonly))(t)
			cl.must(rootFID, "sealed", reg|0o600)
			cl.keeps.opens = []*wirepb.Reopen{{Seq: uint64(f.Seq), Oid: f.OID, Handle: open.Handle, Ticket: open.Ticket}}
			c.rotate(retired)
			c.restart(true)
			got(cl.keeps.recover())(t)
			if refused := cl.allowed(f) == 0; refused != retired {
				t.Errorf("the ticket is refused: %v", refused)
			}
			if _, err := cl.lookup(root, rootFID, "sealed"); (err != nil) != retired {
				t.Errorf("the replayed create: %v", err)
			}
		})
	}
}

// A reissue goes by what the MDT has granted, and its tickets outlast the key before.
func TestReissue(t *testing.T) {
	c := newCluster(t, guarded, windowed)
	c.policy(nodemap.Policy{Admin: true, Trusted: true})
	cl := c.certified(1).keeper()
	f, closed := cl.must(rootFID, "f", reg|0o600), cl.must(rootFID, "closed", reg|0o600)
	open := got(cl.open(root, f, posix.ORdonly))(t)
	wantKind(t, "close", cl.closeFile(closed, got(cl.open(root, closed, posix.ORdonly))(t).Handle, nil), status.OK)
	c.rotate(false)
	var r wirepb.ReissueReply
	wantKind(t, "no list", cl.do(wire.OpReissue, &wirepb.ReissueRequest{From: 1}, &r), status.Stale)
	wantKind(t, "list", cl.do(wire.OpReissue, &wirepb.ReissueRequest{}, &r), status.OK)
	if len(r.Tickets) != 1 || r.Tickets[0].Oid != f.OID || r.More || r.Generation != 1 {
		t.Fatalf("reissued: %v", &r)
	}
	wantKind(t, "behind the list", cl.do(wire.OpReissue, &wirepb.ReissueRequest{From: 2}, nil), status.Stale)
	if lagging := c.h.MountsBefore(1); len(lagging) != 1 {
		t.Errorf("before the confirmation these lag: %q", lagging)
	}
	wantKind(t, "confirmation", cl.do(wire.OpReissue, &wirepb.ReissueRequest{Done: 9}, nil), status.OK)
	if len(c.h.MountsBefore(1)) != 0 || len(c.h.MountsBefore(2)) != 1 {
		t.Error("the confirmation does not count for exactly the key that signs")
	}
	wantKind(t, "sync", cl.do(wire.OpSync, &wirepb.SyncRequest{All: true}, nil), status.OK)
	c.rotate(true)
	cl.keeps.opens = []*wirepb.Reopen{{Seq: uint64(f.Seq), Oid: f.OID, Handle: open.Handle, Ticket: r.Tickets[0].Ticket}}
	c.restart(true)
	if back := got(cl.keeps.recover())(t); cl.allowed(f) != permit.Read {
		t.Errorf("the open is not taken back: %v", back.Status)
	}
}
