package boltdev_test

import (
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/strakefs/strake/fs/fid"
)

func TestCheckPresent(t *testing.T) {
	for _, harm := range []string{"rm meta.db", "cp meta.db x; mv x meta.db", "rm -r O", "mv O x; cp -r x O", "rm -r O/0"} {
		t.Run(harm, func(t *testing.T) {
			dir := filepath.Join(tempDir(t), "d")
			d := mustOpen(t, options(dir))
			defer d.Close()
			if err := d.Objects().Create([]fid.ObjectID{{ID: 17}}); err != nil {
				t.Fatal(err)
			}
			var compacted atomic.Bool
			go func() {
				defer compacted.Store(true)
				if _, err := d.Compact(t.Context(), nil); err != nil {
					t.Error(err)
				}
			}()
			var alarm error
			for last := false; !last; {
				last = compacted.Load()
				if err := d.CheckPresent(); err != nil {
					alarm = err
				}
			}
			if alarm != nil {
				t.Fatalf("during a compaction: %v", alarm)
			}
			cmd := exec.Command("sh", "-ec", harm)
			cmd.Dir = dir
			if err := cmd.Run(); err != nil {
				t.Fatal(err)
			}
			if d.CheckPresent() == nil {
				t.Error("it goes unnoticed")
			}
		})
	}
}
