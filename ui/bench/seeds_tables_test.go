package bench

import (
	"context"
	"os"
	"testing"
)

// TestIdleMountMemory holds LU-7689's target for a further idle mount, measured as `strake bench seeds` does: the private memory of the client
// and all its children, which a test of the heap does not see.
func TestIdleMountMemory(t *testing.T) {
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and /dev/fuse")
	}
	if raceOn {
		t.Skip("the race detector changes sizes")
	}
	ctx := context.WithValue(t.Context(), tlsKey{}, true)
	mib, children := map[int]float64{}, map[int]int{}
	_, err := trial{dir: t.TempDir()}.run(ctx, func(s *system) error {
		r := seedRun{s: s}
		r.servers = s.list[:3]
		for _, mounts := range []int{1, idleMounts} {
			err := r.withClient(ctx, mounts, nil, func() (err error) {
				children[mounts] = len(r.mounters()[0].children())
				mib[mounts], err = privateMiB(r.mounters())
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if children[idleMounts] != children[1] {
		t.Errorf("a client has %d child processes with one mount, and %d with %d", children[1], children[idleMounts], idleMounts)
	}
	each := (mib[idleMounts] - mib[1]) / (idleMounts - 1)
	t.Logf("a further idle mount takes %.1f MiB", each)
	if each > mountMiB {
		t.Errorf("that is more than %d MiB", mountMiB)
	}
}
