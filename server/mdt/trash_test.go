package mdt

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/trash"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
)

func trashCluster(t *testing.T, opts ...func(*cluster)) *cluster {
	c := newCluster(t, opts...)
	c.h.trash.SetEnabled(true)
	return c
}

// later sets the MDT's clock ahead.
func (c *cluster) later(d time.Duration) {
	c.now.Store(new(func() time.Time { return time.Now().Add(d) }))
}

func (cl *client) trash(w who, top fid.FID, q virtual.TrashRequest) (r virtual.TrashResult, err error) {
	var reply wirepb.TrashReply
	if err = cl.do(wire.OpTrash, &wirepb.TrashRequest{Caller: w.pb(), Seq: uint64(top.Seq), Oid: top.OID, Verb: uint32(q.Verb), Path: q.Path, To: q.To,
		RemovedNs: q.RemovedNs, SinceNs: q.SinceNs, UntilNs: q.UntilNs, Cursor: q.Cursor, Removal: q.Removal}, &reply); err == nil {
		err = json.Unmarshal(reply.Result, &r)
	}
	return r, err
}

// restore sends the restore twice, as after a lost reply.
func (cl *client) restore(w who, path, to string) error {
	q := virtual.TrashRequest{Verb: virtual.TrashPlan, Path: []byte(path), To: []byte(to)}
	r, err := cl.trash(w, rootFID, q)
	q.Verb, q.TrashSelection = virtual.TrashRestore, r.Selection
	for i := 0; i < 2 && err == nil; i++ {
		if r, err = cl.trash(w, rootFID, q); r.Failed > 0 || i > 0 && r.Done > 0 {
			err = fmt.Errorf("attempt %d: %+v", i, r)
		}
	}
	return err
}

func (cl *client) wantTrash(t *testing.T, w who, top fid.FID, want string) {
	t.Helper()
	var paths []string
	for _, e := range got(cl.trash(w, top, virtual.TrashRequest{}))(t).Entries {
		paths = append(paths, string(e.Path))
	}
	if is := strings.Join(paths, " "); is != want {
		t.Fatalf("the trash has %q for user %d, want %q", is, w.uid, want)
	}
}

// touch makes and rm removes paths, which are separated by blanks. That of a directory ends with a slash.
func (c *cluster) touch(cl *client, w who, paths string) {
	for p := range strings.FieldsSeq(paths) {
		mode := uint32(reg | 0o666)
		if strings.HasSuffix(p, "/") {
			mode = dir | 0o777
		}
		got(cl.make(w, c.at(filepath.Join("/", p, "..")), filepath.Base(p), mode))(c.t)
	}
}

func (c *cluster) rm(cl *client, paths string) {
	for p := range strings.FieldsSeq(paths) {
		got(cl.unlink(root, c.at(filepath.Join("/", p, "..")), filepath.Base(p), strings.HasSuffix(p, "/")))(c.t)
	}
}

func (c *cluster) at(path string) fid.FID { return got(c.h.Browse(path, 0, 0))(c.t).FID }

func TestTrashRestoresGenerationsOfATree(t *testing.T) {
	c := trashCluster(t)
	c.follow("reader", changelog.All)
	cl := c.client()
	c.touch(cl, root, "p/ p/d/ p/d/first")
	c.rm(cl, "p/d/first p/d/")
	c.touch(cl, root, "p/d/ p/d/lock p/d/s/ p/d/s/f p/d/g p/d/new")
	c.rm(cl, "p/d/lock")
	c.later(2 * trash.SeriesGap)
	got(cl.rename(root, c.at("p/d"), "new", c.at("p/d"), "g", 0))(t)
	f, g := c.at("p/d/s/f"), c.at("p/d/g")
	got(cl.link(root, f, c.at("p/d"), "hard"))(t)
	c.rm(cl, "p/d/hard p/d/s/f p/d/s/ p/d/g p/d/")
	got(cl.rename(root, rootFID, "p", rootFID, "q", 0))(t)
	checkDevice(t, c.dev)

	succeeds(t, cl.restore(root, "q/d", ""))
	if c.at("q/d/s/f") != f || c.at("q/d/hard") != f || c.at("q/d/g") != g {
		t.Error("other inodes have come back")
	}
	cl.wantTrash(t, root, rootFID, "q/d/first q/d q/d/lock q/d/g")
	wantKind(t, "a name in use", cl.restore(root, "q/d/g", ""), status.Exist)
	succeeds(t, cl.restore(root, "q/d/g", "old"), cl.restore(root, "q/d", ""), cl.restore(root, "q/d/first", ""))
	c.rm(cl, "q/d/first q/d/s/f q/d/s/")
	succeeds(t, cl.restore(root, "q/d/s/f", ""))
	cl.wantTrash(t, root, rootFID, "q/d q/d/first")
	if n := c.h.Trash().Totals().Entries; n != 2 {
		t.Errorf("%d entries are counted", n)
	}
	checkDevice(t, c.dev)
	sameTree(t, c.dev)
}

func TestTrashIsPrivate(t *testing.T) {
	c := trashCluster(t, guarded)
	cl, ann, bob := c.client(), who{uid: 1, gid: 1}, who{uid: 2, gid: 1}
	c.touch(cl, root, "in/ out/ project/")
	c.touch(cl, ann, "in/a out/b")
	a := c.at("in/a")
	c.rm(cl, "in/a out/b")
	cl.wantTrash(t, bob, rootFID, "")
	wantKind(t, "another user's restore", cl.restore(bob, "in/a", ""), status.NotExist)
	got(cl.trash(bob, rootFID, virtual.TrashRequest{Verb: virtual.TrashEmpty}))(t)
	cl.wantTrash(t, ann, rootFID, "in/a out/b")
	for _, err := range []error{errorOf(cl.open(bob, a, 0)), errorOf(cl.getattr(a)), errorOf(cl.link(root, a, rootFID, "x")),
		cl.do(wire.OpReadData, &wirepb.ReadDataRequest{Caller: bob.pb(), Seq: uint64(a.Seq), Oid: a.OID, Length: 1}, nil)} {
		wantKind(t, "by FID", err, status.Stale)
	}
	wantKind(t, "into root's directory", cl.restore(ann, "in/a", "a"), status.Access)
	got(cl.setattr(root, c.at("project"), attr.ValidProjID|attr.ValidFlags, &wirepb.Attr{Project: 7, Flags: uint32(attr.FlagProjInh)}, 0))(t)
	wantKind(t, "into another project", cl.restore(ann, "in/a", "project/a"), status.CrossDevice)
	got(cl.setattr(root, c.at("out"), attr.ValidMode, &wirepb.Attr{Mode: 0o700}, 0))(t)
	cl.wantTrash(t, ann, rootFID, "in/a")

	c.policy(nodemap.Policy{Admin: true, Trusted: true, Fileset: "/in"})
	confined := c.certified(1).client()
	confined.wantTrash(t, root, c.at("in"), "a")
	wantKind(t, "above the fileset", errorOf(confined.trash(root, rootFID, virtual.TrashRequest{})), status.Stale)
	c.policy(nodemap.Policy{Trusted: true})
	confined.wantTrash(t, root, rootFID, "")
}

func TestTrashOfOpenAndTemporaryFiles(t *testing.T) {
	c := trashCluster(t)
	cl, other := c.client(), c.client()
	tmp := got(cl.make(root, rootFID, "", reg, withOpen(posix.ORdwr), func(m *wirepb.CreateRequest) { m.Tmpfile = true }))(t)
	succeeds(t, cl.closeFile(fidOf(tmp.Attr), tmp.Handle, nil))
	c.touch(cl, root, "kept purged "+virtual.MigratePrefix)
	kept, purged := c.at("kept"), c.at("purged")
	h1, h2 := got(cl.open(root, kept, posix.ORdwr))(t).Handle, got(cl.open(root, purged, 0))(t).Handle
	if got(cl.unlink(root, rootFID, "kept", false))(t).Attr.Nlink == 0 {
		t.Error("the client is told to discard what it has buffered")
	}
	c.rm(cl, "purged "+virtual.MigratePrefix)
	wantKind(t, "another client", errorOf(other.open(root, kept, 0)), status.Stale)
	c.later(trash.CloseLag)
	if got(c.h.Trash().Reclaim(t.Context(), Shortage{Inodes: 9, OnMDT: true}))(t) {
		t.Error("open files were purged for room")
	}
	got(cl.setattr(root, kept, attr.ValidUID, &wirepb.Attr{Uid: 5}, h1))(t)
	got(cl.trash(root, rootFID, virtual.TrashRequest{Verb: virtual.TrashEmpty, Path: []byte("purged")}))(t)
	succeeds(t, errorOf(cl.getattr(purged)), cl.closeFile(kept, h1, nil), cl.closeFile(purged, h2, nil))
	cl.wantTrash(t, who{uid: 5}, rootFID, "kept")
	if n := c.h.usage.Count(); n != 2 {
		t.Errorf("%d inodes are charged, want the root and one file", n)
	}
	checkDevice(t, c.dev)
}

func TestTrashReplayFollowsTheFirstRun(t *testing.T) {
	for _, after := range []bool{false, true} {
		c := trashCluster(t, windowed)
		cl := c.keeper()
		c.touch(cl, root, "a b c d e")
		c.rm(cl, "a")
		got(cl.rename(root, rootFID, "c", rootFID, "b", 0))(t)
		c.h.trash.SetEnabled(false)
		c.rm(cl, "d")
		got(cl.rename(root, rootFID, "b", rootFID, "e", 0))(t)
		c.restart(true)
		c.h.trash.SetEnabled(after)
		recoverAll(t, cl)
		cl.wantTrash(t, root, rootFID, "a b")
		checkDevice(t, c.dev)
	}
}

func TestTrashReplayOfEverything(t *testing.T) {
	c := trashCluster(t, windowed)
	replayEverything(t, c, 1, 1)
	if got(c.h.Trash().Do(t.Context(), &virtual.TrashRequest{Verb: virtual.TrashRestore}))(t).Done == 0 {
		t.Error("nothing was restored")
	}
	checkDevice(t, c.dev)
	got(c.h.Trash().Do(t.Context(), &virtual.TrashRequest{Verb: virtual.TrashEmpty}))(t)
	if is := c.h.Trash().Totals(); is.Entries != 0 || is.Bytes != 0 {
		t.Errorf("an empty trash: %+v", is)
	}
	checkDevice(t, c.dev)
}

// The trash is larger than a slice, so that the count after the start meets changes on both sides of its position.
func TestTrashPagesCountsAndExpires(t *testing.T) {
	const files = 520
	c := trashCluster(t)
	cl := c.client()
	for i := range files {
		c.later(time.Duration(i) * time.Hour)
		c.touch(cl, root, fmt.Sprint(i))
		c.rm(cl, fmt.Sprint(i))
	}
	c.restart(false)
	cl = c.client()
	succeeds(t, cl.restore(root, "0", ""), cl.restore(root, "519", ""), errorOf(c.h.ns.CountTrash(env.New())))
	if is := c.h.Trash().Totals(); is.Entries != files-2 || is.Counting {
		t.Errorf("%+v", is)
	}
	var up, down []virtual.TrashEntry
	for q := (virtual.TrashRequest{}); up == nil || q.Cursor != nil; {
		r := got(cl.trash(root, rootFID, q))(t)
		up, q.Cursor = append(up, r.Entries...), r.Cursor
	}
	for q := (virtual.TrashRequest{}); down == nil || q.Cursor != nil; {
		r := got(c.h.Trash().Newest(t.Context(), &q, 200))(t)
		down, q.Cursor = append(down, r.Entries...), r.Cursor
	}
	if slices.Reverse(down); len(up) != files-2 || fmt.Sprint(up) != fmt.Sprint(down) {
		t.Errorf("%d entries upwards, %d downwards", len(up), len(down))
	}
	succeeds(t, c.setParam("trash_max_age", "9000"), c.h.Trash().Expire(t.Context()))
	cl.wantTrash(t, root, rootFID, "517 518")
	checkDevice(t, c.dev)
}

func TestRepairListsTheTrashAgain(t *testing.T) {
	b := newBroken(t)
	b.drop(b.fids["dir"], "file", true)
	e := record.Trashed{FID: b.fids["file"], RemovedNs: 1, At: record.Link{Dir: b.fids["dir"], Name: []byte("file")}}
	key, value := e.Encode(env.New())
	b.edit("file", func(n *record.Inode) { n.Nlink, n.Links, n.Trash = 0, nil, value })
	b.publish(func(tx *store.Tx, _ *mdd.Txn) { tx.Put(b.tb.Trash, key, []byte("x")) })
	b.mend()
	if is := got(b.dev.Get(env.New(), b.tb.Trash, key))(t); !bytes.Equal(is, value) {
		t.Errorf("the entry is %x, want %x", is, value)
	}
}

func TestTrashChangesAreEvents(t *testing.T) {
	c := trashCluster(t)
	cl, ann := c.client(), who{uid: 1, gid: 1}
	c.touch(cl, root, "d/")
	c.touch(cl, ann, "d/a d/b d/c")
	c.rm(cl, "d/a d/b d/c")
	succeeds(t, cl.restore(ann, "d/a", ""), cl.restore(ann, "d/b", ""))
	for _, w := range []who{{uid: 2, gid: 2}, root} { // The first has nothing to purge.
		got(cl.trash(w, rootFID, virtual.TrashRequest{Verb: virtual.TrashEmpty}))(t)
	}
	var events []string
	for _, e := range c.h.registry.Events(0) {
		if user, node, _ := strings.Cut(e.By, " on "); e.Subject == "the trash" && node != "" {
			events = append(events, user+" "+e.Title)
		}
	}
	if want := []string{"uid 1 had entries restored", "root had entries purged"}; !slices.Equal(events, want) {
		t.Errorf("%q, want %q", events, want)
	}
}

func TestRestoreReportsWhatWasPurged(t *testing.T) {
	c := trashCluster(t)
	cl := c.client()
	c.touch(cl, root, "aged/ aged/a tree/ tree/s/ tree/s/a live/ live/a live/b linked/ whole/ whole/old whole/a")
	got(cl.link(root, c.at("live/a"), c.at("linked"), "a"))(t)
	c.rm(cl, "whole/old")
	c.later(2 * trash.SeriesGap)
	c.rm(cl, "aged/a")
	c.later(2*trash.SeriesGap + 20*time.Second)
	succeeds(t, c.setParam("trash_max_age", "10"), c.h.Trash().Expire(t.Context()))
	c.rm(cl, "tree/s/a tree/s/ linked/a live/a live/b aged/ tree/ linked/ whole/a whole/")
	got(c.h.Trash().Reclaim(t.Context(), Shortage{ID: quota.Owner{}.IDs()[0], Inodes: 3, OnMDT: true}))(t)
	if events := c.h.registry.EventsText(); strings.Count(events, "purged early") != 1 {
		t.Errorf("want one event of the purges:\n%s", events)
	}
	succeeds(t, c.h.trash.SweepMarks(t.Context()))
	checkDevice(t, c.dev)
	c.restart(false)
	for path, want := range map[string]bool{"aged": true, "tree": true, "live": true, "linked": true, "whole": false} {
		plan := got(c.h.Trash().Do(t.Context(), &virtual.TrashRequest{Verb: virtual.TrashPlan, Path: []byte(path)}))(t)
		r := got(c.h.Trash().Do(t.Context(), &virtual.TrashRequest{Verb: virtual.TrashRestore, Path: []byte(path), TrashSelection: plan.Selection}))(t)
		if r.Done == 0 || plan.Incomplete != want || r.Incomplete != want && path != "linked" { // The dead link is older than the selection.
			t.Errorf("%s: plan %+v, restore %+v", path, plan, r)
		}
	}
	c.later(2 * trash.DefaultMaxAge)
	succeeds(t, c.h.Trash().Expire(t.Context()), c.h.trash.SweepMarks(t.Context()))
	if marks, _, err := c.h.ns.ReadPurgeMarks(env.New(), nil); err != nil || len(marks) > 0 {
		t.Errorf("marks of an empty trash: %v, %v", marks, err)
	}
}
