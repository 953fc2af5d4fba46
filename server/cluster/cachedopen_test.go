package cluster_test

import (
	"fmt"
	"slices"
	"strconv"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire"
)

// execFlag is the flag with which the kernel opens a program.
const execFlag = 0x20

// wantOpens checks the MDT's handles and orphans.
func (s *cluster) wantOpens(t *testing.T, handles, orphans int) {
	t.Helper()
	if h, o := int(s.openFiles()), statsValue(t, s.stats, "mdt.*.orphans"); h != handles || o != orphans {
		t.Errorf("the MDT has %d handles and %d orphans, want %d and %d", h, o, handles, orphans)
	}
}

// byEitherMount runs a test twice with a new file of size bytes that reader has a cached open of: actor is reader, and then another mount.
func (s *cluster) byEitherMount(t *testing.T, what string, size int, test func(t *testing.T, reader, actor *sharer, f sharedFile)) {
	for _, by := range []string{"this", "another"} {
		name := what + " by " + by + " mount"
		t.Run(name, func(t *testing.T) {
			until(t, "the end of earlier mounts' opens", func() bool { return s.openFiles() == 0 })
			reader, actor := s.sharer(t), s.sharer(t)
			f := actor.publish(name, 1, size)[0]
			reader.cacheOpens(plainUser(), f)
			if by == "this" {
				actor = reader
			}
			test(t, reader, actor, f)
		})
	}
}

func TestCachedOpenSendsNoRequest(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	m, f := s.sharer(t), s.sharer(t).publish("f", 1, 100)[0]
	m.cacheOpens(&root, f)
	requests := func() int { m.drain(); return m.fetches() + m.sent(wire.OpClose, wire.OpReportSizes) }
	before := requests()
	m.open(f.fid, syscall.O_RDONLY).Release()
	first, second := m.open(f.fid, syscall.O_RDONLY), m.open(f.fid, syscall.O_RDONLY)
	defer second.Release()
	first.Release()
	if n := requests() - before; n != 0 {
		t.Errorf("three opens and two closes took %d requests", n)
	}
	m.wantText(second, f)
	s.wantOpens(t, 1, 0)
}

func TestCachedOpenServesOnlyTheSameOpen(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	owner := s.sharer(t)
	f := owner.publish("f", 1, 100)[0]
	owner.chmod(f, 0o777)
	for name, c := range map[string]struct {
		cred  attr.Cred
		flags uint32
		opens int
	}{
		"the same":     {plainUser().Cred, syscall.O_RDONLY, 0},
		"another uid":  {attr.Cred{UID: 1001, GID: 1000}, syscall.O_RDONLY, 1},
		"another gid":  {attr.Cred{UID: 1000, GID: 1001}, syscall.O_RDONLY, 1},
		"other groups": {attr.Cred{UID: 1000, GID: 1000, Groups: []uint32{7}}, syscall.O_RDONLY, 1},
		"exec":         {plainUser().Cred, execFlag, 1},
	} {
		t.Run(name, func(t *testing.T) {
			m := s.sharer(t)
			m.cacheOpens(plainUser(), f)
			before := m.sent(wire.OpOpen)
			must(t, m.verify(&mdc.Caller{Cred: c.cred}, f, c.flags))
			if n := m.sent(wire.OpOpen) - before; n != c.opens {
				t.Errorf("%d opens went to the MDT, want %d", n, c.opens)
			}
		})
	}
}

func TestCachedOpenFollowsChanges(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	s.byEitherMount(t, "chmod", 100, func(t *testing.T, reader, actor *sharer, f sharedFile) {
		actor.chmod(f, 0o600)
		if err := reader.verify(plainUser(), f, syscall.O_RDONLY); status.Of(err) != status.Access {
			t.Errorf("open of a file that has become private: %v", err)
		}
	})
	s.byEitherMount(t, "write", 100, func(t *testing.T, reader, actor *sharer, f sharedFile) {
		actor.rewrite(&f)
		must(t, reader.verify(plainUser(), f, syscall.O_RDONLY))
	})
	s.byEitherMount(t, "unlink", 100, func(t *testing.T, _, actor *sharer, f sharedFile) {
		actor.remove(f)
		s.wantOpens(t, 0, 0)
	})
	s.byEitherMount(t, "rename over it", 100, func(t *testing.T, reader, actor *sharer, f sharedFile) {
		next := actor.publish("next", 1, 50)[0]
		must(t, actor.Rename(t.Context(), &root, &mdc.Renaming{From: fid.Root, FromName: next.name, To: fid.Root, ToName: f.name}))
		s.wantOpens(t, 0, 0)
		next.name = f.name
		must(t, reader.verify(plainUser(), next, syscall.O_RDONLY))
	})
	s.byEitherMount(t, "unlink while in use", 100, func(t *testing.T, reader, actor *sharer, f sharedFile) {
		h := reader.openFromCache(f)
		actor.remove(f)
		s.wantOpens(t, 1, 1)
		reader.wantText(h, f)
		h.Release()
		reader.drain()
		s.wantOpens(t, 0, 0)
	})
	s.byEitherMount(t, "new layout", 0, func(t *testing.T, _, actor *sharer, f sharedFile) {
		l := layout.Plain(1, 0)
		must(t, actor.SetVirtual(t.Context(), &root, f.fid, virtual.Layout, l.Append(nil)))
	})
}

// openFromCache opens a file as plainUser, and checks that this takes no request.
func (m *sharer) openFromCache(f sharedFile) *client.Handle {
	m.t.Helper()
	before := m.fetches()
	h, err := m.Open(m.t.Context(), plainUser(), f.fid, syscall.O_RDONLY, new(attr.Attr))
	must(m.t, err)
	if n := m.fetches() - before; n != 0 {
		m.t.Errorf("the open took %d requests", n)
	}
	return h
}

// TestCachedOpenAcrossRestart: of three cached opens only the one in use is handed back, and it still keeps its file alive.
func TestCachedOpenAcrossRestart(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	// The MDS is started by the outer test, so that it outlives the mounts.
	t.Run("mounted", func(t *testing.T) {
		m, other := s.sharer(t), s.sharer(t)
		files := other.publish("f", 3, 100)
		m.cacheOpens(plainUser(), files...)
		h := m.openFromCache(files[0])
		s.restartMDS()
		other.remove(files[0])
		s.wantOpens(t, 1, 1)
		m.wantText(h, files[0])
		h.Release()
		m.drain()
		s.wantOpens(t, 0, 0)
		must(t, m.verify(plainUser(), files[1], syscall.O_RDONLY))
	})
}

// TestCachedOpenYieldsToApplications: they get all of max_client_opens, and no more.
func TestCachedOpenYieldsToApplications(t *testing.T) {
	const most = 1024
	s := newCluster(t, clusterOptions{})
	must(t, statsEntry(t, s.stats, "mdt.*.max_client_opens").Set(strconv.Itoa(most)))
	m, owner := s.sharer(t), s.sharer(t)
	files := owner.publish("f", 3, 1)
	owner.chmod(files[0], 0o755)
	m.cacheOpens(&root, files[1:]...)
	for range most {
		t.Cleanup(m.open(files[0].fid, execFlag).Release)
	}
	if err := m.verify(&root, files[0], execFlag); status.Of(err) != status.NoMemory {
		t.Errorf("an open beyond the limit: %v", err)
	}
	s.wantOpens(t, most, 0)
}

func TestCachedOpenLimit(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	files := s.sharer(t).publish("f", 20, 100)
	for _, most := range []int{0, 2} {
		t.Run(fmt.Sprint("max_cached_opens=", most), func(t *testing.T) {
			m := s.sharer(t)
			m.set("max_cached_opens", strconv.Itoa(most))
			for _, f := range slices.Repeat(m.list(files), 2) {
				must(t, m.verify(&root, f, syscall.O_NOATIME))
			}
			m.drain()
			s.wantOpens(t, most, 0)
			if n := m.figure("cached_open_hits"); n != most {
				t.Errorf("%d opens were served by the cache, want %d", n, most)
			}
		})
	}
}

// TestTrashEndsACachedOpenWithoutAName: the request cannot take the handle along, since the mount has not looked the name up.
func TestTrashEndsACachedOpenWithoutAName(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	must(t, statsEntry(t, s.stats, "mdt.*.trash_enabled").Set("1"))
	owner, m := s.sharer(t), s.sharer(t)
	f := owner.publish("f", 1, 10)[0]
	// The lookup of another name brings the lock without which no open is cached.
	must(t, owner.Link(bg, &root, f.fid, fid.Root, "second", new(attr.Attr)))
	must(t, m.Lookup(bg, &root, fid.Root, "second", new(attr.Attr)))
	must(t, m.Unlink(bg, &root, fid.Root, "second", false))
	m.open(f.fid, syscall.O_RDONLY).Release()
	if n := m.figure("cached_opens"); n != 1 {
		t.Fatalf("%d opens are cached", n)
	}
	m.remove(f)
	until(t, "the close", func() bool { return s.openFiles() == 0 })
}
