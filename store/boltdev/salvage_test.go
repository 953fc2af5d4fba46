package boltdev

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
	"golang.org/x/sys/unix"
)

// small fills a site with few records, and returns it as a kill leaves it, and a Close.
func (s *site) small() (killed, closed *image) {
	d := s.open(false)
	s.change(d, 8)
	s.commit(d)
	before := s.model.clone()
	s.change(d, 20)
	s.commit(d)
	killed = s.capture(before)
	s.must(d.Close())
	return killed, s.capture(s.model.clone())
}

// logged opens a device to write, and returns its log too.
func (s *site) logged() (*Device, *bytes.Buffer) {
	o, log := s.options(false), &bytes.Buffer{}
	o.Log = slog.New(slog.NewTextHandler(log, nil))
	d, err := Open(o)
	s.must(err)
	s.Cleanup(func() { _ = d.Close() })
	return d, log
}

func TestMetaPages(t *testing.T) {
	s := newSite(t, 1)
	killed, closed := s.small()
	flip, zero := func(p []byte) { p[40] ^= 1 }, func(p []byte) { clear(p) }
	for _, c := range []struct {
		name         string
		image        *image
		newer        bool
		harm         func([]byte)
		copyBytes    int
		back, listed bool
	}{
		{"newer one flipped after a kill", killed, true, flip, len(killed.copy), true, true},
		{"newer one zeroed after a kill", killed, true, zero, len(killed.copy), true, true},
		{"older one zeroed after a kill", killed, false, zero, len(killed.copy), false, true},
		{"newer one flipped after Close", closed, true, flip, len(closed.copy), false, true},
		{"older one zeroed after Close", closed, false, zero, len(closed.copy), false, true},
		{"torn by a loss of power", killed, true, flip, lastCommitOffset, false, false},
		{"zeroed after a loss of power", killed, true, zero, lastCommitOffset, true, true},
		{"newer one flipped without meta.copy", killed, true, flip, 0, true, true},
		{"older one flipped without meta.copy", killed, false, flip, 0, false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t, 1)
			im, db := *c.image, bytes.Clone(c.image.db)
			metas, err := boltfile.ReadMetas(&boltfile.Pager{Mapped: db, Count: 2})
			s.must(err)
			c.harm(db[metas.Valid[map[bool]int{false: 1}[c.newer]].TxID%2*pageBytes:][:pageBytes])
			im.copy = im.copy[:c.copyBytes]
			if s.lay(&im, db); c.copyBytes == 0 {
				s.must(os.Remove(s.path(copyName)))
			}
			if c.newer {
				s.model = im.before
			}
			d := s.open(true)
			if found := s.verify(d); c.listed != (len(found) == 1) || c.listed && !strings.Contains(found[0].Cause, "meta page") {
				t.Errorf("found %v", found)
			}
			s.must(d.Close())
			for start := range 3 { // The note stays until it is taken.
				d, log := s.logged()
				note, back := d.RolledBack()
				if back != (c.back && start < 2) || back && note.Transno != d.Committed() || strings.Contains(log.String(), "meta page") != (start == 0) {
					t.Errorf("start %d: %v %v\n%s", start, note, back, log)
				}
				if s.whole(d); start == 1 {
					s.must(d.TakenNote())
				}
				s.must(d.Close())
			}
		})
	}
}

// After a loss of power meta.copy may describe the commit before the last. That does not make the damaged meta page the older one.
func TestOutdatedCopyDoesNotHideARollback(t *testing.T) {
	s := newSite(t, 1)
	d := s.open(false)
	outdated := s.capture(s.model).copy
	s.change(d, 20)
	s.commit(d)
	im, newer := s.capture(s.model), d.readers.current.Load().meta.TxID%2
	s.must(d.Close())
	im.copy = outdated
	clear(im.db[newer*pageBytes:][:pageBytes])
	s.lay(im, im.db)
	d, log := s.logged()
	if _, back := d.RolledBack(); !back {
		t.Errorf("a commit is lost unnoticed:\n%s", log)
	}
}

// The database has the cluster's keys, which the owner of the directory need not be allowed to read.
func TestRootKeepsTheDatabaseThatItServes(t *testing.T) {
	s := newSite(t, 1)
	if os.Geteuid() != 0 || os.Chown(s.dir, 1234, 1234) != nil {
		t.Skip("needs root")
	}
	_, err := s.open(false).Compact(t.Context(), nil)
	s.must(err)
	for _, name := range []string{dbName, copyName} {
		var st unix.Stat_t
		if s.must(unix.Stat(s.path(name), &st)); st.Uid != 0 {
			t.Errorf("%s belongs to user %d", name, st.Uid)
		}
	}
}

// The systemd unit of a process that mounts runs as root without CAP_CHOWN.
func TestRootThatCannotChangeOwners(t *testing.T) {
	s := newSite(t, 1)
	s.must(s.open(false).Close())
	for _, name := range []string{".", dbName, objectsName} {
		if os.Geteuid() != 0 || os.Chown(s.path(name), 1234, 1234) != nil {
			t.Skip("needs root")
		}
	}
	runtime.LockOSThread() // The thread ends with the test.
	header, sets := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
	s.must(unix.Capget(&header, &sets[0]))
	sets[0].Effective &^= 1 << unix.CAP_CHOWN
	s.must(unix.Capset(&header, &sets[0]))
	d := s.open(false)
	_, err := d.Compact(t.Context(), nil)
	s.must(errors.Join(err, d.Objects().Create([]fid.ObjectID{{ID: 1}})))
}

func TestListOfDamageIsBounded(t *testing.T) {
	found := make(damages, 2*maxDamages+2)
	for i := range found {
		key := number(uint64(i))
		found[i] = store.Damage{Table: "t", From: key, To: boltfile.After(key)}
	}
	all := found.merged()
	if len(all) > maxDamages || slices.ContainsFunc(found, func(d store.Damage) bool { return all.covering(d.From) == nil }) {
		t.Errorf("%d ranges, or a key is left out", len(all))
	}
}

func TestAnMDTThatFellBackIsRestored(t *testing.T) {
	s := newSite(t, 1)
	d := s.open(false)
	s.must(d.SetLabel(Label{FSName: "x", Kind: store.KindMDT}))
	old := s.capture(s.model)
	s.change(d, 20)
	s.must(d.Close())
	s.must(os.WriteFile(s.path(dbName), old.db, 0o600))
	d, err := Open(Options{Dir: s.dir, Reserve: 1})
	s.must(err)
	defer d.Close()
	if _, ok := d.RestoredFrom(); !ok {
		t.Error("an older meta.db has replaced the newer one unnoticed")
	}
}

// Two databases can have the same meta pages. The root in one's meta.copy must not replace the other's.
func TestAnotherDevicesCopyIsIgnored(t *testing.T) {
	s, other := newSite(t, 1), newSite(t, 1)
	o := other.options(false)
	o.Label.UUID = "v"
	d, err := Open(o)
	s.must(err)
	s.must(errors.Join(d.Close(), s.open(false).Close()))
	im := s.capture(s.model)
	im.copy = other.capture(s.model).copy
	s.lay(im, im.db)
	if d = s.open(true); d.Label().UUID != "u" {
		t.Errorf("%+v", d.Label())
	}
	s.whole(d)
}

func TestSalvageWithoutMetaPagesOrDatabase(t *testing.T) {
	s := newSite(t, 1)
	killed, closed := s.small()
	for name, c := range map[string]struct {
		image      *image
		copyBytes  int
		missing    bool
		back, lost bool
	}{
		"after Close":           {closed, len(closed.copy), false, false, false},
		"after a kill":          {killed, len(killed.copy), false, true, false},
		"after a loss of power": {killed, lastCommitOffset, false, true, false},
		"without meta.copy":     {killed, 0, false, true, false},
		"without meta.db":       {closed, len(closed.copy), true, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, 1)
			im, db := *c.image, bytes.Clone(c.image.db)
			clear(db[:2*pageBytes])
			im.copy = im.copy[:c.copyBytes]
			if s.lay(&im, db); c.missing {
				s.must(errors.Join(os.Remove(s.path(dbName)), os.Remove(s.path(objectsName))))
			}
			if _, err := Open(s.options(false)); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "strake check --repair --data "+s.dir) {
				t.Fatal(err)
			}
			if l, err := ReadLabel(s.dir); err != nil || string(l.FSKey) != "secret" {
				t.Fatal(l, err)
			}
			result, err := Salvage(s.dir, siteSpecs())
			s.must(err)
			d := s.open(false)
			if bad := s.read(d); c.lost != (len(bad) > 0) || result.RolledBack != c.back || d.firstOfStart>>store.CountBits < 2 {
				t.Errorf("%d keys are damaged, start %#x, %+v", len(bad), d.firstOfStart, result)
			}
			if kept, _ := os.ReadFile(result.Original); !c.missing && !bytes.Equal(kept, db) {
				t.Error("the original is not kept")
			}
		})
	}
}

// A flipped bit in a value costs that key alone, needs no rebuild, and is logged once.
func TestOneDamagedRecord(t *testing.T) {
	s := newSite(t, 1)
	d, key, e := s.open(false), siteKey(countsTable, 150), env.New()
	publish := func(fn func(*store.Tx)) {
		tx := &store.Tx{}
		fn(tx)
		_, err := d.Publish(tx)
		s.must(err)
	}
	s.change(d, 1)
	publish(func(tx *store.Tx) { tx.Put(countsTable, key, []byte("balance1")) })
	s.must(d.Close())
	im := s.capture(s.model)
	s.lay(im, bytes.ReplaceAll(im.db, []byte("balance1"), []byte("balance9")))
	d, log := s.logged()
	file := d.file
	damaged := func(when string) {
		if bad := s.read(d); len(bad) != 1 || !bytes.Equal(bad[0].From, key) || len(d.Damaged()) != 1 {
			t.Fatalf("%s: %d keys are damaged: %v", when, len(bad), d.Damaged())
		}
	}
	damaged("at first")
	if _, err := d.Compact(t.Context(), nil); !errors.Is(err, store.ErrDamaged) {
		t.Errorf("compaction: %v", err)
	}
	publish(func(tx *store.Tx) { tx.Delta(countsTable, key, number(1)) })
	damaged("with a delta")
	s.commit(d)
	damaged("with a committed delta")
	if _, err := d.Backup(t.Context(), BackupOptions{Path: t.TempDir() + "/backup"}); !errors.Is(err, store.ErrDamaged) || d.file != file {
		t.Errorf("backup: %v; rebuilt: %v", err, d.file != file)
	}
	_, err := d.Compact(t.Context(), nil)
	s.must(err)
	damaged("after a compaction")
	publish(func(tx *store.Tx) { tx.Delete(countsTable, key) })
	delete(s.model[countsTable], string(key))
	if _, err := d.Get(e, countsTable, key); !errors.Is(err, store.ErrNotFound) {
		t.Error(err)
	}
	s.commit(d)
	if s.whole(d); strings.Count(log.String(), "damaged records") != 1 {
		t.Error(log)
	}
}

// Pages rot under a device that runs, and a cut makes its map fault. Readers go on through the rebuild.
func TestDamageWhileServing(t *testing.T) {
	for name, harm := range map[string]func(*os.File, *state) error{
		"root page": func(f *os.File, s *state) error { return zeroPage(f, s.meta.Root) },
		"free list": func(f *os.File, s *state) error { return zeroPage(f, s.meta.Freelist) },
		"meta page": func(f *os.File, s *state) error { return zeroPage(f, s.meta.TxID%2) },
		"branch":    func(f *os.File, s *state) error { return zeroPage(f, s.tables[deepTable].RootID()) },
		"cut":       func(f *os.File, s *state) error { return f.Truncate(int64(s.meta.Pages / 2 * pageBytes)) },
	} {
		for _, verify := range []bool{false, true} {
			s := newSite(t, 1)
			d := s.open(false)
			s.change(d, 6)
			s.commit(d)
			s.must(harm(d.file, d.readers.current.Load()))
			if s.read(d); verify && len(s.verify(d)) == 0 && len(s.read(d)) > 0 {
				t.Errorf("%s: Verify finds nothing", name)
			}
			s.change(d, 6)
			var readers sync.WaitGroup
			readers.Go(func() { s.read(d) })
			s.commit(d)
			readers.Wait()
			s.must(d.Close())
			for _, key := range s.read(s.open(true)) {
				if _, there := s.model[key.Table][string(key.From)]; there && name != "cut" {
					t.Fatalf("%s: key %.8s of table %d is lost", name, key.From, key.Table)
				}
			}
		}
	}
}

// A commit that needs a rebuild waits while the disk has no room for one.
func TestRebuildWaitsForRoom(t *testing.T) {
	s := newSite(t, 1)
	if err := unix.Mount("tmpfs", s.dir, "tmpfs", 0, "size=32m"); err != nil {
		t.Skipf("no tmpfs: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(s.dir, unix.MNT_DETACH) })
	d := s.open(false)
	s.change(d, 1)
	s.commit(d)
	s.must(zeroPage(d.file, d.readers.current.Load().tables[deepTable].RootID()))
	d.writeMu.Lock()
	d.reservation.holdDatabase(d.file, d.dbBytes.Load(), 8<<20) // for the commit itself
	d.writeMu.Unlock()
	if err := os.WriteFile(s.path("filler"), make([]byte, 32<<20), 0o600); !isFull(err) {
		t.Fatal(err)
	}
	s.change(d, 20)
	for d.Hasten(d.Last()); !d.Stalled(); time.Sleep(time.Millisecond) {
		s.must(d.Err())
	}
	s.read(d)
	s.must(os.Remove(s.path("filler")))
	s.commit(d)
	s.read(d)
}

func zeroPage(f *os.File, id uint64) error {
	_, err := f.WriteAt(make([]byte, pageBytes), int64(id*pageBytes))
	return err
}

// A database without checksums is served as it is while there is no room for a copy, and gains them at a start that has room.
func TestOlderDatabaseGainsChecksums(t *testing.T) {
	s := newSite(t, 1)
	b, err := newBuilder(mustOpenDir(s, s.dir), dbName, 0, false)
	s.must(err)
	s.must(errors.Join(b.finish(&records{format: 3, label: s.options(false).Label}, 0), b.db.Close()))
	o := s.options(false)
	o.Reserve = 1 << 60
	d, err := Open(o)
	s.must(err)
	for _, every := range []int{1, 2} {
		s.change(d, every)
		s.commit(d)
	}
	if s.whole(d); d.readers.current.Load().summed || !d.Upgraded() {
		t.Fatal("it has checksums without room for them")
	}
	s.must(d.Close())
	d = s.open(false)
	s.change(d, 5)
	s.commit(d)
	s.read(d)
	_, err = d.Backup(t.Context(), BackupOptions{Path: t.TempDir() + "/backup"}) // It waits.
	s.must(err)
	s.must(d.Close())
	d = s.open(true)
	if s.whole(d); !d.readers.current.Load().summed {
		t.Fatal("it has no checksums")
	}
}

// The end of a file often has both the branch pages and the list of free pages.
func TestLeavesOutliveTheirBranchAndTheFreelist(t *testing.T) {
	s := newSite(t, 1)
	d := s.open(false)
	for range 3 {
		s.change(d, 2)
		s.commit(d)
	}
	s.must(d.Close())
	im := s.capture(s.model)
	x, err := examineUnlocked(s.options(true).withDefaults())
	s.must(err)
	gone := []uint64{x.meta.Freelist}
	for i := range x.tables {
		if root, err := x.tables[i].Root(); err == nil && !root.Leaf() {
			gone = append(gone, root.ID())
		}
	}
	if x.close(); len(gone) == 1 {
		t.Fatal("no table has a branch page")
	}
	for _, id := range gone {
		clear(im.db[id*pageBytes:][:pageBytes])
	}
	s.lay(im, im.db)
	_, err = Salvage(s.dir, s.options(false).Specs)
	s.must(err)
	d = s.open(false)
	s.must(d.ForgetDamage())
	s.whole(d)
}
