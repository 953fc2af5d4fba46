package cluster_test

import (
	"bytes"
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/client/session"
)

// sharer is a mount whose requests and recalls are counted.
type sharer struct{ *mount }

// sharer makes another client, which ends with t.
func (s *cluster) sharer(t *testing.T) *sharer {
	t.Helper()
	return &sharer{connect(t, s.mds.Config.Listen, session.Options{})}
}

// statsEntry is the figure or parameter that a pattern names.
func statsEntry(t testing.TB, reg *stats.Registry, pattern string) (found *stats.Entry) {
	t.Helper()
	must(t, reg.Walk(pattern, func(e stats.Entry) error { found = &e; return nil }))
	if found == nil {
		t.Fatalf("no figure is named %s", pattern)
	}
	return found
}

func statsValue(t testing.TB, reg *stats.Registry, pattern string) int {
	t.Helper()
	n, _ := statsEntry(t, reg, pattern).Value()
	return int(n)
}

func (m *sharer) figure(name string) int { return statsValue(m.t, m.reg, "llite.strake-0."+name) }

func (m *sharer) lockFigure(name string) int {
	return statsValue(m.t, m.reg, "ldlm.namespaces.*-mdc."+name)
}

func (m *sharer) recalls() int { return m.lockFigure("ldlm_bl_callback") }

func (m *sharer) set(name, value string) {
	must(m.t, statsEntry(m.t, m.reg, "llite.strake-0."+name).Set(value))
}

// sent is how many requests with these operations the mount has sent.
func (m *sharer) sent(ops ...wire.Op) (count int) {
	for _, op := range ops {
		must(m.t, m.reg.Walk("*.*.stats."+op.String(), func(e stats.Entry) error {
			h, _ := e.Histogram()
			count += int(h.Count)
			return nil
		}))
	}
	return count
}

// fetches counts the requests that an open or a read may wait for.
func (m *sharer) fetches() int {
	return m.sent(wire.OpLookup, wire.OpGetattr, wire.OpOpen, wire.OpOpenAhead, wire.OpReadData, wire.OpEnqueue)
}

// drain waits until the MDT has the reports of all closes.
func (m *sharer) drain() {
	m.t.Helper()
	until(m.t, "the end of write-back", func() bool { return len(m.Writers()) == 0 })
	must(m.t, m.mdc.DrainReports(m.t.Context()))
}

// sharedFile is a file in the root directory, with what it should contain.
type sharedFile struct {
	name string
	fid  fid.FID
	text []byte
}

// publish makes count closed files of size bytes each, and returns them in inode order, which is not that of their names.
func (m *sharer) publish(prefix string, count, size int) []sharedFile {
	m.t.Helper()
	files := make([]sharedFile, count)
	for i := range files {
		name := fmt.Sprintf("%03d %s", i*387%1000, prefix)
		text := bytes.Repeat([]byte(name), size/len(name)+1)[:size]
		if size == 0 { // An open for writing would fix its layout.
			h := m.create(name, syscall.O_RDONLY)
			files[i] = sharedFile{name, h.FID(), nil}
			h.Release()
			continue
		}
		files[i] = sharedFile{name, m.put(name, text), text}
	}
	m.drain()
	return files
}

// rewrite replaces a file's contents with longer ones, and closes it.
func (m *sharer) rewrite(f *sharedFile) {
	m.t.Helper()
	f.text = append([]byte("new "), f.text...)
	h := m.open(f.fid, syscall.O_WRONLY)
	defer h.Release()
	m.write(h, f.text, 0)
	must(m.t, h.FlushFor(m.t.Context(), 0))
}

func (m *sharer) chmod(f sharedFile, mode uint32) {
	m.t.Helper()
	must(m.t, m.Setattr(m.t.Context(), &root, f.fid, &client.Setting{Valid: attr.ValidMode, Attr: attr.Attr{Mode: attr.TypeFile | mode}}, new(attr.Attr)))
}

func (m *sharer) remove(f sharedFile) {
	m.t.Helper()
	must(m.t, m.Unlink(m.t.Context(), &root, fid.Root, f.name, false))
}

// verify looks a file up, opens it, checks its contents and closes it. It returns the error of the open.
func (m *sharer) verify(who *mdc.Caller, f sharedFile, flags uint32) error {
	m.t.Helper()
	var a attr.Attr
	must(m.t, m.Lookup(m.t.Context(), who, fid.Root, f.name, &a))
	h, err := m.Open(m.t.Context(), who, a.FID, flags, &a)
	if err != nil {
		return err
	}
	defer h.Release()
	m.wantText(h, f)
	return nil
}

func (m *sharer) wantText(h *client.Handle, f sharedFile) {
	m.t.Helper()
	if got := m.read(h, len(f.text)+1); !bytes.Equal(got, f.text) {
		m.t.Errorf("%s has %d bytes, %.30q; want %d, %.30q", f.name, len(got), got, len(f.text), f.text)
	}
}

// cacheOpens reads files, and checks that these are the mount's cached opens then.
func (m *sharer) cacheOpens(who *mdc.Caller, files ...sharedFile) {
	m.t.Helper()
	for _, f := range files { // A lookup that follows a read would bring the bytes, and the open would be a local one.
		must(m.t, m.Lookup(m.t.Context(), who, fid.Root, f.name, new(attr.Attr)))
	}
	for _, f := range files {
		must(m.t, m.verify(who, f, syscall.O_RDONLY))
	}
	m.drain()
	if n := m.figure("cached_opens"); n != len(files) {
		m.t.Fatalf("%d opens are cached, want %d", n, len(files))
	}
}

// list reads the root directory with attributes, and returns those of files that it has, in the order of the listing.
func (m *sharer) list(files []sharedFile) (listed []sharedFile) {
	m.t.Helper()
	d, err := m.OpenDir(m.t.Context(), &root, fid.Root, 0)
	must(m.t, err)
	defer d.Release()
	for cookie, more := uint64(0), true; more; {
		more = false
		must(m.t, d.Read(m.t.Context(), cookie, true, func(e *mdc.Dirent, _ bool) bool {
			cookie, more = e.Cookie, true
			if i := slices.IndexFunc(files, func(f sharedFile) bool { return f.fid == e.FID }); i >= 0 {
				listed = append(listed, files[i])
			}
			return true
		}))
	}
	if len(listed) != len(files) {
		m.t.Fatalf("%d of %d files are listed", len(listed), len(files))
	}
	return listed
}

func plainUser() *mdc.Caller { return &mdc.Caller{Cred: attr.Cred{UID: 1000, GID: 1000}} }
