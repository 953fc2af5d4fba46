package mdt

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

var checkKey = []byte("0123456789abcdef")

// broken is a device with a small tree on it that nobody serves:
//
//	/dir/ (a folder) with file, fifo, sub/ (a folder) with deep; /two with one inode named twice, /big with a large xattr, /small with data
type broken struct {
	t    *testing.T
	dev  store.Device
	tb   Tables
	fids map[string]fid.FID
	// child and folder are read for a change.
	child, folder record.Inode
}

func newBroken(t *testing.T) *broken {
	c := newCluster(t)
	b := &broken{t: t, tb: TablesAt(2), fids: map[string]fid.FID{}}
	b.fill(c.client())
	c.halt(false)
	dev, err := memdev.Open(c.disk, memdev.Options{Specs: testSpecs()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dev.Close() })
	b.dev = dev
	if p := problemsOf(t, dev, b.tb, checkKey); len(p) > 0 {
		t.Fatalf("before anything is broken: %+v", p[0])
	}
	return b
}

// fill makes the tree.
func (b *broken) fill(cl *client) {
	b.t.Helper()
	put := func(name string, folder fid.FID, mode uint32) fid.FID {
		b.fids[name] = cl.must(folder, name, mode)
		return b.fids[name]
	}
	d := put("dir", fid.Root, dir|0o755)
	put("file", d, reg|0o644)
	put("fifo", d, attr.TypeFifo|0o644)
	put("deep", put("sub", d, dir|0o755), reg|0o600)
	put("two", fid.Root, reg|0o644)
	if _, err := cl.link(root, b.fids["two"], d, "two-again"); err != nil {
		b.t.Fatal(err)
	}
	small, handle := cl.small("small", smallEnd)
	got(cl.bring(lastOf(small, handle, bytesAt(0, 9000, 1))))(b.t)
	b.fids["small"] = small
	put("big", fid.Root, reg|0o644)
	if _, err := cl.xattr(wire.OpSetxattr, root, b.fids["big"], "trusted.x", bytes.Repeat([]byte("x"), 9000), 0); err != nil {
		b.t.Fatal(err)
	}
}

func (b *broken) publish(fn func(tx *store.Tx, o *mdd.Txn)) {
	b.t.Helper()
	ns, err := mdd.New(b.dev, mdd.Tables(b.tb), checkKey, b.dev.Publish)
	if err != nil {
		b.t.Fatal(err)
	}
	o := ns.NewTxn()
	o.Begin(mdd.Origin{Now: attr.TimeOf(time.Now())})
	fn(o.Tx, o)
	if _, err := b.dev.Publish(o.Tx); err != nil {
		b.t.Fatal(err)
	}
}

// edit changes an inode's record.
func (b *broken) edit(name string, fn func(n *record.Inode)) {
	b.publish(func(_ *store.Tx, o *mdd.Txn) {
		if err := o.Get(b.fids[name], &b.child); err != nil {
			b.t.Fatal(err)
		}
		fn(&b.child)
		o.Put(&b.child)
	})
}

// drop removes an entry and nothing else; counted removes it from its folder's figures too.
func (b *broken) drop(folder fid.FID, name string, counted bool) {
	b.publish(func(_ *store.Tx, o *mdd.Txn) {
		d, _, err := o.Lookup(folder, []byte(name))
		if err != nil {
			b.t.Fatal(err)
		}
		o.RemoveEntry(folder, &d)
		if counted {
			if err := o.Get(folder, &b.folder); err != nil {
				b.t.Fatal(err)
			}
			nlink := int32(0)
			if d.IsDir() {
				nlink = -1
			}
			o.UpdateDir(&b.folder, nlink, -1)
		}
	})
}

func (b *broken) key(name string) []byte { return b.fids[name].AppendKey(nil) }

// enter puts an entry, counted, at the place that its name has, or at another.
func (b *broken) enter(folder fid.FID, d record.Dirent, cookie uint64) {
	b.publish(func(_ *store.Tx, o *mdd.Txn) {
		d.Cookie = cookie
		if cookie == 0 {
			_, s, _ := o.Lookup(folder, d.Name)
			d.Cookie = s.Cookie
		}
		o.PutEntry(folder, &d)
		if o.Get(folder, &b.folder) == nil {
			nlink := int32(0)
			if d.IsDir() {
				nlink = 1
			}
			o.UpdateDir(&b.folder, nlink, 1)
		}
	})
}

func (b *broken) kinds() []string {
	var kinds []string
	for _, p := range problemsOf(b.t, b.dev, b.tb, checkKey) {
		kinds = append(kinds, string(p.Kind))
	}
	slices.Sort(kinds)
	return kinds
}

// mend repairs in rounds, as server/check does.
func (b *broken) mend() {
	b.t.Helper()
	r, err := NewRepairer(b.dev, b.tb, checkKey)
	if err != nil {
		b.t.Fatal(err)
	}
	for range 8 {
		problems := slices.DeleteFunc(problemsOf(b.t, b.dev, b.tb, checkKey), func(p *Problem) bool { return p.Lost })
		if len(problems) == 0 {
			return
		}
		structural := slices.ContainsFunc(problems, (*Problem).Structural)
		if err := r.Prepare(problems); err != nil {
			b.t.Fatal(err)
		}
		for _, p := range problems {
			if structural && !p.Structural() {
				continue
			}
			if done, err := r.Fix(context.Background(), p); err != nil || done == "" {
				b.t.Fatalf("%s: %q, %v", p.Kind, done, err)
			}
		}
	}
	b.t.Errorf("after repairs: %v", b.kinds())
}

const fileKind, dirKind = attr.TypeFile >> 12, attr.TypeDir >> 12

// damage is something that is broken, and the kinds of problems that it is found as.
type damage struct {
	damage func(b *broken)
	kinds  string
}

func damages() map[string]damage {
	stranger := fid.FID{Seq: fid.SeqFirst, OID: 77777}
	return map[string]damage{
		"a piece of data goes": {func(b *broken) {
			b.publish(func(tx *store.Tx, o *mdd.Txn) { tx.Delete(b.tb.Data, o.PieceKey(b.fids["small"], 2)) })
		}, "data-on-mdt"},
		"pieces that nobody lists": {func(b *broken) {
			b.publish(func(tx *store.Tx, o *mdd.Txn) {
				for _, f := range []fid.FID{b.fids["small"], stranger} {
					tx.Put(b.tb.Data, o.PieceKey(f, 8), []byte("x"))
					tx.Put(b.tb.Data, o.PieceKey(f, 9), []byte("x"))
				}
			})
		}, "data-on-mdt data-on-mdt"},
		"the key of a piece": {func(b *broken) {
			b.publish(func(tx *store.Tx, _ *mdd.Txn) { tx.Put(b.tb.Data, b.key("small"), []byte("x")) })
		}, "bad-record"},
		"what an inode says of its data": {func(b *broken) {
			b.edit("small", func(n *record.Inode) { n.SetData(env.New(), &record.Data{Size: layout.MaxOnMDT + 1}) })
		}, "bad-record"},
		"the bytes that are charged": {func(b *broken) {
			b.publish(func(tx *store.Tx, _ *mdd.Txn) {
				tx.Delta(b.tb.Usage, quota.Owner{UID: 5}.AppendKey(nil), quota.Usage{Bytes: 4096}.Append(nil))
			})
		}, "usage"},
		"an inode's record goes": {func(b *broken) { b.publish(func(tx *store.Tx, _ *mdd.Txn) { tx.Delete(b.tb.Inode, b.key("file")) }) }, "dangling-entry"},
		"a folder's record goes": {func(b *broken) { b.publish(func(tx *store.Tx, _ *mdd.Txn) { tx.Delete(b.tb.Inode, b.key("sub")) }) }, "missing-folder"},
		"a name goes":            {func(b *broken) { b.drop(b.fids["dir"], "file", true) }, "lost-inode"},
		"a name goes uncounted":  {func(b *broken) { b.drop(b.fids["dir"], "file", false) }, "entry-count lost-inode"},
		"a folder's name goes":   {func(b *broken) { b.drop(b.fids["dir"], "sub", true) }, "lost-inode"},
		"one of two names goes":  {func(b *broken) { b.drop(b.fids["dir"], "two-again", true) }, "link-count parent-links"},
		"a link count":           {func(b *broken) { b.edit("file", func(n *record.Inode) { n.Nlink = 7 }) }, "link-count"},
		"a link count of 0":      {func(b *broken) { b.edit("two", func(n *record.Inode) { n.Nlink = 0 }) }, "link-count"},
		"a folder's links":       {func(b *broken) { b.edit("dir", func(n *record.Inode) { n.Nlink = 9 }) }, "link-count"},
		"a folder's count":       {func(b *broken) { b.edit("dir", func(n *record.Inode) { n.Entries = 3 }) }, "entry-count"},
		"parent links": {func(b *broken) {
			b.edit("file", func(n *record.Inode) {
				n.Links = record.AppendLink(nil, record.Link{Dir: fid.Root, Name: []byte("no")})
			})
		}, "parent-links"},
		"no parent links": {func(b *broken) { b.edit("sub", func(n *record.Inode) { n.Links = nil }) }, "parent-links"},
		"an entry of nothing": {func(b *broken) {
			b.enter(fid.Root, record.Dirent{Kind: fileKind, Child: stranger, Name: []byte("x")}, 0)
		}, "dangling-entry"},
		"an entry's type":           {func(b *broken) { b.retype("fifo") }, "entry-type"},
		"an entry at a wrong place": {func(b *broken) { b.misplace("file") }, "entry-place"},
		"a run without a beginning": {func(b *broken) { b.ordinal("file") }, "entry-place"},
		"a name twice":              {func(b *broken) { b.twice("file") }, "bad-entry link-count parent-links"},
		"an entry that leads to root": {func(b *broken) {
			b.enter(b.fids["dir"], record.Dirent{Kind: dirKind, Child: fid.Root, Name: []byte("up")}, 0)
		}, "bad-entry"},
		"a name with a slash": {func(b *broken) {
			b.enter(b.fids["dir"], record.Dirent{Kind: fileKind, Child: b.fids["two"], Name: []byte("a/b")}, 0)
		}, "bad-entry link-count parent-links"},
		"a folder with two names": {func(b *broken) {
			b.enter(fid.Root, record.Dirent{Kind: dirKind, Child: b.fids["sub"], Name: []byte("sub2")}, 0)
		}, "folder-names parent-links"},
		"a circle": {func(b *broken) {
			b.drop(fid.Root, "dir", true)
			b.enter(b.fids["sub"], record.Dirent{Kind: dirKind, Child: b.fids["dir"], Name: []byte("dir")}, 0)
			b.edit("dir", func(n *record.Inode) {
				n.Links = record.AppendLink(nil, record.Link{Dir: b.fids["sub"], Name: []byte("dir")})
			})
		}, "folder-circle"},
		"entries of a file": {func(b *broken) {
			b.enter(b.fids["file"], record.Dirent{Kind: fileKind, Child: b.fids["two"], Name: []byte("x")}, 0)
		}, "link-count not-a-folder parent-links"},
		"an orphan record too many":   {func(b *broken) { b.publish(func(_ *store.Tx, o *mdd.Txn) { o.PutOrphan(b.fids["file"]) }) }, "orphan-record"},
		"an orphan record of nothing": {func(b *broken) { b.publish(func(_ *store.Tx, o *mdd.Txn) { o.PutOrphan(stranger) }) }, "orphan-record"},
		"unlinked without a record": {func(b *broken) {
			b.drop(b.fids["dir"], "file", true)
			b.edit("file", func(n *record.Inode) { n.Nlink, n.Links = 0, nil })
		}, "orphan-record"},
		"a large xattr goes": {func(b *broken) {
			b.publish(func(tx *store.Tx, _ *mdd.Txn) { tx.Delete(b.tb.Xattr, append(b.key("big"), "trusted.x"...)) })
		}, "xattr"},
		"a large xattr of nobody": {func(b *broken) {
			b.publish(func(tx *store.Tx, _ *mdd.Txn) { tx.Put(b.tb.Xattr, append(b.key("file"), "trusted.y"...), []byte("v")) })
		}, "xattr"},
		"an inode's first byte": {func(b *broken) { b.corrupt("file", 0, 0) }, "bad-record"},
		"an inode's sections":   {func(b *broken) { b.corrupt("file", record.InodeFixed, 0xee) }, "bad-record"},
		"a root without record": {func(b *broken) {
			b.publish(func(tx *store.Tx, _ *mdd.Txn) { tx.Delete(b.tb.Inode, fid.Root.AppendKey(nil)) })
		}, "missing-root"},
		"an entry's record": {func(b *broken) {
			b.publish(func(tx *store.Tx, o *mdd.Txn) {
				d, _, _ := o.Lookup(b.fids["dir"], []byte("file"))
				tx.Put(b.tb.Dirent, record.AppendDirentKey(nil, b.fids["dir"], d.Cookie), []byte("\x00hort"))
			})
		}, "bad-record lost-inode"},
		"a content stamp": {func(b *broken) {
			b.edit("dir", func(n *record.Inode) { n.Content.Transno = 1 })
		}, "content-stamp"},
		"the next sequence": {func(b *broken) {
			b.publish(func(tx *store.Tx, o *mdd.Txn) {
				_ = b.dev.Scan(o.Env, b.tb.Sequence, nil, nil, func(k, _ []byte) bool { tx.Delete(b.tb.Sequence, bytes.Clone(k)); return true })
			})
		}, "sequence"},
		"use of a sequence": {func(b *broken) {
			b.publish(func(tx *store.Tx, o *mdd.Txn) {
				key, v := (&record.Sequence{Seq: b.fids["dir"].Seq}).Encode()
				tx.Put(b.tb.Sequence, key, v)
			})
		}, strings.Repeat("sequence ", 8)},
	}
}

// lostAfter is the kind of problem that no repair of a damage can end.
func lostAfter(damage string) string {
	switch damage {
	case "a piece of data goes":
		return "data-on-mdt"
	case "a large xattr goes":
		return "xattr"
	case "an inode's record goes", "an entry of nothing", "an inode's first byte", "an inode's sections", "what an inode says of its data":
		return "damaged-file"
	}
	return ""
}

func TestEveryDamageIsFoundAndMended(t *testing.T) {
	for name, c := range damages() {
		t.Run(name, func(t *testing.T) {
			b := newBroken(t)
			c.damage(b)
			if got, want := strings.Join(b.kinds(), " "), strings.TrimSpace(c.kinds); got != want {
				for _, p := range problemsOf(t, b.dev, b.tb, checkKey) {
					t.Logf("%+v", *p)
				}
				t.Fatalf("found %q, want %q", got, want)
			}
			b.mend()
			b.mend() // There is nothing left to do.
			if got := strings.Join(b.kinds(), " "); got != lostAfter(name) {
				t.Errorf("left: %q, want %q", got, lostAfter(name))
			}
		})
	}
}

func (b *broken) retype(name string) {
	b.publish(func(_ *store.Tx, o *mdd.Txn) {
		d, _, err := o.Lookup(b.fids["dir"], []byte(name))
		if err != nil {
			b.t.Fatal(err)
		}
		d.Kind = fileKind
		o.PutEntryAsIs(b.fids["dir"], &d)
	})
}

func (b *broken) move(name string, to func(cookie uint64) uint64, keep bool) {
	b.publish(func(_ *store.Tx, o *mdd.Txn) {
		d, _, err := o.Lookup(b.fids["dir"], []byte(name))
		if err != nil {
			b.t.Fatal(err)
		}
		if !keep {
			o.RemoveEntry(b.fids["dir"], &d)
		}
		if keep {
			first := d
			first.Run = true
			o.PutEntryAsIs(b.fids["dir"], &first)
		}
		d.Cookie = to(d.Cookie)
		o.PutEntryAsIs(b.fids["dir"], &d)
		if keep {
			if err := o.Get(b.fids["dir"], &b.folder); err != nil {
				b.t.Fatal(err)
			}
			o.UpdateDir(&b.folder, 0, 1)
		}
	})
}

func (b *broken) misplace(name string) {
	b.move(name, func(c uint64) uint64 { return c ^ 1<<40 }, false)
}
func (b *broken) ordinal(name string) { b.move(name, func(c uint64) uint64 { return c + 3 }, false) }
func (b *broken) twice(name string)   { b.move(name, func(c uint64) uint64 { return c + 1 }, true) }

func (b *broken) corrupt(name string, at int, with byte) {
	b.publish(func(tx *store.Tx, o *mdd.Txn) {
		v, err := b.dev.Get(o.Env, b.tb.Inode, b.key(name))
		if err != nil {
			b.t.Fatal(err)
		}
		v = bytes.Clone(v)
		v[at] = with
		tx.Put(b.tb.Inode, b.key(name), v)
	})
}

// TestRecordsOfALaterVersionStay: a checker that is too old changes nothing that it does not know.
func TestRecordsOfALaterVersionStay(t *testing.T) {
	b := newBroken(t)
	b.corrupt("file", 0, record.InodeVersion+1)
	problems := problemsOf(t, b.dev, b.tb, checkKey)
	r, err := NewRepairer(b.dev, b.tb, checkKey)
	if err != nil || len(problems) != 1 || r.Prepare(problems) != nil {
		t.Fatal(err, problems)
	}
	if _, err := r.Fix(context.Background(), problems[0]); !errors.Is(err, ErrNotRepaired) {
		t.Errorf("a record of version 2: %v", err)
	}
	if got := b.kinds(); len(got) != 1 {
		t.Errorf("after it: %v", got)
	}
}

// FuzzCheck: whatever stands in the tables, the checker ends and a repair leaves something that it can check.
func FuzzCheck(f *testing.F) {
	f.Add(byte(0), fid.Root.AppendKey(nil), []byte{1})
	f.Add(byte(1), record.AppendDirentKey(nil, fid.Root, 1<<20), bytes.Repeat([]byte{1}, 40))
	f.Add(byte(4), binary.BigEndian.AppendUint64(nil, 7), bytes.Repeat([]byte{1}, 300))
	f.Fuzz(func(t *testing.T, table byte, key, value []byte) {
		if len(key) == 0 || len(key) > 1000 {
			return
		}
		dev, err := memdev.Open(memdev.NewDisk(), memdev.Options{Specs: testSpecs(), CommitInterval: -1})
		if err != nil {
			t.Fatal(err)
		}
		defer dev.Close()
		tx := dev.Begin(env.New())
		tx.Put(store.Table(2+table%5), key, value)
		if _, err := dev.Publish(tx); err != nil {
			t.Fatal(err)
		}
		r, err := NewRepairer(dev, TablesAt(2), checkKey)
		if err != nil {
			t.Fatal(err)
		}
		for range 6 {
			problems, err := NewChecker(CheckOptions{Records: target.DeviceRecords{KV: dev}, Tables: TablesAt(2), Key: checkKey}).Check(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			if err := r.Prepare(problems); err != nil {
				t.Fatal(err)
			}
			for _, p := range problems {
				if _, err := r.Fix(context.Background(), p); err != nil && !errors.Is(err, ErrNotRepaired) {
					t.Fatal(fmt.Errorf("%+v: %w", *p, err))
				}
			}
		}
	})
}
