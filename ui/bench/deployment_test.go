package bench

import (
	"context"
	"os"
	"syscall"
	"testing"

	"github.com/strakefs/strake/ui/bench/load"
	"github.com/strakefs/strake/ui/param"
)

// TestReplicatedDeployment: three replicas vote and both OSTs get a file's data, also after a restart.
func TestReplicatedDeployment(t *testing.T) {
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and /dev/fuse")
	}
	t.Setenv("GORACE", "atexit_sleep_ms=0")
	state := t.TempDir()
	t.Setenv("STATE_DIRECTORY", state)
	ctx := context.WithValue(t.Context(), tlsKey{}, true)
	s, err := deployment{clients: 1, replicated: true}.start(ctx, t.TempDir())
	if s != nil {
		defer func() {
			if err := s.close(false); err != nil {
				t.Error(err)
			}
		}()
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"new", "restarted"} {
		if name == "restarted" {
			// Like a slow system disk, this FIFO delays the end of each server's start, while its targets already serve.
			if err := syscall.Mkfifo(state+"/targets/slow.json", 0o600); err != nil {
				t.Fatal(err)
			}
			if err := s.restartAll(ctx); err != nil {
				t.Fatal(err)
			}
		}
		const size = 2 << 20
		if _, err := (load.Files{Dir: s.mnts[0], Prefix: name, Count: 1, Size: size, Fsync: true}).Run(ctx, load.Create); err != nil {
			t.Fatal(err)
		}
		if voters := votersOf(ctx, s.list[0]); voters != 3 {
			t.Errorf("%s: %d replicas vote", name, voters)
		}
		for _, oss := range s.list[3:5] {
			var written int64
			err := oss.ask(ctx, func(p *param.Process) (err error) {
				written, err = sumOf(p, "obdfilter.*.write_bytes")
				return err
			})
			if err != nil || written <= size*3/4 { // The first bytes stay on the MDT.
				t.Errorf("%s: %s has %d of %d bytes: %v", name, oss.name, written, size, err)
			}
		}
	}
}
