package disks

import (
	"os"
	"testing"
)

func TestRecordsOfTemporaryDirectoriesArePruned(t *testing.T) {
	dir, err := os.MkdirTemp("/tmp", "disks")
	if err != nil {
		t.Skip(err)
	}
	m := Memory{StateDir: t.TempDir()}
	saved := m.Save(Record{Dir: dir, Target: "trial"}, Record{Dir: "/nonexistent/ost0", Target: "kept"})
	if _, found := m.Find(dir); os.Remove(dir) != nil || saved != nil || !found {
		t.Fatalf("found: %v, %v", found, saved)
	}
	m.prune()
	files, _ := os.ReadDir(m.hostDir())
	if r, _ := m.Find("/nonexistent/ost0"); r.Target != "kept" || len(files) != 1 {
		t.Errorf("%+v in %v", r, files)
	}
}

func TestUUIDOutranksTheDeviceNumber(t *testing.T) {
	was := FileSystem{UUID: "a", ID: "1"}
	for now, want := range map[FileSystem]bool{{UUID: "a", ID: "2"}: true, {UUID: "b", ID: "1"}: false, {ID: "1"}: true, {ID: "2"}: false} {
		if was.Same(now) != want {
			t.Errorf("%+v: want %v", now, want)
		}
	}
}
