package suite

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestOSTOutOfTheQuotaMastersReach: the mounts reach a host that the leader does not. Its OSTs answer every request, but get no share of a limit.
func TestOSTOutOfTheQuotaMastersReach(t *testing.T) {
	if !soak() {
		t.Skip("starts the torture's cluster: make soak")
	}
	r := newMachineRoom(t, smallRoom, seed(t))
	const user = 4711
	r.lfs(t, "setquota", "-u", fmt.Sprint(user), "-B", "1G", r.mnt)
	path := filepath.Join(r.open777(t, "limited"), "f")
	r.setstripe(t, path, 3, "64K") // With two copies it has an object on each OST.
	must(t, os.Chown(path, user, user))
	must(t, os.Chmod(r.base, 0o755))
	leader := r.leader()
	cut := r.racks[slices.IndexFunc(r.racks, func(h *roomHost) bool { return h.replicaHost != leader })]
	fault := r.partitionOneWay(cut, true)
	within(t, 2*pauseLimit, "a write beyond the OSTs' shares", func() error {
		out, err := output("", "setpriv", "--reuid", fmt.Sprint(user), "--regid", fmt.Sprint(user), "--clear-groups",
			"dd", "if=/dev/zero", "of="+path, "bs=1M", "count=32", "conv=notrunc,fsync")
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	fault.end()
	r.awaitRedundant()
}
