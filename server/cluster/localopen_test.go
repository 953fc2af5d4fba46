package cluster_test

import (
	"context"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
)

// writeThroughPages makes a small file as the kernel does, which keeps its pages.
func (m *sharer) writeThroughPages(name string) sharedFile {
	m.t.Helper()
	h := m.create(name, syscall.O_WRONLY)
	f := sharedFile{name, h.FID(), []byte(name)}
	h.UsePages(m.t.Context(), syscall.O_WRONLY)
	m.write(h, f.text, 0)
	must(m.t, h.FlushFor(m.t.Context(), 0))
	h.Release()
	m.drain()
	return f
}

func (m *sharer) makeDirectory(name string) fid.FID {
	m.t.Helper()
	var a attr.Attr
	must(m.t, m.Make(m.t.Context(), &root, fid.Root, name, &mdc.Creation{Mode: attr.TypeDir | 0o755}, &a))
	return a.FID
}

// openDirLocally opens a directory as plainUser, and checks that this takes no request.
func (m *sharer) openDirLocally(f fid.FID) *client.Dir {
	m.t.Helper()
	before := m.fetches()
	d, err := m.OpenDir(m.t.Context(), plainUser(), f, syscall.O_DIRECTORY)
	must(m.t, err)
	if n := m.fetches() - before; n != 0 {
		m.t.Errorf("the open of the directory took %d requests", n)
	}
	return d
}

func (m *sharer) rename(from, to string) {
	m.t.Helper()
	must(m.t, m.Rename(m.t.Context(), &root, &mdc.Renaming{From: fid.Root, FromName: from, To: fid.Root, ToName: to}))
}

func TestLocalOpenSendsNoRequest(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	m := s.sharer(t)
	f, dir := m.writeThroughPages("f"), m.makeDirectory("d")
	requests := func() int { return m.fetches() + m.sent(wire.OpReportSizes, wire.OpRegisterOpens) }
	before := requests()
	cached := m.stat(f.fid)
	h, d := m.openFromCache(f), m.openDirLocally(dir)
	s.wantOpens(t, 0, 0)
	h.Release()
	d.Release()
	m.drain()
	if n := requests() - before; n != 0 {
		t.Errorf("a stat, two opens and their closes took %d requests", n)
	}
	stored := m.atMDT(f.fid)
	stored.Under = cached.Under
	if cached != stored {
		t.Errorf("the report has left the attributes\n%+v, and the MDT has\n%+v", cached, stored)
	}
}

func TestLocalOpenKeepsItsFile(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	for what, destroy := range map[string]func(reader, actor *sharer, f sharedFile){
		"unlink":      func(_, actor *sharer, f sharedFile) { actor.remove(f) },
		"rename over": func(_, actor *sharer, f sharedFile) { actor.rename(actor.publish("next", 1, 5)[0].name, f.name) },
		"unlink after a rename": func(reader, actor *sharer, f sharedFile) {
			reader.rename(f.name, "moved")
			actor.remove(sharedFile{name: "moved"})
		},
		"unlink after a link": func(reader, actor *sharer, f sharedFile) {
			must(reader.t, reader.Link(t.Context(), &root, f.fid, fid.Root, "linked", new(attr.Attr)))
			actor.remove(f)
			actor.remove(sharedFile{name: "linked"})
		},
		"unlink after a chmod": func(_, actor *sharer, f sharedFile) {
			actor.chmod(f, 0)
			actor.remove(f)
		},
		"unlink after the lock has gone unused": func(reader, actor *sharer, f sharedFile) {
			must(reader.t, statsEntry(t, reader.reg, "ldlm.namespaces.*-mdc.lru_size").Set("clear"))
			actor.remove(f)
		},
		"unlink after a restart": func(_, actor *sharer, f sharedFile) {
			s.restartMDS()
			actor.remove(f)
		},
	} {
		for by, actorIndex := range map[string]int{" by this mount": 0, " by another mount": 1} {
			t.Run(what+by, func(t *testing.T) {
				mounts := []*sharer{s.sharer(t), s.sharer(t)}
				reader := mounts[0]
				f := reader.writeThroughPages(what + by)
				h := reader.openFromCache(f)
				s.wantOpens(t, 0, 0)
				destroy(reader, mounts[actorIndex], f)
				s.wantOpens(t, 1, 1)
				reader.wantText(h, f)
				h.Release()
				reader.drain()
				s.wantOpens(t, 0, 0)
			})
		}
	}
}

func TestLocalOpenOfADirectory(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	reader := s.sharer(t)
	for _, actor := range []*sharer{reader, s.sharer(t)} {
		dir := reader.makeDirectory("d")
		d := reader.openDirLocally(dir)
		private := &client.Setting{Valid: attr.ValidMode, Attr: attr.Attr{Mode: attr.TypeDir | 0o700}}
		must(t, actor.Setattr(t.Context(), &root, dir, private, new(attr.Attr)))
		must(t, d.Read(t.Context(), 0, false, func(*mdc.Dirent, bool) bool { return true }))
		reader.stat(dir)
		if _, err := reader.OpenDir(t.Context(), plainUser(), dir, 0); status.Of(err) != status.Access {
			t.Errorf("the open of a directory that has become private: %v", err)
		}
		must(t, actor.Unlink(t.Context(), &root, fid.Root, "d", true))
		if links := reader.stat(dir).Nlink; links != 0 {
			t.Errorf("the removed directory has %d links", links)
		}
		d.Release()
		reader.drain()
		s.wantOpens(t, 0, 0)
	}
}

// delayAtMDS restarts the MDS with a delay for the requests of one operation. It comes before the mounts.
func (s *cluster) delayAtMDS(op wire.Op) {
	s.mds.FailPoints = failpoint.New()
	s.restartMDS()
	must(s.t, s.mds.FailPoints.Arm("delay_request", "600000", "op:"+op.String()))
}

func (s *cluster) awaitDelayedRequest() {
	until(s.t, "the delayed request", func() bool { return s.mds.FailPoints.Count(0) > 0 })
}

func (s *cluster) endDelay() { must(s.t, s.mds.FailPoints.Arm("0", "0", "always")) }

// TestNoLocalOpenDuringOwnUnlink: a lookup brings the name back into the cache while the unlink is on its way, also after its caller was killed.
func TestNoLocalOpenDuringOwnUnlink(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	s.delayAtMDS(wire.OpUnlink)
	m := s.sharer(t)
	dir := m.makeDirectory("d")
	ctx, kill := context.WithCancel(t.Context())
	removed := make(chan error)
	go func() { removed <- m.Unlink(ctx, &root, fid.Root, "d", true) }()
	s.awaitDelayedRequest()
	open := func() {
		must(t, m.Lookup(t.Context(), &root, fid.Root, "d", new(attr.Attr)))
		d, err := m.OpenDir(t.Context(), &root, dir, 0)
		must(t, err)
		t.Cleanup(d.Release)
	}
	open()
	kill()
	<-removed
	open()
	s.wantOpens(t, 2, 0)
	s.endDelay()
	until(t, "the reply to the unlink", func() bool { return !m.mdc.Import().HasAbandonedChanges() })
	s.wantOpens(t, 2, 1)
}

// TestCloseDuringRegistration: the close must not reach the MDT first, or the handle would stay for as long as the mount.
func TestCloseDuringRegistration(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	s.delayAtMDS(wire.OpRegisterOpens)
	m, other := s.sharer(t), s.sharer(t)
	d := m.openDirLocally(m.makeDirectory("d"))
	removed := make(chan error)
	go func() { removed <- other.Unlink(t.Context(), &root, fid.Root, "d", true) }()
	s.awaitDelayedRequest()
	d.Release()
	m.drain()
	s.endDelay()
	must(t, <-removed)
	m.drain()
	s.wantOpens(t, 0, 0)
}

// TestNoLocalOpenAfterLostPages: the kernel drops pages without a word, and is then likely to have dropped those of other files too.
func TestNoLocalOpenAfterLostPages(t *testing.T) {
	m := newCluster(t, clusterOptions{}).sharer(t)
	for _, f := range []sharedFile{m.writeThroughPages("a"), m.writeThroughPages("b")} {
		must(t, m.verify(plainUser(), f, syscall.O_RDONLY)) // A session has no pages.
	}
	if local, reads := m.figure("local_opens"), m.sent(wire.OpReadData); local != 1 || reads != 1 {
		t.Errorf("%d opens were local and %d reads went to the MDT, want one each", local, reads)
	}
}
