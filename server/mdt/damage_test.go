package mdt

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// decayed is the tree of broken on a running target whose device loses records.
type decayed struct {
	*broken
	rotting
	c  *cluster
	cl *client
}

func newDecayed(t *testing.T) *decayed {
	d := &decayed{}
	d.c = newCluster(t, d.install)
	d.broken = &broken{t: t, dev: d.c.kv, tb: TablesAt(2), fids: map[string]fid.FID{}}
	d.cl = d.c.client()
	d.fill(d.cl)
	return d
}

func (d *decayed) restart() {
	d.cl.close()
	d.c.restart(false)
	d.cl = d.c.client()
}

func (d *decayed) entryKey(folder, name string) []byte {
	return record.AppendDirentKey(nil, d.fids[folder], d.c.h.ns.Key.Hash([]byte(name)).Cookie(0))
}

// listing is the sorted names of /dir.
func (d *decayed) listing(plus bool) (string, error) {
	all, err := d.cl.list(d.fids["dir"], 4096, plus, nil)
	list := slices.DeleteFunc(names(all), func(name string) bool { return name[0] == '.' })
	slices.Sort(list)
	return strings.Join(list, " "), err
}

func (d *decayed) wantListing(want string) {
	d.t.Helper()
	for _, plus := range []bool{false, true} {
		if list, err := d.listing(plus); list != want || err != nil {
			d.t.Errorf("listing with attributes %v: %q, %v; want %q", plus, list, err, want)
		}
	}
}

// scrub makes a pass, rechecks the ledger, and returns the paths of what stays in it.
func (d *decayed) scrub() string {
	d.t.Helper()
	s := d.c.h.Scrub()
	for cursor := []byte(nil); ; {
		var err error
		if cursor, _, err = s.Verify(d.t.Context(), cursor); err != nil {
			d.t.Fatal(err)
		} else if cursor == nil {
			return d.ledger()
		}
	}
}

func (d *decayed) ledger() string {
	d.t.Helper()
	s := d.c.h.Scrub()
	var paths []string
	for _, entry := range s.Ledger().Entries() {
		if !got(s.Recheck(d.t.Context(), entry))(d.t) {
			s.Ledger().Forget(entry.Key)
			continue
		}
		var r wirepb.PathReply
		err := d.cl.do(wire.OpPath, &wirepb.PathRequest{Caller: root.pb(), Seq: uint64(entry.File.Seq), Oid: entry.File.OID}, &r)
		if err != nil || entry.Kind != scrub.KindRecord {
			d.t.Fatalf("path of %+v: %v", entry, err)
		}
		paths = append(paths, string(r.Paths[0]))
	}
	slices.Sort(paths)
	return strings.Join(paths, " ")
}

// inodeLosses are the ways in which the inode of /dir/file is lost.
func inodeLosses() map[string]func(*decayed) {
	remove := func(d *decayed) { d.publish(func(tx *store.Tx, _ *mdd.Txn) { tx.Delete(d.tb.Inode, d.key("file")) }) }
	return map[string]func(*decayed){
		"damaged":     func(d *decayed) { d.loseKey(d.tb.Inode, d.key("file")) },
		"undecodable": func(d *decayed) { d.corrupt("file", 0, 0x41) },
		"absent":      remove,
		"repaired":    func(d *decayed) { remove(d); d.mend() },
	}
}

func TestDamagedInodeCostsOneFile(t *testing.T) {
	for name, lose := range inodeLosses() {
		for _, how := range []string{"unlink", "rename"} {
			t.Run(name+"/"+how, func(t *testing.T) {
				d := newDecayed(t)
				folder, file := d.fids["dir"], d.fids["file"]
				lose(d)
				_, err := d.cl.lookup(root, folder, "file")
				wantKind(t, "lookup", err, status.IO)
				d.restart()
				if list := d.ledger(); list != "dir/file" {
					t.Errorf("the ledger has %q", list)
				}
				_, err = d.cl.getattr(file)
				wantKind(t, "getattr", err, status.IO)
				_, err = d.cl.open(root, file, posix.ORdwr)
				wantKind(t, "open", err, status.IO)
				_, err = d.cl.rename(root, folder, "file", folder, "other", 0)
				wantKind(t, "rename", err, status.IO)
				d.wantListing("fifo file sub two-again")
				knowing := d.c.client(func(o *rpc.ImportOptions) { o.Features |= wire.FeatureDamaged })
				if r := got(knowing.lookup(root, folder, "file"))(t); !r.Damaged || fidOf(r.Attr) != file || r.Attr.Mode != reg || len(r.Locks) > 0 {
					t.Errorf("the stand-in is %v", r)
				}
				if r := got(knowing.lookup(root, folder, "fifo"))(t); r.Damaged {
					t.Errorf("a healthy inode is %v", r)
				}
				if how == "unlink" {
					got(d.cl.unlink(root, folder, "file", false))(t)
					d.wantListing("fifo sub two-again")
				} else {
					got(d.cl.rename(root, folder, "fifo", folder, "file", 0))(t)
					d.wantListing("file sub two-again")
				}
				_, err = d.cl.getattr(file)
				wantKind(t, "getattr of what is removed", err, status.Stale)
				if list := d.scrub(); list != "" {
					t.Errorf("afterwards the ledger has %q", list)
				}
				if kinds := strings.Join(d.kinds(), " "); kinds != "usage" && kinds != "" { // Nobody knows whom the file was charged to.
					t.Errorf("afterwards a check finds %s", kinds)
				}
			})
		}
	}
}

func TestRemovalOfDamagedInodeIsChecked(t *testing.T) {
	d := newDecayed(t)
	folder := d.fids["dir"]
	d.loseKey(d.tb.Inode, d.key("file"))
	d.loseKey(d.tb.Inode, d.key("sub"))
	owner, other := who{uid: 7, gid: 7}, who{uid: 8, gid: 8}
	_, err := d.cl.unlink(other, folder, "file", false)
	wantKind(t, "without write permission", err, status.Access)
	got(d.cl.setattr(root, folder, attr.ValidMode|attr.ValidUID, &wirepb.Attr{Mode: 0o1777, Uid: owner.uid}, 0))(t)
	_, err = d.cl.unlink(other, folder, "file", false)
	wantKind(t, "in a sticky directory", err, status.Perm)
	_, err = d.cl.unlink(owner, folder, "file", true)
	wantKind(t, "rmdir of a file", err, status.NotDir)
	got(d.cl.unlink(owner, folder, "file", false))(t)
	_, err = d.cl.unlink(root, folder, "sub", true)
	wantKind(t, "a directory with entries", err, status.NotEmpty)
	empty := d.cl.must(folder, "empty", dir|0o755)
	d.loseKey(d.tb.Inode, empty.AppendKey(nil))
	got(d.cl.unlink(root, folder, "empty", true))(t)
	if a := got(d.cl.getattr(folder))(t).Attr; a.Nlink != 3 {
		t.Errorf("the directory has %d links", a.Nlink)
	}
}

func TestScrubFindsEveryFileThatFails(t *testing.T) {
	d := newDecayed(t)
	for i := range mdd.StepRecords + 1 { // More than one step.
		if i == 0 || !testing.Short() {
			d.cl.must(d.fids["sub"], fmt.Sprint(i), attr.TypeFifo|0o600)
		}
	}
	if list := d.scrub(); list != "" {
		t.Fatalf("without damage: %q", list)
	}
	d.lose(d.tb.Inode, d.key("file"), d.key("deep")) // A page with file, fifo and sub.
	d.loseKey(d.tb.Data, append(d.key("small"), 0, 2))
	d.publish(func(tx *store.Tx, o *mdd.Txn) { tx.Delete(d.tb.Xattr, o.XattrKey(d.fids["big"], []byte("trusted.x"))) })
	if list := d.scrub(); list != "big dir/fifo dir/file dir/sub small" {
		t.Errorf("the ledger has %q", list)
	}
}

func TestLostPartsFailUntilTheyAreReplaced(t *testing.T) {
	for _, repaired := range []bool{false, true} {
		d := newDecayed(t)
		small, big := d.fids["small"], d.fids["big"]
		piece, value := append(d.key("small"), 0, 2), append(d.key("big"), "trusted.x"...)
		if repaired {
			d.publish(func(tx *store.Tx, _ *mdd.Txn) { tx.Delete(d.tb.Data, piece); tx.Delete(d.tb.Xattr, value) })
			d.mend()
		} else {
			d.loseKey(d.tb.Data, piece)
			d.loseKey(d.tb.Xattr, value)
		}
		_, err := d.cl.readData(root, small, 0, mib)
		wantKind(t, "read", err, status.IO)
		_, err = d.cl.xattr(wire.OpGetxattr, root, big, "trusted.x", nil, 0)
		wantKind(t, "getxattr", err, status.IO)
		if list := d.ledger(); list != "big small" {
			t.Errorf("the ledger has %q", list)
		}
		got(d.cl.open(root, small, posix.ORdwr))(t)
		_, err = d.cl.bring(dataOf(small, bytesAt(5000, 10, 2)))
		wantKind(t, "a write into the lost bytes", err, status.IO)
		got(d.cl.bring(dataOf(small, bytesAt(0, 9000, 3))))(t)
		d.cl.wantData(small, bytes.Repeat([]byte{3}, 9000))
		got(d.cl.xattr(wire.OpRemovexattr, root, big, "trusted.x", nil, 0))(t)
		if list := d.ledger(); list != "" {
			t.Errorf("afterwards the ledger has %q", list)
		}
	}
}

func TestDamagedEntriesAreRebuilt(t *testing.T) {
	for name, lose := range map[string]func(*decayed){
		"one":           func(d *decayed) { d.loseKey(d.tb.Dirent, d.entryKey("dir", "file")) },
		"a second name": func(d *decayed) { d.loseKey(d.tb.Dirent, d.entryKey("dir", "two-again")) },
		"all":           func(d *decayed) { d.lose(d.tb.Dirent, nil, nil) },
		"undecodable": func(d *decayed) {
			d.publish(func(tx *store.Tx, _ *mdd.Txn) { tx.Put(d.tb.Dirent, d.entryKey("dir", "file"), []byte("x")) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDecayed(t)
			lose(d)
			d.wantListing("fifo file sub two-again")
			d.restart()
			_, err := d.cl.lookup(root, d.fids["dir"], "absent")
			wantKind(t, "an absent name", err, status.NotExist)
			fresh := d.cl.must(d.fids["dir"], "fresh", dir|0o755)
			d.cl.must(fresh, "inside", reg|0o644)
			got(d.cl.unlink(root, d.fids["dir"], "file", false))(t)
			d.wantListing("fifo fresh sub two-again")
			if list := d.scrub(); list != "" {
				t.Errorf("the ledger has %q", list)
			}
		})
	}
}

func TestListingThatLacksEntriesEndsWithAnError(t *testing.T) {
	d := newDecayed(t)
	d.lose(d.tb.Dirent, d.key("dir"), d.key("sub"))
	d.loseKey(d.tb.Inode, d.key("file"))
	for _, plus := range []bool{false, true} {
		list, err := d.listing(plus)
		if wantKind(t, "listing", err, status.IO); list != "fifo sub two-again" {
			t.Errorf("before the error: %q", list)
		}
		_, err = d.cl.lookup(root, d.fids["dir"], "file")
		wantKind(t, "the lost name", err, status.IO)
		got(d.cl.lookup(root, d.fids["dir"], "fifo"))(t)
		d.restart()
	}
	if list := d.ledger(); list != "dir" {
		t.Errorf("the ledger has %q", list)
	}
}

// TestStartWithDamagedTable: a target that starts works, whatever table is lost from the last inode on.
func TestStartWithDamagedTable(t *testing.T) {
	for table, spec := range testSpecs() {
		t.Run(spec.Name, func(t *testing.T) {
			d := newDecayed(t)
			open := got(d.cl.make(root, fid.Root, "open", reg|0o644, withOpen(posix.ORdwr)))(t)
			got(d.cl.unlink(root, fid.Root, "open", false))(t)
			var from []byte
			if spec.Name == "inode" {
				from = fidOf(open.Attr).AppendKey(nil)
			}
			d.lose(store.Table(table), from, nil)
			if err := d.cl.closeFile(fidOf(open.Attr), open.Handle, nil); err != nil {
				t.Errorf("close: %v", err)
			}
			switch spec.Name {
			case "sequence", "changelog", "changelog_users":
				_, err := New(Options{Name: testMDT, Device: d.c.kv, Tables: d.tb, Key: checkKey, Objects: d.c.set})
				if !errors.Is(err, store.ErrDamaged) {
					t.Errorf("the start: %v", err)
				}
				return
			case "ost_last_used", "kept_objects": // Package server asks osp.Set.Verify first.
				return
			}
			d.restart()
			f, handle := d.cl.small("new", smallEnd)
			got(d.cl.bring(lastOf(f, handle, bytesAt(0, 9000, 4))))(t)
			d.cl.wantData(f, bytes.Repeat([]byte{4}, 9000))
			got(d.cl.unlink(root, d.fids["dir"], "file", false))(t)
			d.wantListing("fifo sub two-again")
			if n := d.c.h.usage.Count(); spec.Name == "usage" && n != 9 {
				t.Errorf("%d inodes are counted", n)
			}
		})
	}
}

func TestRepairRestoresNames(t *testing.T) {
	b := newBroken(t)
	for _, name := range []string{"file", "sub", "two-again"} {
		b.drop(b.fids["dir"], name, false)
	}
	b.publish(func(tx *store.Tx, _ *mdd.Txn) { tx.Delete(b.tb.Inode, fid.Root.AppendKey(nil)) })
	b.mend()
	for path, name := range map[string]string{"dir/file": "file", "dir/sub/deep": "deep", "dir/two-again": "two", "two": "two", "lost+found": ""} {
		f, err := Find(t.Context(), target.DeviceRecords{KV: b.dev}, b.tb, checkKey, path)
		if name == "" && !errors.Is(err, store.ErrNotFound) || name != "" && (err != nil || f != b.fids[name]) {
			t.Errorf("%s is %v, %v", path, f, err)
		}
	}
}

func TestRepairKeepsFilesThatCanBeRead(t *testing.T) {
	d := newDecayed(t)
	d.edit("small", func(n *record.Inode) { n.Xattrs = []byte{0xff} })
	d.edit("dir", func(n *record.Inode) { n.DefaultLayout = []byte{0xff} })
	for range 2 { // Before the repair, and after it.
		d.cl.wantData(d.fids["small"], bytes.Repeat([]byte{1}, 9000))
		if a := got(d.cl.getattr(d.fids["dir"]))(t).Attr; a.Mode != dir|0o755 {
			t.Errorf("the directory has mode %o", a.Mode)
		}
		d.mend()
	}
}

func TestBrowseMeetsDamageAsClientsDo(t *testing.T) {
	d := newDecayed(t)
	d.loseKey(d.tb.Dirent, d.entryKey("dir", "sub"))
	if b, err := d.c.h.Browse("dir/sub", 0, 10); err != nil || len(b.Below) != 1 {
		t.Errorf("through an entry that can be rebuilt: %+v, %v", b, err)
	}
	inodeLosses()["repaired"](d)
	if _, err := d.c.h.Browse("dir/file", 0, 10); !mdd.IsDamaged(err) {
		t.Errorf("a lost file: %v", err)
	}
	d.loseKey(d.tb.Dirent, d.entryKey("dir", "fifo"))
	d.loseKey(d.tb.Inode, d.key("fifo"))
	d.scrub()
	if _, err := d.c.h.Browse("dir", 0, 10); !mdd.IsDamaged(err) {
		t.Errorf("a directory that has lost an entry: %v", err)
	}
}
