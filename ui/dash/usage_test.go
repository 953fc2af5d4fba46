package dash

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/status"
)

func TestUsageAddsUpATree(t *testing.T) {
	file := func(name, fid string, links uint32) FileEntry {
		return FileEntry{Name: name, Type: "file", FID: fid, Links: links, SpaceBytes: 200, Size: new(int64(100))}
	}
	dir := func(name string) FileEntry { return FileEntry{Name: name, Type: "folder", Links: 2} }
	tree := map[string][]FileEntry{
		"":       {file("top", "1", 1), dir("a b"), dir("gone"), dir("sick"), dir("z")},
		"/a b":   {file("first", "2", 2), dir("c")},
		"/a b/c": {file("x", "3", 1), file("y", "4", 1)},
		"/z":     {file("second", "2", 2)},
	}
	onePerPage := func(_ context.Context, path string, after uint64, _ int) (*File, error) {
		if path == "/sick" {
			return nil, status.IO
		}
		if tree[path] == nil {
			return nil, status.NotExist
		}
		return &File{Entries: tree[path][after : after+1], Next: (after + 1) % uint64(len(tree[path]))}, nil
	}
	u := &usageScans{browse: onePerPage, byPath: map[string]*usageScan{}}
	defer u.close()
	now := time.Now()
	scan := u.of("/", now)
	<-scan.done
	v := scan.view("/")
	if got, want := fmt.Sprint(v.Done, v.Total, v.Own, v.Directories[0]), "true {800 400 9} {200 100 1} {a b /a%20b {600 300 5}}"; got != want || v.Problem == "" {
		t.Errorf("%s, want %s and a problem: %q", got, want, v.Problem)
	}
	if u.of("/", now) != scan || u.of("/", now.Add(2*usageKept)) == scan {
		t.Error("a result is not kept, or for ever")
	}
	for i := range 2 * usageScansMax {
		u.of(fmt.Sprint("/", i), now)
	}
	if len(u.byPath) != usageScansMax {
		t.Errorf("%d scans are kept", len(u.byPath))
	}
}
