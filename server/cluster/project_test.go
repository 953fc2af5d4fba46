package cluster_test

import (
	"encoding/json"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
)

// TestProject: the project and its inheritance change together, other flags stay, and what has no project of its own is refused and unchanged.
func TestProject(t *testing.T) {
	m := newCluster(t, clusterOptions{}).mount(false)
	node := func(name string, mode uint32, link string) fid.FID {
		t.Helper()
		var a attr.Attr
		if err := m.Make(t.Context(), &root, fid.Root, name, &mdc.Creation{Mode: mode | 0o644, Symlink: link}, &a); err != nil {
			t.Fatal(err)
		}
		return a.FID
	}
	dir, file, link, fifo := node("dir", attr.TypeDir, ""), node("file", attr.TypeFile, ""), node("link", attr.TypeLink, "dir"), node("fifo", attr.TypeFifo, "")
	want := func(f fid.FID, id uint32, inherit bool) {
		t.Helper()
		b, err := m.GetVirtual(t.Context(), &root, f, virtual.Project, nil)
		var p virtual.ProjectInfo
		if err == nil {
			err = json.Unmarshal(b, &p)
		}
		if err != nil || p.ID != id || p.Inherit != inherit {
			t.Errorf("%v: %s %v, want %d %v", f, b, err, id, inherit)
		}
	}
	set := func(f fid.FID, value string, kind status.Kind) {
		t.Helper()
		if err := m.SetVirtual(t.Context(), &root, f, virtual.Project, []byte(value)); status.Of(err) != kind {
			t.Errorf("%v = %s: %v, want %v", f, value, err, kind)
		}
	}
	want(dir, 0, false)
	set(dir, `{"id":4294967294,"inherit":true}`, status.OK)
	want(dir, 4294967294, true)
	set(dir, `{"id":7}`, status.OK)
	want(dir, 7, true)
	set(dir, `{"inherit":false}`, status.OK)
	want(dir, 7, false)
	set(dir, ``, status.OK)
	want(dir, 0, false)
	set(dir, `{"id":4294967295}`, status.Invalid)
	set(dir, `{"id":-1}`, status.Invalid)
	set(dir, `{"ID":1,"x":2}`, status.Invalid)
	set(dir, `{}`, status.OK)
	want(dir, 0, false)
	set(file, `{"id":7,"inherit":true}`, status.NotSupport)
	want(file, 0, false)
	for _, f := range []fid.FID{link, fifo} {
		set(f, `{"id":7}`, status.NotSupport)
		want(f, 0, false)
	}
	var a attr.Attr
	if err := m.Setattr(t.Context(), &root, file, settingOf(attr.FlagNoDump), &a); err != nil {
		t.Fatal(err)
	}
	set(file, `{"id":7,"inherit":false}`, status.OK)
	want(file, 7, false)
	if a = m.stat(file); a.Flags != attr.FlagNoDump || a.ProjID != 7 {
		t.Errorf("flags %#x, project %d", a.Flags, a.ProjID)
	}
}

// settingOf changes the flags of an inode.
func settingOf(f attr.Flags) *client.Setting {
	return &client.Setting{Valid: attr.ValidFlags, Attr: attr.Attr{Flags: f}}
}
