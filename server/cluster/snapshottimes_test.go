package cluster_test

import (
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/internal/snapshots"
)

// A backup that compares mtimes would miss the new bytes, if a snapshot showed them with the mtime from before the write.
func TestSnapshotHasTheMtimeOfAnOpenFile(t *testing.T) {
	c := newCluster(t, clusterOptions{})
	m := c.mount(false)
	set := func(h *client.Handle, valid attr.Valid, to attr.Attr) {
		must(t, m.Setattr(t.Context(), &root, h.FID(), &client.Setting{Valid: valid, Attr: to}, new(attr.Attr)))
	}
	write := func(h *client.Handle) { m.write(h, []byte("data"), 0) }
	chmod := func(h *client.Handle) { set(h, attr.ValidMode, attr.Attr{Mode: 0o600}) }
	utimes := func(h *client.Handle) { set(h, attr.ValidMtime, attr.Attr{Mtime: attr.Time{Sec: 1000}}) }
	want := map[string]attr.Time{}
	var open []*client.Handle
	for name, steps := range map[string][]func(*client.Handle){
		"write":              {write},
		"write,chmod":        {write, chmod},
		"utimes,write,chmod": {utimes, write, chmod},
		"write,utimes,chmod": {write, utimes, chmod},
		"write,chmod,utimes": {write, chmod, utimes},
	} {
		h := m.createOnOST(name, syscall.O_RDWR)
		open = append(open, h)
		for _, step := range steps {
			step(h)
		}
		want[name] = m.stat(h.FID()).Mtime
	}
	must(t, m.data.SyncAll(t.Context()))
	c.mustSnapshots(snapshots.Create, "s")
	compare := func(when string) {
		reader := c.mount(false)
		for name, mtime := range want {
			if got := reader.stat(reader.at(".snapshots/s/" + name)).Mtime; got != mtime {
				t.Errorf("%s, the snapshot of %q has the mtime %v, want %v", when, name, got, mtime)
			}
		}
	}
	compare("beside its writer")
	for _, h := range open {
		h.Release()
	}
	c.mds.restart()
	compare("after a restart")
}
