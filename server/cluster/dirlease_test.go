package cluster_test

import (
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/client/session"
	"github.com/strakefs/strake/internal/client/writeback"
)

func (s *cluster) mdtLockFigure(name string) int {
	return statsValue(s.t, s.stats, "ldlm.namespaces.mdt-*."+name)
}

func TestListingTakesOneLease(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	owner, reader := s.sharer(t), s.sharer(t)
	files := owner.publish("f", 200, 10)
	reader.list(files)
	reader.list(files)
	owner.list(files) // It has a lock on each file already.
	leases, covered, locks := s.mdtLockFigure("lease_count"), s.mdtLockFigure("leased_files"), reader.lockFigure("lock_count")
	if leases != 1 || covered != len(files) || locks > 3 {
		t.Fatalf("%d leases cover %d files, and the reader has %d locks", leases, covered, locks)
	}

	owner.chmod(files[0], 0o600)
	if a := reader.stat(files[0].fid); a.Mode&attr.PermMask != 0o600 {
		t.Errorf("the mode is %o after another client's chmod", a.Mode)
	}
	owner.rewrite(&files[1])
	must(t, reader.verify(&root, files[1], syscall.O_NOATIME))
	before := reader.fetches()
	for _, f := range files[2:] {
		must(t, reader.Lookup(bg, &root, fid.Root, f.name, new(attr.Attr)))
	}
	if n := reader.fetches() - before; n != 0 {
		t.Errorf("the unchanged files take %d requests", n)
	}

	_, err := reader.locks.Clear(bg)
	must(t, err)
	until(t, "the end of the lease", func() bool { return s.mdtLockFigure("leased_files")+reader.lockFigure("leased_files") == 0 })
	owner.remove(files[2])
	if err := reader.Lookup(bg, &root, fid.Root, files[2].name, new(attr.Attr)); status.Of(err) != status.NotExist {
		t.Errorf("the lookup of a removed file gives %v", err)
	}
}

func TestLeaseEndsWithTheMDS(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	owner, reader := s.sharer(t), s.sharer(t)
	defer owner.end() // before the second MDS stops
	defer reader.end()
	files := reader.list(owner.publish("f", 20, 10))
	s.mds.stop()
	s.mds.start()
	owner.chmod(files[0], 0o600)
	if a := reader.stat(files[0].fid); a.Mode&attr.PermMask != 0o600 {
		t.Errorf("the mode is %o after another client's chmod", a.Mode)
	}
}

// namesIn lists a directory without attributes, in the order of the listing.
func (m *sharer) namesIn(dir fid.FID) (names []string) {
	m.t.Helper()
	d, err := m.files.OpenDir(bg, &root, dir, syscall.O_NOATIME)
	must(m.t, err)
	defer d.Release()
	must(m.t, m.files.BeforeListing(bg, d))
	for cookie, before := uint64(0), -1; len(names) > before; {
		before = len(names)
		must(m.t, d.Read(bg, cookie, false, func(e *mdc.Dirent, _ bool) bool {
			cookie = e.Cookie
			names = append(names, string(e.Name))
			return true
		}))
	}
	return names
}

func (m *sharer) makeIn(dir fid.FID, name string, kind uint32) fid.FID {
	m.t.Helper()
	var a attr.Attr
	must(m.t, m.files.Make(bg, &root, dir, name, &mdc.Creation{Mode: kind | 0o755}, &a))
	return a.FID
}

func TestOwnDirectoryIsListedWithoutRequests(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	for name, options := range map[string]session.Options{"nowriteback": {}, "default": {UntilClose: true}, "writeback": {WriteBack: true}} {
		t.Run(name, func(t *testing.T) {
			m := &sharer{connect(t, s.mds.Config.Listen, options)}
			dir := m.makeIn(fid.Root, name, attr.TypeDir)
			for n := range 600 {
				m.makeIn(dir, fmt.Sprint(n), attr.TypeFile)
			}
			m.namesIn(dir)
			must(t, m.files.Unlink(bg, &root, dir, "0", false))
			must(t, m.files.Rename(bg, &root, &mdc.Renaming{From: dir, FromName: "1", To: dir, ToName: "2"}))
			must(t, m.files.Rename(bg, &root, &mdc.Renaming{From: dir, FromName: "3", To: dir, ToName: "new"}))
			got := m.namesIn(dir)
			if n := m.sent(wire.OpReaddir); n != 0 {
				t.Errorf("the listings take %d requests", n)
			}
			if want := s.sharer(t).namesIn(dir); !slices.Equal(got, want) {
				t.Errorf("the mount lists %v, and the MDT %v", got, want)
			}
		})
	}
}

func (m *sharer) createIn(dir fid.FID, name string) (writeback.File, error) {
	what := &mdc.Creation{Mode: attr.TypeFile | 0o644, Open: true, Flags: syscall.O_WRONLY | syscall.O_EXCL}
	return m.files.Create(bg, &root, dir, name, what, new(attr.Attr))
}

// fillUntilLeased creates files in a subdirectory of the root until one is deferred. It returns that one, open.
func (m *sharer) fillUntilLeased(dirName string) writeback.File {
	m.t.Helper()
	var dir attr.Attr
	must(m.t, m.files.Lookup(bg, &root, fid.Root, dirName, &dir))
	for n := range 20 {
		f, err := m.createIn(dir.FID, fmt.Sprint(n))
		must(m.t, err)
		if f.Ordinary() == nil {
			return f
		}
		f.Close()
	}
	m.t.Fatal("no create is deferred")
	return writeback.File{}
}

func TestExclusiveLease(t *testing.T) {
	for name, meanwhile := range map[string]func(s *cluster, other *sharer){
		"undisturbed": func(*cluster, *sharer) {},
		"the MDS restarts": func(s *cluster, _ *sharer) {
			s.mds.stop()
			s.mds.start()
		},
		"the directory is renamed": func(s *cluster, other *sharer) {
			must(s.t, other.Rename(bg, &root, &mdc.Renaming{From: fid.Root, FromName: "out", To: fid.Root, ToName: "done"}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newCluster(t, clusterOptions{})
			other, m := s.sharer(t), &sharer{connect(t, s.mds.Config.Listen, session.Options{UntilClose: true})}
			defer other.end() // before a second MDS stops
			defer m.end()
			dir := other.makeIn(fid.Root, "out", attr.TypeDir)
			other.makeIn(dir, "earlier", attr.TypeFile)
			m.fillUntilLeased("out").Close()
			if n := s.mdtLockFigure("exclusive_leases"); n != 1 {
				t.Fatalf("the MDT counts %d exclusive leases", n)
			}
			if _, err := m.createIn(dir, "earlier"); status.Of(err) != status.Exist {
				t.Errorf("the create of a name from before the lease gives %v", err)
			}
			meanwhile(s, other)
			open, err := m.createIn(dir, "open")
			must(t, err)
			defer open.Close()
			if _, err := other.createIn(dir, "open"); status.Of(err) != status.Exist {
				t.Errorf("another client's create of a deferred name gives %v", err)
			}
			other.makeIn(dir, "later", attr.TypeFile)
			must(t, m.files.Lookup(bg, &root, dir, "later", new(attr.Attr)))
			if got, want := m.namesIn(dir), other.namesIn(dir); !slices.Equal(got, want) {
				t.Errorf("the holder lists %v, and another client %v", got, want)
			}
		})
	}
}

// TestLeaseOfUncachedFilesGoesBack: a mount caches nothing under the lease of files that write-back holds, so it sees no series in their recalls.
func TestLeaseOfUncachedFilesGoesBack(t *testing.T) {
	const files = 200
	s := newCluster(t, clusterOptions{})
	other, m := s.sharer(t), &sharer{connect(t, s.mds.Config.Listen, session.Options{UntilClose: true})}
	dir := m.makeIn(fid.Root, "d", attr.TypeDir)
	for n := range files {
		m.makeIn(dir, fmt.Sprint(n), attr.TypeFile)
	}
	m.Outdate(dir) // The listing asks the MDT.
	d, err := m.files.OpenDir(bg, &root, dir, syscall.O_NOATIME)
	must(t, err)
	must(t, d.Read(bg, 0, true, func(*mdc.Dirent, bool) bool { return true }))
	d.Release()
	if n := s.mdtLockFigure("leased_files"); n != files {
		t.Fatalf("%d files are leased", n)
	}
	for n := range files / 10 {
		must(t, other.Unlink(bg, &root, dir, fmt.Sprint(n), false))
	}
	until(t, "the end of the lease", func() bool { return s.mdtLockFigure("leased_files") == 0 })
}

// TestOwnFilesOutlastTheLease: two mounts fill a directory, and each removes its own files.
func TestOwnFilesOutlastTheLease(t *testing.T) {
	const files = 100
	s := newCluster(t, clusterOptions{})
	other, m := s.sharer(t), s.sharer(t)
	dir := m.makeIn(fid.Root, "d", attr.TypeDir)
	for n := range files {
		other.makeIn(dir, fmt.Sprint(n), attr.TypeFile)
	}
	own, err := m.createIn(dir, "own")
	must(t, err)
	own.Close()
	m.drain()
	if _, cached := m.CachedName(dir, "own"); !cached {
		t.Fatal("the create has brought no lock")
	}
	d, err := m.files.OpenDir(bg, &root, dir, syscall.O_NOATIME)
	must(t, err)
	must(t, d.Read(bg, 0, true, func(*mdc.Dirent, bool) bool { return true }))
	d.Release()
	if n := s.mdtLockFigure("leased_files"); n < files {
		t.Fatalf("%d files are leased", n)
	}
	for n := range files / 2 {
		must(t, other.Unlink(bg, &root, dir, fmt.Sprint(n), false))
	}
	until(t, "the end of the lease", func() bool { return s.mdtLockFigure("leased_files") == 0 })
	if _, cached := m.CachedName(dir, "own"); !cached {
		t.Error("the name has gone with the lease")
	}
	must(t, other.Unlink(bg, &root, dir, "own", false))
	if _, cached := m.CachedName(dir, "own"); cached {
		t.Error("the name has outlasted its removal")
	}
}
