package cli

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// TestWatcherAbortsEveryMount: also those whose files are still in the socket when the parent dies.
func TestWatcherAbortsEveryMount(t *testing.T) {
	for name, bySignal := range map[string]bool{"a thread of the parent is left": true, "the parent has gone": false} {
		t.Run(name, func(t *testing.T) {
			ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer unix.Close(ends[1])
			parent := os.NewFile(uintptr(ends[0]), "parent")
			defer parent.Close()
			dir, mounts := t.TempDir(), []string{"a", "b", "c"}
			for _, mount := range mounts {
				abort, err := os.Create(filepath.Join(dir, mount))
				if err != nil {
					t.Fatal(err)
				}
				if err := sendAbortFile(ends[0], abort); err != nil {
					t.Fatal(err)
				}
				abort.Close()
			}
			dead := make(chan os.Signal, 1)
			if bySignal {
				dead <- deathSignal
			} else {
				parent.Close()
			}
			abortAfterDeath(ends[1], dead)
			for _, mount := range mounts {
				if text, err := os.ReadFile(filepath.Join(dir, mount)); string(text) != "1" {
					t.Errorf("the abort file of %s has %q, %v", mount, text, err)
				}
			}
		})
	}
}
