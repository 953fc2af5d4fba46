package mdt

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	mddlog "github.com/strakefs/strake/server/internal/mdd/changelog"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

// follow registers a user of the changelog.
func (c *cluster) follow(name string, mask changelog.Mask) string {
	c.t.Helper()
	user, err := c.h.changes.Register(name, mask)
	if err != nil {
		c.t.Fatal(err)
	}
	return user
}

// records are those that a device has, checked: numbers without a gap, and the bytes before each.
func records(t testing.TB, dev store.Device) []changelog.Record {
	t.Helper()
	var all []changelog.Record
	bytes := uint64(0)
	err := dev.Scan(env.New(), TablesAt(2).Changelog, nil, nil, func(k, v []byte) bool {
		r := changelog.Record{Index: binary.BigEndian.Uint64(k)}
		if err := r.Decode(slices.Clone(v)); err != nil {
			t.Errorf("record %d: %v", r.Index, err)
		}
		if n := len(all); n > 0 && (r.Index != all[n-1].Index+1 || changelog.Before(v) != bytes) {
			t.Errorf("record %d is behind %d, and says that %d bytes are before it, not %d", r.Index, all[n-1].Index, changelog.Before(v), bytes)
		}
		bytes = changelog.Before(v) + uint64(len(v))
		all = append(all, r)
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// place is a name in a folder.
type place struct {
	folder fid.FID
	name   string
}

// treeOf makes the tree that records describe, from an empty one.
func treeOf(t testing.TB, all []changelog.Record) map[place]fid.FID {
	t.Helper()
	tree, links := map[place]fid.FID{}, map[fid.FID]int{}
	for i := range all {
		r := &all[i]
		at := place{r.Parent, string(r.Name)}
		was := tree[at]
		lost := fid.FID{}
		switch r.Type {
		case changelog.Create, changelog.Mkdir, changelog.Softlink, changelog.Mknod, changelog.Hardlink:
			if !was.IsZero() || (r.Type == changelog.Hardlink) != (links[r.Target] > 0) {
				t.Errorf("record %d: %v of %v at %v, where %v is; it has %d names", r.Index, r.Type, r.Target, at, was, links[r.Target])
			}
			tree[at] = r.Target
			links[r.Target]++
		case changelog.Unlink, changelog.Rmdir:
			if was != r.Target {
				t.Errorf("record %d: %v of %v at %v, where %v is", r.Index, r.Type, r.Target, at, was)
			}
			delete(tree, at)
			lost = was
		case changelog.Rename:
			if from := (place{r.SourceParent, string(r.SourceName)}); tree[from] == r.Source {
				delete(tree, from)
			}
			if !r.Target.IsZero() {
				if lost = was; was != r.Target {
					t.Errorf("record %d: takes %v from %v, where %v is", r.Index, at, r.Target, was)
				}
			}
			tree[at] = r.Source
		}
		if !lost.IsZero() {
			links[lost]--
			if last := r.Flags&changelog.LastLink != 0; last != (links[lost] == 0) {
				t.Errorf("record %d: %v has %d names, last: %v", r.Index, lost, links[lost], last)
			}
		}
	}
	return tree
}

// sameTree compares what the records say with the entries that are there.
func sameTree(t testing.TB, dev store.Device) int {
	t.Helper()
	all := records(t, dev)
	tree := treeOf(t, all)
	err := dev.Scan(env.New(), TablesAt(2).Dirent, nil, nil, func(k, v []byte) bool {
		e, err := DecodeEntry(k, v)
		if err != nil {
			t.Error(err)
		}
		if e.Name == "" {
			return true // It keeps a place.
		}
		at := place{e.Folder, e.Name}
		if tree[at] != e.Child {
			t.Errorf("%v is %v, and %v by the records", at, e.Child, tree[at])
		}
		delete(tree, at)
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	for at, f := range tree {
		t.Errorf("%v is %v by the records, and is not there", at, f)
	}
	return len(all)
}

// TestRecordsMakeTheTree: the records of several clients' work, done again on an empty tree, give the MDT's.
func TestRecordsMakeTheTree(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	c := newCluster(t, yielding)
	c.follow("", changelog.All)
	clients := []*client{c.keeper(), c.keeper(), c.keeper()}
	dirs := stormTree(clients[0])
	steps := 700
	if testing.Short() {
		steps = 300
	}
	var all sync.WaitGroup
	for i, cl := range clients {
		all.Go(func() { changes(cl, rand.New(rand.NewPCG(seed, uint64(i))), steps, dirs) })
	}
	all.Wait()
	if n := sameTree(t, c.kv); n < steps {
		t.Errorf("only %d records", n)
	}
}

// TestRecordsAfterCrashes: wherever a crash comes, the records on disk are those of the changes on disk, no more and no less.
func TestRecordsAfterCrashes(t *testing.T) {
	crashes := 12
	if testing.Short() {
		crashes = 4
	}
	for at := 1; at <= crashes; at++ {
		var left atomic.Int64
		left.Store(1 << 40)
		c := newCluster(t, func(c *cluster) {
			c.ivl = time.Millisecond
			c.onSync = func(memdev.Sync) error {
				if left.Add(-1) == 0 {
					return errors.New("power cut")
				}
				return nil
			}
		})
		user := c.follow("", changelog.All)
		clients := []*client{c.keeper(), c.keeper()}
		dirs := stormTree(clients[0])
		clients[1].next()
		left.Store(int64(at))
		var all sync.WaitGroup
		for i, cl := range clients {
			all.Go(func() { changes(cl, rand.New(rand.NewPCG(uint64(at), uint64(i))), 1500, dirs) })
		}
		all.Wait()
		c.halt(true)
		dev, err := memdev.Open(c.disk, memdev.Options{Specs: testSpecs(), CommitInterval: -1})
		if err != nil {
			t.Fatal(err)
		}
		n := sameTree(t, dev)
		if err := dev.Close(); err != nil {
			t.Fatal(err)
		}
		// The next start goes on with the next number.
		left.Store(1 << 40)
		c.start()
		if last := c.h.changes.Last(); last != uint64(n) {
			t.Errorf("crash at %d: %d records, the last has number %d", at, n, last)
		}
		c.client().must(fid.Root, "after", reg|0o644)
		if got := sameTree(t, c.kv); got != n+1 {
			t.Errorf("crash at %d: %d records, then %d", at, n, got)
		}
		if _, err := c.h.changes.Deregister(user); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			return
		}
	}
}

// changesOf reads records as a tool does.
func (cl *client) changesOf(w who, q *wirepb.ChangelogRequest) (all []changelog.Record, next uint64, err error) {
	cl.t.Helper()
	q.Caller, q.Cmd = w.pb(), changesRead
	var r wirepb.ChangelogReply
	if err := cl.do(wire.OpChangelog, q, &r); err != nil {
		return nil, 0, err
	}
	next, err = changelog.ReadPage(r.Page, func(r *changelog.Record) bool { all = append(all, *r); return true })
	if err != nil {
		cl.t.Error(err)
	}
	return all, next, nil
}

func (cl *client) clearChanges(user string, last uint64) error {
	return cl.do(wire.OpChangelog, &wirepb.ChangelogRequest{Caller: root.pb(), Cmd: changesClear, User: []byte(user), Last: last}, &wirepb.ChangelogReply{})
}

// TestEachChangeHasItsRecord: types, flags and fields, in order.
func TestEachChangeHasItsRecord(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	cl.must(fid.Root, "before", reg|0o644) // Nobody wants to know.
	c.follow("", changelog.All)
	do := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var want []string
	expect := func(format string, args ...any) { want = append(want, fmt.Sprintf(format, args...)) }
	d := cl.must(fid.Root, "d", dir|0o777)
	expect("MKDIR 0 0:0 %v /d", d)
	r, err := cl.make(who{uid: 1000, gid: 100}, d, "f", reg|0o666, withOpen(posix.ORdwr))
	do(err)
	f := fidOf(r.Attr)
	expect("CREAT 0 1000:100 %v %v/f", f, d)
	do(cl.closeFile(f, r.Handle, &wirepb.SizeReport{Done: true, Size: 5, Valid: uint32(attr.ValidSize)}))
	expect("CLOSE 0 1000:100 %v", f)
	expect("SLINK 0 0:0 %v /s", cl.must(fid.Root, "s", slnk|0o777, withLink("x")))
	expect("MKNOD 0 0:0 %v /p", cl.must(fid.Root, "p", attr.TypeFifo|0o644))
	_, err = cl.link(root, f, fid.Root, "l")
	do(err)
	expect("HLINK 0 0:0 %v /l", f)
	for _, a := range []struct {
		valid attr.Valid
		want  string
	}{{attr.ValidMode, "SATTR"}, {attr.ValidMtime | attr.ValidAtime, "MTIME"}, {attr.ValidAtime, "ATIME"}, {attr.ValidSize, "TRUNC"}} {
		_, err = cl.setattr(root, f, a.valid, &wirepb.Attr{Mode: 0o600, Size: 3}, 0)
		do(err)
		expect("%s 0 0:0 %v", a.want, f)
	}
	_, err = cl.xattr(wire.OpSetxattr, root, f, "user.x", []byte("y"), 0)
	do(err)
	expect("XATTR 0 0:0 %v user.x", f)
	r, err = cl.open(root, f, posix.OWronly|posix.OTrunc)
	do(err)
	expect("TRUNC 0 0:0 %v", f)
	do(cl.closeFile(f, r.Handle, nil))
	expect("CLOSE 0 0:0 %v", f)
	r, err = cl.open(root, f, 0)
	do(err)
	do(cl.closeFile(f, r.Handle, nil)) // Has changed nothing.
	do(cl.do(wire.OpSetLayout, &wirepb.LayoutRequest{Caller: root.pb(), Seq: uint64(d.Seq), Oid: d.OID}, nil))
	expect("LYOUT 0 0:0 %v", d)
	_, err = cl.rename(root, fid.Root, "l", d, "g", 0)
	do(err)
	expect("RENME 0 0:0 %v %v/g from %v /l", fid.FID{}, d, f)
	_, err = cl.rename(root, fid.Root, "p", fid.Root, "s", 0)
	do(err)
	want = append(want, "") // Its target is filled in below.
	_, err = cl.unlink(root, d, "f", false)
	do(err)
	expect("UNLNK 0 0:0 %v %v/f", f, d)
	_, err = cl.unlink(root, d, "g", false)
	do(err)
	expect("UNLNK 1 0:0 %v %v/g", f, d)
	_, err = cl.unlink(root, fid.Root, "d", true)
	do(err)
	expect("RMDIR 1 0:0 %v /d", d)
	c.commit()
	got, next, err := cl.changesOf(root, &wirepb.ChangelogRequest{})
	do(err)
	if len(got) != len(want) || next != uint64(len(want)+1) {
		t.Fatalf("%d records, want %d; next %d", len(got), len(want), next)
	}
	folder := func(f fid.FID) string { return strings.TrimSuffix(f.String(), fid.Root.String()) }
	for i := range got {
		r := &got[i]
		text := fmt.Sprintf("%v %d %d:%d %v", r.Type, r.Flags, r.UID, r.GID, r.Target)
		if !r.Parent.IsZero() {
			text += fmt.Sprintf(" %s/%s", folder(r.Parent), r.Name)
		}
		if !r.Source.IsZero() {
			text += fmt.Sprintf(" from %v %s/%s", r.Source, folder(r.SourceParent), r.SourceName)
		}
		if len(r.XattrName) > 0 {
			text += " " + string(r.XattrName)
		}
		if want[i] == "" {
			want[i] = fmt.Sprintf("RENME 1 0:0 %v /s from %v /p", got[3].Target, got[4].Target)
		}
		if text != want[i] || r.Index != uint64(i+1) || string(r.Client) != "0@lo" {
			t.Errorf("record %d from %s is\n  %s, want\n  %s", r.Index, r.Client, text, want[i])
		}
	}
}

// TestClosesOfThoseWhoAreGone: a file that was open for write is closed in the records too when its client is evicted, and for whom it was opened
// is known after a restart.
func TestClosesOfThoseWhoAreGone(t *testing.T) {
	c := newCluster(t, windowed)
	a, b := c.keeper(), c.keeper()
	c.follow("", 1<<changelog.Close)
	open := func(cl *client, name string, uid uint32) (fid.FID, uint64) {
		t.Helper()
		r, err := cl.make(who{uid: uid, gid: uid + 1}, fid.Root, name, reg|0o666, withOpen(posix.ORdwr))
		if err != nil {
			t.Fatal(err)
		}
		cl.keeps.opens = append(cl.keeps.opens, &wirepb.Reopen{Seq: r.Attr.Seq, Oid: r.Attr.Oid, Handle: r.Handle, Flags: posix.ORdwr, Writer: true, Uid: uid, Gid: uid + 1})
		return fidOf(r.Attr), r.Handle
	}
	if _, err := a.setattr(root, fid.Root, attr.ValidMode, &wirepb.Attr{Mode: 0o777}, 0); err != nil {
		t.Fatal(err)
	}
	c.commit()
	closed, handle := open(a, "closed", 1000)
	lost, _ := open(b, "lost", 2000)
	c.restart(true)
	recoverAll(t, a, b)
	if err := a.closeFile(closed, handle, &wirepb.SizeReport{Done: true, Valid: uint32(attr.ValidSize)}); err != nil {
		t.Fatal(err)
	}
	for _, x := range c.h.Target().Exports() {
		if x.UUID == b.uuid {
			c.h.Target().Evict(x, "for the test")
		}
	}
	until(t, "the eviction's close", func() bool { return len(records(t, c.kv)) == 2 })
	for i, want := range []struct {
		f   fid.FID
		uid uint32
	}{{closed, 1000}, {lost, 2000}} {
		if r := records(t, c.kv)[i]; r.Type != changelog.Close || r.Target != want.f || r.UID != want.uid || r.GID != want.uid+1 || r.Flags != 0 {
			t.Errorf("record %d is %+v, want a close of %v by %d", i, r, want.f, want.uid)
		}
	}
}

func TestNids(t *testing.T) {
	for address, want := range map[string]string{"10.0.0.7:1022": "10.0.0.7@tcp", "[::ffff:10.0.0.7]:1022": "10.0.0.7@tcp", "[fe80::7]:1": "fe80::7@tcp", "pipe:3": "0@lo", "mdt": "0@lo"} {
		if got := string(nidOf(address)); got != want {
			t.Errorf("%s is %s, want %s", address, got, want)
		}
	}
}

// TestChangelogUsers: each has its mask and its place; a record goes when all are done with it, and no number comes again.
func TestChangelogUsers(t *testing.T) {
	c := newCluster(t, seldom)
	cl := c.client()
	one, two := c.follow("", 0), c.follow("audit", 1<<changelog.Unlink)
	if one != "cl1" || two != "cl2-audit" {
		t.Errorf("users %s and %s", one, two)
	}
	for i := range 10 {
		cl.must(fid.Root, fmt.Sprint(i), reg|0o644)
		if i%2 == 0 {
			if _, err := cl.unlink(root, fid.Root, fmt.Sprint(i), false); err != nil {
				t.Fatal(err)
			}
		}
	}
	read := func(q *wirepb.ChangelogRequest) []changelog.Record {
		t.Helper()
		all, _, err := cl.changesOf(root, q)
		if err != nil {
			t.Fatal(err)
		}
		return all
	}
	if got := read(&wirepb.ChangelogRequest{}); len(got) != 0 {
		t.Errorf("%d records are shown that are not on disk", len(got))
	}
	c.commit()
	if got := read(&wirepb.ChangelogRequest{First: 3, Last: 7}); len(got) != 5 || got[0].Index != 3 {
		t.Errorf("records 3 to 7 are %d", len(got))
	}
	if got := read(&wirepb.ChangelogRequest{User: []byte("audit")}); len(got) != 5 || got[4].Type != changelog.Unlink {
		t.Errorf("%d records for who wants unlinks", len(got))
	}
	if err := cl.clearChanges("cl1", 12); err != nil {
		t.Fatal(err)
	}
	if got := read(&wirepb.ChangelogRequest{}); len(got) != 15 {
		t.Errorf("%d records while one user needs them", len(got))
	}
	if err := cl.clearChanges("2", 4); err != nil {
		t.Fatal(err)
	}
	if got := read(&wirepb.ChangelogRequest{}); len(got) != 11 || got[0].Index != 5 {
		t.Errorf("%d records when both are done with 4", len(got))
	}
	until(t, "the records up to 4 go", func() bool { return len(records(t, c.kv)) == 11 })
	for what, err := range map[string]error{
		"a user that is not there": cl.clearChanges("cl3", 0), "a record that is not there": cl.clearChanges("cl1", 99),
	} {
		if err == nil {
			t.Errorf("%s can be cleared", what)
		}
	}
	_, _, err := cl.changesOf(who{uid: 1000}, &wirepb.ChangelogRequest{})
	wantKind(t, "who is not root", err, status.Perm)

	c.restart(true) // Both places and all records are on disk, or are again as they were.
	cl = c.client()
	if got := c.h.changes.Last(); got != 15 {
		t.Errorf("after a restart the last record is %d", got)
	}
	if err := cl.clearChanges("cl1", 0); err != nil {
		t.Fatal(err)
	}
	if id, err := c.h.changes.Deregister("audit"); err != nil || id != 2 {
		t.Errorf("user %d: %v", id, err)
	}
	until(t, "all records go", func() bool { return len(records(t, c.kv)) == 0 })
	if n := c.h.changes.Size(); n != 0 {
		t.Errorf("%d bytes are left", n)
	}
	c.restart(false)
	c.client().must(fid.Root, "next", reg|0o644)
	if all := records(t, c.kv); len(all) != 1 || all[0].Index != 16 {
		t.Errorf("%d records, the first has number %d", len(all), all[0].Index)
	}
	if _, err := c.h.changes.Deregister("1"); err != nil || c.h.changes.Mask() != 0 {
		t.Errorf("mask %#x without a user: %v", c.h.changes.Mask(), err)
	}
	if name := c.follow("", 0); name != "cl3" {
		t.Errorf("a new user is %s", name)
	}
}

// TestIdleChangelogUsersAreDropped: the one that is the farthest behind, for the log's size, its silence or the records it holds back.
func TestIdleChangelogUsersAreDropped(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	now := time.Now()
	var ahead atomic.Int64
	clock := func() time.Time { return now.Add(time.Duration(ahead.Load())) }
	c.now.Store(&clock)
	l := c.h.changes
	names := func() (all []string) {
		for _, line := range strings.Split(l.UsersText(), "\n")[2:] {
			all = append(all, strings.Fields(line)[0])
		}
		return all
	}
	check := func(what string, want ...string) {
		t.Helper()
		if err := l.Trim(); err != nil {
			t.Fatal(err)
		}
		if got := names(); !slices.Equal(got, want) {
			t.Errorf("%s: users %v, want %v", what, got, want)
		}
	}
	c.follow("", 0)
	c.follow("", 0)
	for i := range 20 {
		cl.must(fid.Root, fmt.Sprint(i), reg|0o644)
	}
	if err := l.Clear("cl2", 10); err != nil {
		t.Fatal(err)
	}
	check("a log that is small", "cl1", "cl2")
	l.GC.Store(false)
	l.MaxBytes.Store(l.Size() - 1)
	check("too large, gc off", "cl1", "cl2")
	l.GC.Store(true)
	check("too large", "cl2")
	if all := records(t, c.kv); len(all) != 10 {
		t.Errorf("%d records are left", len(all))
	}
	l.MaxBytes.Store(mddlog.DefaultMaxBytes)
	c.follow("", 0)
	ahead.Store(int64(mddlog.DefaultMaxIdle + time.Hour))
	check("silent, and nothing is new for cl3", "cl3")
	l.MaxIdle.Store(1 << 62)
	cl.must(fid.Root, "more", reg|0o644)
	check("silent, and may be", "cl3")
	cl.must(fid.Root, "and more", reg|0o644)
	l.MaxIdleCount.Store(1)
	check("far behind")
	if n := l.Size(); n != 0 || l.Mask() != 0 {
		t.Errorf("without users the log has %d bytes, and records %#x", n, l.Mask())
	}
}

// TestChangelogParameters: as lctl sets and reads them.
func TestChangelogParameters(t *testing.T) {
	c := newCluster(t, func(c *cluster) { c.stats = stats.NewRegistry() })
	began := time.Now().Unix()
	do := func(name, value string) (string, error) {
		t.Helper()
		nodes, err := c.stats.List("mdd."+testMDT+".changelog_"+name, false)
		if err != nil || len(nodes) != 1 {
			t.Fatalf("%s: %d parameters, %v", name, len(nodes), err)
		}
		if value == "" {
			text, _ := nodes[0].Text()
			for idle := time.Now().Unix() - began; idle > 0; idle-- { // The clock's second may have changed.
				text = strings.Replace(text, fmt.Sprintf("(%d)", idle), "(0)", 1)
			}
			return text, nil
		}
		return nodes[0].Do(value)
	}
	for _, s := range []struct{ name, value, want string }{
		{"mask", "", changelog.Default.String()}, {"current_mask", "", ""}, {"size", "", "0"}, {"gc", "", "1"}, {"max_mb", "", "4096"},
		{"max_idle_time", "", "2592000"}, {"max_idle_indexes", "", "2097446912"},
		{"register", "user=a mask=CREAT,UNLNK", "cl1-a"}, {"current_mask", "", "CREAT UNLNK"},
		{"users", "", "current_index: 0\nID                             index (idle) mask\ncl1-a                          0 (0) mask=CREAT,UNLNK"},
		{"register", " ", "cl2"}, {"mask", "MKDIR", ""}, {"current_mask", "", "CREAT MKDIR UNLNK"}, {"mask", "+RMDIR -MKDIR", ""}, {"mask", "", "RMDIR"},
		{"deregister", "a", "1"}, {"max_mb", "7", ""}, {"max_mb", "", "7"},
	} {
		if got, err := do(s.name, s.value); err != nil || got != s.want {
			t.Errorf("%s %q: %q, want %q: %v", s.name, s.value, got, s.want, err)
		}
	}
	for _, s := range [][2]string{{"register", "user=7"}, {"register", "user=cl7"}, {"register", "user=a,b"}, {"register", "x"}, {"register", "mask=OPEN"}, {"register", "mask=none"},
		{"register", "user=" + strings.Repeat("x", 17)}, {"deregister", "a"}, {"mask", "CREATE"}, {"gc", "2"}, {"max_mb", "0"}} {
		if _, err := do(s[0], s[1]); err == nil {
			t.Errorf("%s takes %q", s[0], s[1])
		}
	}
	c.restart(true)
	if got, _ := do("mask", ""); got != "RMDIR" {
		t.Errorf("after a crash the mask is %q", got)
	}
}

// TestForgetChangelogUsers: an MDT that comes from a backup has no users, and gives no number again.
func TestForgetChangelogUsers(t *testing.T) {
	c := newCluster(t)
	c.follow("", 0)
	c.client().must(fid.Root, "f", reg|0o644)
	c.halt(false)
	dev, err := memdev.Open(c.disk, memdev.Options{Specs: testSpecs()})
	if err != nil {
		t.Fatal(err)
	}
	tx := dev.Begin(env.New())
	if err := ForgetChangelogUsers(dev, TablesAt(2), tx); err != nil {
		t.Fatal(err)
	}
	if _, err := dev.Publish(tx); err != nil {
		t.Fatal(err)
	}
	if err := dev.Close(); err != nil {
		t.Fatal(err)
	}
	c.start()
	until(t, "the records go", func() bool { return len(records(t, c.kv)) == 0 })
	if name := c.follow("", 0); name != fmt.Sprintf("cl%d", 2+mddlog.RestoredUsers) {
		t.Errorf("a new user is %s", name)
	}
}
