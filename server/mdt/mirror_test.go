package mdt

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/store"
)

func succeeds(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// withMirrors returns a template with mirrors of these ids.
func withMirrors(template []byte, ids ...uint16) []byte {
	var l layout.Layout
	if err := l.Decode(template); err != nil {
		panic(err)
	}
	var mirrors []layout.Mirror
	for _, id := range ids {
		mirrors = append(mirrors, layout.Mirror{ID: id})
	}
	l.InheritMirrors(mirrors)
	return l.Append(nil)
}

func twoCopies() []byte { return withMirrors(oneStripe(), 1, 2) }

func (cl *client) laidOut(name string, template []byte) fid.FID {
	return cl.must(fid.Root, name, reg|0o644, withLayout(template))
}

func (c *cluster) periodCount() int {
	files, _ := c.h.periods.Len()
	return files
}

func (c *cluster) expectedCount() int {
	_, expecting := c.h.periods.Len()
	return expecting
}

func (c *cluster) file(f fid.FID) *HealFile { return got(c.h.Healing().File(f))(c.t) }

func (c *cluster) queued(f fid.FID) bool {
	return slices.Contains(got(c.h.Healing().Queue(fid.FID{}, 1000))(c.t), f)
}

func (c *cluster) settles(seen *HealFile) bool {
	return got(c.h.Healing().Settle(c.t.Context(), seen))(c.t)
}

func (c *cluster) settled(f fid.FID) fid.FID {
	c.t.Helper()
	if !c.queued(f) || !c.settles(c.file(f)) || c.queued(f) {
		c.t.Fatalf("it does not settle: %+v", c.file(f))
	}
	return f
}

func (c *cluster) copies(f fid.FID) []layout.Copy { return slices.Collect(c.file(f).Layout.Objects) }

// gone reports whether the OST has been told to destroy an object.
func (c *cluster) gone(o layout.Copy) bool {
	succeeds(c.t, c.set.CatchUp(c.t.Context()))
	return c.osts[o.OST].isDestroyed(o.Object.ID)
}

// addCopy begins to move or copy the first stripe of f.
func (c *cluster) addCopy(f fid.FID) (layout.Copy, error) {
	a := got(c.set.Reserve(c.t.Context(), osp.CopyWish{Apart: []layout.OSTIndex{c.copies(f)[0].OST}}))(c.t)
	added := layout.Copy{Stripe: a.Stripes()[0], Mirror: 1, State: layout.Syncing}
	return added, errorOf(c.h.Healing().Change(c.t.Context(), f, func(file *HealFile) error {
		first := &file.Layout.Components[0]
		first.Expand()
		first.Copies = append(first.Copies, added)
		return nil
	}, a))
}

func (cl *client) failCopy(f fid.FID, o layout.Copy) error {
	return cl.do(wire.OpFailCopy, &wirepb.FailCopyRequest{Seq: uint64(f.Seq), Oid: f.OID, Ost: uint32(o.OST), Id: o.Object.ID}, &wirepb.FailCopyReply{})
}

func (cl *client) mirror(w who, f fid.FID, verb wirepb.MirrorRequest_Verb, template []byte, other fid.FID) error {
	return cl.do(wire.OpMirror, &wirepb.MirrorRequest{Caller: w.pb(), Seq: uint64(f.Seq), Oid: f.OID, Verb: verb, Layout: template,
		OtherSeq: uint64(other.Seq), OtherOid: other.OID}, &wirepb.MirrorReply{})
}

func (cl *client) setMirrors(f fid.FID, ids ...uint16) error {
	return cl.mirror(root, f, wirepb.MirrorRequest_SET, withMirrors(oneStripe(), ids...), fid.FID{})
}

func (cl *client) setTemplate(f fid.FID, template []byte) error {
	return cl.do(wire.OpSetLayout, &wirepb.LayoutRequest{Caller: root.pb(), Seq: uint64(f.Seq), Oid: f.OID, Layout: template}, &wirepb.EntryReply{})
}

func firstMiB() []byte {
	l := layout.Plain(1, mib)
	l.Components[0].Extent.End = mib
	return l.Append(nil)
}

func TestMirrorsAreInherited(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	want := func(what string, parent fid.FID, template []byte, mirrors int) {
		t.Helper()
		f := cl.must(parent, what, reg|0o644, withLayout(template))
		for step := range 2 {
			for _, comp := range c.file(f).Layout.Components {
				if len(comp.Mirrors) != mirrors {
					t.Errorf("%s, step %d: mirrors %v, want %d", what, step, comp.Mirrors, mirrors)
				}
			}
			succeeds(t, cl.setTemplate(f, firstMiB()), errorOf(cl.edit(root, f, &wirepb.LayoutEditRequest{Verb: verbAdd, Layout: oneStripe()})))
		}
	}
	silent, single := cl.must(fid.Root, "silent", dir|0o755, withLayout(oneStripe())), cl.must(fid.Root, "single", dir|0o755, withLayout(withMirrors(oneStripe(), 1)))
	want("nothing said", fid.Root, nil, 0)
	c.h.copies.Store(2)
	want("default_copies", fid.Root, nil, 2)
	want("own template", silent, threeParts(), 2)
	want("one mirror", silent, withMirrors(oneStripe(), 1), 0)
	succeeds(t, cl.setTemplate(fid.Root, withMirrors(oneStripe(), 1, 2, 3)))
	want("the root's", silent, nil, 3)
	want("the directory's", single, threeParts(), 0)
	checkDevice(t, c.kv)
}

// TestEveryCopyIsSeen: capabilities, chown, drain and unlink reach the copies of all components, those that have failed too.
func TestEveryCopyIsSeen(t *testing.T) {
	c := newCluster(t, guarded)
	c.h.guarding.always.Store(true)
	cl := c.client()
	f := cl.laidOut("f", withMirrors(threeParts(), 1, 2))
	succeeds(t, cl.failCopy(f, c.copies(f)[0]))
	users := 0
	succeeds(t, c.h.UsersOf(t.Context(), 0, fid.FID{}, func(User) bool { users++; return true }), errorOf(cl.intent(root, f, 0, extent.EOF)))
	all, signed := c.copies(f), len(got(cl.open(root, f, posix.ORdonly))(t).Capabilities)/permit.Size
	if len(all) != 10 || all[0].State != layout.Failed || signed != 10 || users != 1 {
		t.Fatalf("%d users, %d capabilities for %+v", users, signed, all)
	}
	succeeds(t, errorOf(cl.setattr(root, f, attr.ValidUID, &wirepb.Attr{Uid: 42}, 0)), c.set.CatchUp(t.Context()), errorOf(cl.unlink(root, fid.Root, "f", false)))
	c.h.target.Evict(exportOf(c, cl), "test")
	for _, o := range all {
		if owner := c.osts[o.OST].owners[o.Object.ID]; !c.gone(o) || owner.GetUid() != 42 || owner.Object.Stripe != uint32(o.Index) {
			t.Errorf("%+v is left, or had the owner %v", o, owner)
		}
	}
	if checkDevice(t, c.kv); c.periodCount() != 0 {
		t.Error("the file is remembered")
	}
}

// TestUnsettledOnDiskBeforeAnyWrite: no reader keeps the settled layout, and no crash brings it back.
func TestUnsettledOnDiskBeforeAnyWrite(t *testing.T) {
	for name, write := range map[string]func(*client, fid.FID) error{
		"open":    func(cl *client, f fid.FID) error { return errorOf(cl.open(root, f, posix.OWronly)) },
		"O_TRUNC": func(cl *client, f fid.FID) error { return errorOf(cl.open(root, f, posix.OTrunc)) },
		"truncate": func(cl *client, f fid.FID) error {
			return errorOf(cl.setattr(root, f, attr.ValidSize, &wirepb.Attr{}, 0))
		},
		"intent": func(cl *client, f fid.FID) error { return errorOf(cl.intent(root, f, mib, 2*mib)) },
		"swap": func(cl *client, f fid.FID) error {
			return errorOf(cl.swap(root, f, cl.c.settled(cl.laidOut("g", twoCopies()))))
		},
		"reopen": func(cl *client, f fid.FID) error {
			return cl.do(wire.OpReopen, &wirepb.ReopenRequest{Opens: []*wirepb.Reopen{{Seq: uint64(f.Seq), Oid: f.OID, Writer: true}}}, &wirepb.ReopenReply{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, seldom)
			cl, reader := c.holding(), c.holding(func(h *holder) { h.bits = ldlm.Layout })
			f := c.settled(cl.laidOut("f", withMirrors(threeParts(), 1, 2)))
			c.commit()
			wantKind(t, "a stranger's open", errorOf(cl.open(who{uid: 7}, f, posix.OWronly)), status.Access)
			if got(reader.open(root, f, posix.ORdonly))(t); c.queued(f) || reader.h.holds(f) == 0 {
				t.Fatal("unsettled without a writer")
			}
			if succeeds(t, write(cl, f)); reader.h.holds(f) != 0 || c.expectedCount() != 0 {
				t.Error("the reader keeps LAYOUT, or a writer is still expected")
			}
			if name != "intent" && name != "swap" && cl.h.recalled()[ldlm.InodeRes(f)]&ldlm.Layout == 0 {
				t.Error("the writer keeps LAYOUT")
			}
			c.restart(true)
			if file := c.file(f); !file.Layout.Unsettled || !file.Compare || !c.queued(f) {
				t.Errorf("after a crash: %+v", file)
			}
		})
	}
}

func TestSettleSeesWhatHappenedMeanwhile(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	f := cl.laidOut("f", twoCopies())
	compared := func(seen *HealFile) bool { return got(c.h.Healing().Compared(t.Context(), seen))(t) }
	before := c.file(f)
	handle := got(cl.open(root, f, posix.OWronly))(t).Handle
	during := c.file(f)
	if succeeds(t, cl.closeFile(f, handle, &wirepb.SizeReport{Done: true})); c.settles(before) || c.settles(during) {
		t.Fatal("settled although a writer has come and gone")
	}
	succeeds(t, c.h.Healing().Doubt(t.Context(), c.settled(f)))
	c.commit()
	c.restart(true)
	cl = c.client()
	if seen := c.file(f); !seen.Compare || !c.queued(f) || !compared(seen) || c.queued(f) || c.file(f).Compare {
		t.Fatalf("a comparison of a settled file: %+v, then %+v", seen, c.file(f))
	}
	got(cl.open(root, f, posix.OWronly))(t)
	during = c.file(f)
	c.h.target.Evict(exportOf(c, cl), "test")
	after := c.file(f)
	if during.Compare || !after.Compare || compared(during) || c.settles(after) || !compared(after) || !c.settles(after) {
		t.Errorf("before an eviction %+v, after it %+v", during, after)
	}
}

// TestFailCopyPassesWhoWaitsForItsSender: the sender gives its locks back only when it has the reply.
func TestFailCopyPassesWhoWaitsForItsSender(t *testing.T) {
	for name, wait := range map[string]func(*client, fid.FID) error{
		"own change": func(cl *client, f fid.FID) error { return cl.setMirrors(f, 1, 2, 3) },
		"open":       func(cl *client, f fid.FID) error { return errorOf(cl.open(root, f, posix.OWronly)) },
		"edit": func(cl *client, f fid.FID) error {
			return errorOf(cl.edit(root, f, &wirepb.LayoutEditRequest{Verb: verbFlags, Ids: []uint32{1}}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, seldom)
			cl, other := c.holding(func(h *holder) { h.never = true }), c.client()
			f := cl.must(fid.Root, "f", reg|0o644, withLayout(twoCopies()), withOpen(posix.OWronly))
			recalled, done := cl.h.next(), make(chan error, 1)
			go func() { done <- wait(other, f) }()
			<-recalled
			both := c.copies(f)
			if succeeds(t, cl.failCopy(f, both[0]), other.failCopy(f, both[1])); len(done) > 0 || c.kv.Committed() < c.h.healing.LastChange(f) {
				t.Error("it has waited for the other operation, or not for the disk")
			}
			cl.h.giveBack(cl.h.lockOf(f, ldlm.Layout))
			succeeds(t, <-done, cl.mirror(who{uid: 7}, f, wirepb.MirrorRequest_RECALL, nil, fid.FID{}))
			c.restart(true)
			if now := c.copies(f); now[0].State != layout.Stale || now[1].State != layout.InSync {
				t.Errorf("after a crash: %+v", now)
			}
		})
	}
}

// TestReplayAfterOwnChanges: a crash loses a settling, and keeps an unsettling, between a client's changes.
func TestReplayAfterOwnChanges(t *testing.T) {
	c := newCluster(t, windowed)
	cl := c.keeper()
	opened, edited := c.settled(cl.laidOut("opened", twoCopies())), cl.laidOut("edited", withMirrors(firstMiB(), 1, 2))
	got(cl.open(root, opened, posix.OWronly))(t)
	got(cl.edit(root, edited, &wirepb.LayoutEditRequest{Verb: verbAdd, Layout: oneStripe(), Gen: c.file(c.settled(edited)).Layout.Gen}))(t)
	fresh, small := c.settled(cl.laidOut("fresh", twoCopies())), cl.laidOut("small", withMirrors(onMDT(64<<10), 1, 2))
	if c.queued(small) {
		t.Error("a file without objects is queued")
	}
	succeeds(t, errorOf(cl.setattr(root, fresh, attr.ValidMode, &wirepb.Attr{Mode: 0o600}, 0)), errorOf(cl.intent(root, small, 0, mib)))
	describe := func() string {
		return fmt.Sprint(c.file(opened).Layout, c.file(edited).Layout, c.file(small).Layout, c.copies(fresh), c.file(fresh).Attr, c.lastUsed())
	}
	want, lostGen := describe(), c.file(fresh).Layout.Gen
	c.restart(true)
	if recoverAll(t, cl); cl.keeps.refused() != 0 || describe() != want {
		t.Errorf("%d replays refused:\n%s\nwant\n%s", cl.keeps.refused(), describe(), want)
	}
	if file := got(c.h.Healing().Change(t.Context(), fresh, func(*HealFile) error { return nil }))(t); !file.Compare || file.Layout.Gen <= lostGen {
		t.Errorf("generation %d was lost, and now: %+v", lostGen, file)
	}
	checkDevice(t, c.kv)
}

func TestOldClientsAndMirrors(t *testing.T) {
	c := newCluster(t)
	cl, old := c.client(), c.client(func(o *rpc.ImportOptions) { o.Features = wire.FeatureData })
	d := cl.must(fid.Root, "d", dir|0o755, withLayout(twoCopies()))
	f, plain := cl.must(d, "f", reg|0o644), cl.laidOut("plain", oneStripe())
	listed := got(old.list(d, 1<<16, true, nil))(t)
	for i, b := range [][]byte{got(old.getattr(d))(t).Layout, got(old.lookup(root, d, "f"))(t).Layout, listed[len(listed)-1].Layout} {
		if len(b) == 0 || layout.IsMirrored(b) {
			t.Errorf("reply %d has the layout %x", i, b)
		}
	}
	refusals := map[string]error{
		"open": errorOf(old.open(root, f, posix.ORdonly)), "truncate": errorOf(old.setattr(root, f, attr.ValidSize, &wirepb.Attr{}, 0)),
		"create": errorOf(old.make(root, d, "g", reg|0o644)), "intent": errorOf(old.intent(root, f, 0, 1)), "swap": errorOf(old.swap(root, plain, f)),
		"setstripe": old.setTemplate(f, oneStripe()), "default": old.setTemplate(d, oneStripe()),
		"edit": errorOf(old.edit(root, f, &wirepb.LayoutEditRequest{Verb: verbFlags, Ids: []uint32{1}})),
	}
	for what, err := range refusals {
		wantKind(t, what, err, status.NotSupport)
	}
	if n := c.h.oldClients.Load(); int(n) != len(refusals) {
		t.Errorf("%d refusals are counted", n)
	}
	source, target := c.copies(plain), got(c.addCopy(plain))(t)
	if got(old.open(root, plain, posix.ORdonly))(t); !slices.Equal(c.copies(plain), source) || c.queued(plain) || !c.gone(target) {
		t.Errorf("the move goes on: %+v", c.file(plain))
	}
	wantKind(t, "move", errorOf(c.addCopy(plain)), status.Busy)
	wantKind(t, "extend", cl.setMirrors(plain, 1, 2), status.Busy)
	wantKind(t, "swap", errorOf(cl.swap(root, f, plain)), status.Busy)
	succeeds(t, errorOf(old.rename(root, d, "f", d, "g", 0)), errorOf(old.unlink(root, d, "g", false)))
	checkDevice(t, c.kv)
}

func TestSetMirrorsOfAFileInUse(t *testing.T) {
	c := newCluster(t)
	cl := c.holding()
	f := cl.must(fid.Root, "f", reg|0o644, withLayout(oneStripe()), withOpen(posix.OWronly))
	before := c.file(f)
	succeeds(t, cl.setMirrors(f, 1, 2))
	if now := c.file(f); !now.Layout.Unsettled || !now.Layout.Degraded() || !c.queued(f) || now.Attr != before.Attr {
		t.Errorf("extended: %+v", now)
	}
	wantKind(t, "dropping the only copy", cl.setMirrors(f, 2), status.Invalid)
	g := cl.laidOut("g", twoCopies())
	both := c.copies(g)
	succeeds(t, cl.setMirrors(g, 2), cl.setMirrors(g, 2))
	for _, o := range both {
		if c.gone(o) != (o.Mirror == 1) || c.queued(g) || c.file(g).Layout.Mirrored() {
			t.Errorf("%+v of %+v", o, c.file(g))
		}
	}
}

func TestSplitMirrorIntoAFile(t *testing.T) {
	c := newCluster(t, seldom)
	cl := c.client()
	f, into := cl.laidOut("f", withMirrors(onMDT(64<<10), 1, 2)), cl.laidOut("into", twoCopies())
	full, _ := cl.written("full", 5, oneStripe())
	succeeds(t, errorOf(cl.open(root, f, posix.OWronly)), errorOf(cl.intent(root, f, 0, mib)), errorOf(cl.bring(dataOf(f, bytesAt(0, 9000, 'x')))))
	both, replaced := c.copies(f), c.copies(into)
	split := func(into fid.FID) error {
		return cl.mirror(root, f, wirepb.MirrorRequest_SPLIT, withMirrors(onMDT(64<<10), 2), into)
	}
	wantKind(t, "into itself", split(f), status.Invalid)
	wantKind(t, "into a file with bytes", split(full), status.Exist)
	if succeeds(t, split(into), split(into)); !c.gone(replaced[0]) || !c.gone(replaced[1]) {
		t.Error("the empty file's objects stay")
	}
	c.restart(true)
	for _, o := range both {
		owner := []fid.FID{1: into, 2: f}[o.Mirror]
		if file := c.file(owner); file.Layout.Components[1].Stripes[o.Index] != o.Stripe || file.SizeValid || file.Layout.Gen < c.file(f).Layout.Gen || c.gone(o) {
			t.Errorf("%+v in %+v", o, file)
		}
		c.client().wantData(owner, bytes.Repeat([]byte{'x'}, 9000))
	}
	checkDevice(t, c.kv)
}

func TestWhoMayManageMirrors(t *testing.T) {
	c := newCluster(t, guarded)
	c.policy(nodemap.Policy{})
	cl, readOnly := c.client(), c.client(func(o *rpc.ImportOptions) { o.ReadOnly = true })
	c.h.Healing().SetHooks(HealHooks{Mirror: func(context.Context, fid.FID, *wirepb.MirrorRequest) (*wirepb.MirrorReply, error) {
		return &wirepb.MirrorReply{}, nil
	}})
	const no, yes = status.Access, status.OK
	into := cl.must(fid.Root, "into", reg|0o666)
	for mode, want := range map[uint32][4]status.Kind{0o600: {no, no, no, no}, 0o604: {no, no, yes, no}, 0o602: {yes, yes, no, no}} {
		f := cl.must(fid.Root, fmt.Sprint(mode), reg|mode, withLayout(twoCopies()))
		for i, kind := range want {
			verb := wirepb.MirrorRequest_SET + wirepb.MirrorRequest_Verb(i)
			wantKind(t, fmt.Sprintf("%v with mode %o", verb, mode), cl.mirror(who{uid: 7, gid: 7}, f, verb, twoCopies(), into), kind)
		}
	}
	f := cl.laidOut("f", twoCopies())
	wantKind(t, "SET, read-only", readOnly.setMirrors(f, 1), status.ReadOnly)
}

// TestWatchCountsExactly: files come, change and go on both sides of the scan.
func TestWatchCountsExactly(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	var files []fid.FID
	for i := range mdd.InodeScanSlice + 40 {
		files = append(files, cl.laidOut(fmt.Sprint(i), oneStripe()))
	}
	var work sync.WaitGroup
	counts := make([]map[layout.Stripe]int, 8)
	for i := range counts {
		count := map[layout.Stripe]int{}
		counts[i] = count
		work.Go(func() {
			wantKind(t, "watch", c.h.Healing().Watch(t.Context(), func(_ fid.FID, was, now *layout.Layout) {
				for k, l := range []*layout.Layout{was, now} {
					for o := range cmp.Or(l, &layout.Layout{}).Objects {
						count[o.Stripe] += 2*k - 1
					}
				}
			}), status.OK)
		})
		for _, k := range []int{3 * i, mdd.InodeScanSlice + 3*i} {
			succeeds(t, errorOf(cl.unlink(root, fid.Root, fmt.Sprint(k), false)), cl.setTemplate(files[k+1], twoCopies()), errorOf(c.addCopy(files[k+2])))
		}
		cl.laidOut(fmt.Sprint("new", i), twoCopies())
	}
	work.Wait()
	want := map[layout.Stripe]int{}
	succeeds(t, c.h.Healing().Scan(t.Context(), fid.FID{}, func(file *HealFile) bool {
		for o := range file.Layout.Objects {
			want[o.Stripe]++
		}
		return true
	}))
	for _, count := range counts {
		if maps.DeleteFunc(count, func(_ layout.Stripe, n int) bool { return n == 0 }); len(want) != len(files)+4*len(counts) || !maps.Equal(count, want) {
			t.Errorf("%d objects are counted, and a scan finds %d", len(count), len(want))
		}
	}
}

func TestRestoreDoubtsCopies(t *testing.T) {
	c := newCluster(t)
	f := c.settled(c.client().laidOut("f", twoCopies()))
	c.wrap = func(dev store.Device) store.Device {
		succeeds(t, PrepareRestored(t.Context(), dev, TablesAt(2), 0, osp.TablesAt(store.Table(2+len(Specs()))), time.Now()))
		return dev
	}
	if c.restart(false); !c.file(f).Layout.Unsettled || !c.file(f).Compare || !c.file(f).Restored || !c.queued(f) {
		t.Errorf("restored: %+v", c.file(f))
	}
	checkDevice(t, c.kv)
}

func TestHealQueueIsRepaired(t *testing.T) {
	c := newCluster(t)
	cl, tool := c.client(), c.client(func(o *rpc.ImportOptions) { o.Kind = rpc.KindTool })
	needy, fine := cl.laidOut("needy", twoCopies()), c.settled(cl.laidOut("fine", twoCopies()))
	txn := c.h.ns.NewTxn()
	txn.Begin(mdd.Origin{})
	for f, entry := range map[fid.FID]byte{needy: 0, fine: record.HealLayout, cl.next(): record.HealCompare} {
		txn.SetHealEntry(f, entry)
	}
	got(txn.Publish())(t)
	m := &wirepb.RepairRequest{}
	for _, p := range problemsOf(t, c.kv, TablesAt(2), nil) {
		m.Problems = append(m.Problems, p.Wire(""))
	}
	if succeeds(t, tool.do(wire.OpRepair, m, &wirepb.RepairReply{})); len(m.Problems) != 3 || !c.queued(needy) {
		t.Errorf("problems: %v", m.Problems)
	}
	checkDevice(t, c.kv)
}

// TestWidestMirroredFile: a layout that no reply can carry would make the file impossible to look up, and so to remove.
func TestWidestMirroredFile(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	var l layout.Layout
	succeeds(t, l.Decode(withMirrors(threeParts(), 1, 2)))
	for i := range l.Components {
		l.Components[i].Pattern, l.Components[i].StripeCount = layout.RAID0|layout.Overstriped, layout.MaxStripes
	}
	f := cl.laidOut("f", l.Append(nil))
	if wantKind(t, "a second component", errorOf(cl.intent(root, f, mib, 2*mib)), status.TooBig); len(c.copies(f)) != 2*layout.MaxStripes {
		t.Errorf("%d objects", len(c.copies(f)))
	}
}

// A writer gives a component its objects between the MDT's first look at the file and its change.
func TestMirrorsAreAddedBesideAWriter(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	f := cl.must(fid.Root, "f", reg|0o644, withLayout(withMirrors(onMDT(64<<10), 1, 2)), withOpen(posix.OWronly))
	c.h.Healing().SetHooks(HealHooks{CheckRemoval: func(context.Context, *HealFile, *layout.Layout) ([]layout.Stripe, error) {
		return nil, errorOf(cl.intent(root, f, 0, mib))
	}})
	succeeds(t, c.client().mirror(root, f, wirepb.MirrorRequest_SET, withMirrors(onMDT(64<<10), 1, 2, 3), fid.FID{}))
	if now := c.file(f).Layout.Components[1]; len(now.Stripes) == 0 || len(now.Mirrors) != 3 {
		t.Errorf("the file has %+v; want objects and 3 mirrors", now)
	}
}
