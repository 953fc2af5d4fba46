package suite

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// After a removal the kernel refuses all use of the directory that it had found under the name, whichever one the MDT has removed.
func TestARemovalSparesTheDirectoryThatHasLeftItsName(t *testing.T) {
	m := faultyWith(t, 2, "nowriteback")
	calls, removed := make(chan func() error), make(chan error, 1)
	defer close(calls)
	go func() { // One thread makes both calls: the second must not count as the kernel's retry of the first.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		for call := range calls {
			removed <- call()
		}
	}()
	for op, remove := range map[string]func(dir string) error{
		"unlink": func(dir string) error { return unix.Rmdir(dir + "/p/name") },
		"rename": func(dir string) error { return unix.Rename(dir+"/p/new", dir+"/p/name") },
	} {
		t.Run(op, func(t *testing.T) {
			dirs := m.folders(t)
			there, here := dirs[0], dirs[1]
			for _, path := range []string{"/p/name", "/p/new", "/q/other"} {
				must(t, os.MkdirAll(there+path, 0o755))
			}
			held, err := os.Open(here + "/p/name")
			must(t, err)
			defer held.Close()

			m.fail(t, "mds", "delay_request", "3600000", "op:"+op+"+times:1")
			calls <- func() error { return remove(here) }
			m.awaitDelayed(t, "mds", 1)
			must(t, unix.Renameat2(unix.AT_FDCWD, there+"/p/name", unix.AT_FDCWD, there+"/q/other", unix.RENAME_EXCHANGE))
			_, _ = os.Stat(here + "/q/other") // The client learns of the move. The kernel cannot follow while the removal has locked p.
			m.set(t, "mds", "fail_loc=0")
			must(t, <-removed)

			if _, err := os.ReadDir(here + "/q/other"); err != nil {
				t.Errorf("by its new name: %v", err)
			}
			if _, err := held.ReadDir(-1); err != nil {
				t.Errorf("through a descriptor: %v", err)
			}
		})
	}
}
