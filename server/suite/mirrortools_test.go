package suite

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// lfs adds, shows, checks and splits mirrors of files in use, and health follows the loss of an OST until its copies are elsewhere.
func TestMirrorCommands(t *testing.T) {
	t.Parallel()
	need(t, "setpriv")
	c := newCluster(t, layoutProcesses, clusterOptions{extra: map[string]string{"oss0": "--failure-domain a", "oss1": "--failure-domain b"}})
	c.addOSS(t, 2)
	do := func(script, want string) {
		t.Helper()
		if out := shell(t, c.mnt, strings.ReplaceAll(script, "lfs ", c.toolBinary(t)+" lfs ")); !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("%s\nprints %q, want %q", script, out, want)
		}
	}
	health := func(code int, want string) {
		t.Helper()
		must(t, poll(time.Minute, func() error {
			if out, err := c.lctlOf(t, []string{"mds"}, "health"); cmdStatus(err) != code || !strings.Contains(out, want) {
				return retry("health: %v, want status %d and %q: %s", err, code, want, out)
			}
			return nil
		}))
	}
	do(`mkdir -p d/sub; seq 50000 | tee on2 d/f >d/mapped; ln d/f d/link; echo >d/small`, "")
	f, err := os.OpenFile(c.mnt+"/d/mapped", os.O_RDWR, 0)
	must(t, err)
	defer f.Close()
	pages, err := syscall.Mmap(int(f.Fd()), 128<<10, 4096, syscall.PROT_WRITE, syscall.MAP_SHARED)
	must(t, err)
	copy(pages, "dirty")
	do(`lfs mirror extend -r -N .; touch d/sub/new; echo left: $(lfs find . ! -N 2; lfs find . --comp-flags stale).`, "left: .")
	must(t, errors.Join(syscall.Munmap(pages), f.Close()))
	do(`lfs mirror split --mirror-id 2 d/mapped; cmp d/mapped d/mapped.mirror~2; grep -c dirty d/mapped; lfs getstripe -N d/mapped`, "1 1")
	do(`lfs migrate -c 1 d/mapped; lfs getstripe -N d/mapped; rm d/mapped*`, "1")
	do(`lfs getstripe -y d/f >yaml; lfs mirror extend -N d/f; lfs migrate d/f; lfs setstripe --copy d/f c; lfs setstripe --yaml yaml y
		lfs getstripe -N d/f c y; lfs mirror delete --mirror-id 1 d/f; lfs getstripe -N d/f; cmp on2 d/f`, "3 3 2 2")
	do(`lfs setstripe --comp-set -I 0x20001 --comp-flags prefer on2; lfs getstripe --comp-flags on2; sync on2 d/f`, "init init,prefer")
	do(`echo >ro; chown 1001 ro; chmod 444 ro
		for u in 1002 1001; do setpriv --reuid $u --regid $u --clear-groups lfs mirror extend -N ro 2>&1 || true; lfs getstripe -N ro; done`, "denied 2 3")
	health(0, "first bytes) has no replicas")

	dead := c.node(t, "oss-new2")
	dead.kill(t)
	dead.data = nil
	health(1, "OST0002 is down, and other copies serve its files")
	do(`for i in $(seq 600); do lfs check osts . >/dev/null 2>&1 || break; sleep 0.1; done
		echo "[$(lfs find on2 d/small --degraded)] [$(lfs find on2 d/small --lost)]"`, "[on2] []")
	other := c.node(t, "client") // A process that hangs beside the MDS does not spoil the status.
	other.signal(t, syscall.SIGSTOP)
	out, err := c.lctlOf(t, []string{"mds", "client"}, "rebuild_status")
	if other.signal(t, syscall.SIGCONT); err != nil || !strings.Contains(out, "OST0002, rebuild in") {
		t.Errorf("rebuild_status: %v: %s", err, out)
	}
	c.atMDS(t, 0, "is drained", "drain", "OST0002")
	c.atMDS(t, 0, `"degraded_files":0`, "rebuild_status", "--wait", "--json")
	health(0, "lctl del_ost strake-OST0002")
	c.atMDS(t, 0, "is removed", "del_ost", "OST0002")
	c.atMDS(t, 39, "would have too few copies", "drain", "OST0001", "--mount", c.mnt)
	c.atMDS(t, 0, `"degraded_files":0`, "rebuild_status", "--wait", "--json")
	c.atMDS(t, 0, "again", "undrain", "OST0001")
	c.atMDS(t, 0, "files moved", "rebalance")
	do(`lfs mirror resync on2 d/f; seq 50000 | cmp - on2; lfs mirror verify -v on2 d/f`, "are equal")
	c.atMDS(t, 0, "no rebalance is running", "rebalance", "--stop")

	c.lfs(t, "sync", c.mnt)
	c.node(t, "oss0").kill(t)
	c.node(t, "oss1").kill(t)
	health(2, "2 files have no usable copy")
	do(`! lfs mirror resync on2 2>&1`, "every copy in sync is on an OST that is down")
	must(t, c.startServers("oss0", "oss1"))
}
