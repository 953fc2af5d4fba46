package suite

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// treeState prints what a restore has to bring back of the directory tree.
const treeState = `find tree -printf '%p %y %i %n %m %U %l\n' | sort; find tree -type f -printf '%T@ ' -exec cksum {} \; | sort`

func (c *cluster) enableTrash(t testing.TB, mds string) {
	t.Helper()
	c.mustLctl(t, []string{mds}, "set_param", "-P", "mdt.*.trash_enabled=1")
	c.mustLctl(t, []string{mds}, "set_param", "mdt.*.trash_enabled=1")
}

// plantTree makes a tree of the user limited, and returns its state.
func (c *cluster) plantTree(t testing.TB) string {
	return shell(t, c.mnt, fmt.Sprintf(`mkdir -p tree/a/b tree/empty; seq 300000 >tree/a/big; echo x >tree/a/b/small; echo y >"tree/$(printf '\377')"
		ln tree/a/big tree/hard; ln -s a/big tree/soft; mkfifo tree/fifo; chown -hR %d tree; `, limited)+treeState)
}

func (c *cluster) wantTree(t testing.TB, want string) {
	t.Helper()
	for _, m := range c.mounts() {
		if got := shell(t, m, treeState); got != want {
			t.Fatalf("on %s:\n%s\nwant:\n%s", m, got, want)
		}
	}
}

func TestTrashRestoresOnAllMounts(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2})
	c.enableTrash(t, "mds")
	want := c.plantTree(t)
	for _, crash := range []bool{false, true} {
		c.wantTree(t, want)
		held, err := unix.Open(c.mnt+"/tree/a", unix.O_PATH|unix.O_CLOEXEC, 0) // As a shell's current directory, it keeps the dead inode.
		must(t, err)
		defer unix.Close(held)
		shell(t, c.mnt, "rm -rf tree")
		if crash {
			c.node(t, "mds").kill(t)
			c.node(t, "mds").again(t)
		}
		for _, m := range c.mounts() {
			shell(t, m, "ls; ! test -e tree")
		}
		if out := c.lfs(t, "trash", "list", "-d", c.mnt); strings.Count(out, c.mnt+"/tree") != 1 {
			t.Errorf("list:\n%s", out)
		}
		c.lfs(t, "trash", "restore", c.mnt+"/tree")
	}
	c.wantTree(t, want)
	shell(t, c.mounts()[1], "mv tree/a tree/moved")
	shell(t, c.mnt, "! test -e tree/a && test -e tree/moved/big && rm -rf tree")
	if _, inodes := c.usageOf(t, limited); inodes != 9 {
		t.Errorf("%d inodes are charged in the trash, want 9", inodes)
	}
	c.lfs(t, "trash", "empty", c.mnt)
	c.usesSoon(t, limited, 0, 0)
}

func TestTrashSurvivesAFailover(t *testing.T) {
	g := newReplicaGroup(t, layoutProcesses, 3, clusterOptions{})
	g.lead(g.hosts[0])
	g.enableTrash(t, "mds")
	want := g.plantTree(t)
	shell(t, g.mnt, "rm -rf tree/a")
	g.hosts[0].kill(t)
	shell(t, g.mnt, "rm -rf tree")
	g.lfs(t, "trash", "restore", "--all", g.mnt+"/tree")
	g.wantTree(t, want)
}

func TestTrashSurvivesScrubCheckAndRestore(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{osts: 1})
	at, bin, data := []string{c.nodes[0].name}, c.toolBinary(t), c.base+"/data"
	c.enableTrash(t, at[0])
	want := c.plantTree(t)
	shell(t, c.mnt, "rm -rf tree")
	c.lfs(t, "sync", c.mnt)
	c.mustLctl(t, at, "scrub_start", "--wait")
	c.mustLctl(t, at, "quota", "check")
	c.mustLctl(t, at, "backup", "strake-MDT0000", c.base+"/backup")
	must(t, c.stop())
	run(t, "", bin, "check", "--repair", "--data", data+"/mdt0", "--data", data+"/ost0") // It must not take the objects for orphans.
	must(t, os.RemoveAll(data+"/mdt0"))
	run(t, "", bin, "restore", c.base+"/backup", "--data", data+"/mdt0")
	c.restart(t)
	c.lfs(t, "trash", "restore", c.mnt+"/tree")
	c.wantTree(t, want)
}

// The released client writes back after close, and discards that for a file which it has removed.
func TestTrashKeepsTheBytesOfOldClients(t *testing.T) {
	old, _ := baseline(t)
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2})
	c.enableTrash(t, "mds")
	c.node(t, "client").terminate(t)
	c.switchBinary(old, "client")
	c.node(t, "client").again(t)
	must(t, c.waitMounted())
	shell(t, c.mnt, "exec 3>f; seq 1000 >&3; rm f; seq 1001 300000 >&3")
	c.lfs(t, "trash", "restore", c.mounts()[1]+"/f")
	for _, m := range c.mounts() {
		shell(t, m, "seq 300000 | cmp - f")
	}
}

// cycle writes and removes files as the user limited.
func cycle(t *testing.T, prefix string, files, size int) {
	t.Helper()
	for i := range files {
		name := fmt.Sprint(prefix, i)
		if n, err := writeAs(t, limited, name, min(size, 1<<20), size); err != nil {
			t.Fatalf("%s, after %d bytes: %v", name, n, err)
		}
		must(t, os.Remove(name))
	}
}

func TestTrashGivesWayToQuota(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{})
	c.enableTrash(t, "mds")
	d := c.open777(t, "d")
	shell(t, d, "seq 100000 >roots; rm roots")
	c.lfs(t, "setquota", "-u", fmt.Sprint(limited), "-B", "10M", "-I", "20", c.mnt)
	cycle(t, d+"/empty", 50, 0)
	cycle(t, d+"/big", 5, 4<<20)
	c.lfs(t, "trash", "restore", d+"/roots", d+"/big3", d+"/big4")
	if n, err := writeAs(t, limited, d+"/over", 1<<20, 4<<20); !errors.Is(err, unix.EDQUOT) || n > 2<<20 {
		t.Errorf("beyond the limit: %d bytes, %v", n, err)
	}
	shell(t, d, "rm over big?")
	c.lfs(t, "setquota", "-u", fmt.Sprint(limited), "-B", "256K", "-I", "20", c.mnt)
	cycle(t, d+"/small", 15, 32<<10)
	if out, err := output("", c.toolBinary(t), "lfs", "trash", "restore", d); err == nil || !strings.Contains(out, "incomplete") {
		t.Errorf("restore of a directory that has lost files: %v: %s", err, out)
	}
	shell(t, d, "rm *")
	c.lfs(t, "trash", "empty", d)
	c.usesSoon(t, limited, 0, 0)
}

func TestTrashGivesWayOnFullDisks(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{osts: 1})
	must(t, c.stop())
	for _, target := range []string{"ost0", "mdt0"} {
		tmpfs(t, c.base+"/"+target, "size=400m", 0) // 256 MiB of it are the reserve.
		shell(t, c.base, fmt.Sprintf("mv data/%s %[1]s/d; ln -s ../%[1]s/d data/%[1]s", target))
		t.Cleanup(func() { // before the disk is unmounted
			must(t, c.stop())
			shell(t, c.base, fmt.Sprintf("rm data/%s; mv %[1]s/d data/%[1]s", target))
		})
	}
	c.restart(t)
	c.enableTrash(t, c.nodes[0].name)
	d := c.open777(t, "d")
	c.setstripe(t, d+"/hopeless", 1, "1M") // One object, so that the OST sees the whole request.
	shell(t, d, "echo x >small; fallocate -l 90M first; rm small first; ! fallocate -l 390M hopeless")
	c.lfs(t, "trash", "restore", d+"/first")
	shell(t, d, "rm first; fallocate -l 90M second && rm second")
	cycle(t, d+"/written", 1, 70<<20)
	c.lfs(t, "trash", "restore", d+"/small")

	shell(t, d, "touch older; rm older")
	other := fillDisk(t, c.base+"/mdt0")
	statfsOf(t, c.mnt)
	is(t, "mkdir on a disk that others have filled", os.Mkdir(d+"/x", 0o755), unix.ENOSPC)
	must(t, errors.Join(os.Remove(d+"/small"), os.Remove(other)))
	if out := c.lfs(t, "trash", "list", d); strings.Contains(out, "older") || strings.Contains(out, "small") {
		t.Errorf("ENOSPC while the trash has:\n%s", out)
	}
}

func TestTrashLetsOSTsLeave(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{extra: map[string]string{"oss0": "--failure-domain a", "oss1": "--failure-domain b"}})
	c.addOSS(t, 2)
	c.enableTrash(t, "mds")
	c.lfs(t, "setstripe", "-c", "1", "-i", "2", c.mnt+"/lost")
	c.lfs(t, "setstripe", "-c", "1", "-i", "1", c.mnt+"/on1")
	c.lfs(t, "mirror", "create", "-N2", "-c", "1", "-i", "2", c.mnt+"/mirrored")
	shell(t, c.mnt, "seq 9999 | tee lost on1 >mirrored; sync lost on1 mirrored on2; rm lost on1 mirrored on2")
	c.lfs(t, "sync", c.mnt)
	dead := c.node(t, "oss-new2")
	dead.kill(t)
	dead.data = nil
	c.atMDS(t, 0, "lost", "del_ost", "--dryrun", "OST0002")
	c.atMDS(t, int(unix.ENOTEMPTY), "lost", "del_ost", "OST0002")
	c.atMDS(t, 0, "", "deactivate", "-P", "strake-OST0002")
	c.atMDS(t, 0, "is still needed by 2 entries of the trash", "drain", "OST0002", "--mount", c.mnt)
	c.atMDS(t, 0, "2 removed files could not be moved", "del_ost", "OST0002")
	c.lfs(t, "trash", "restore", c.mnt+"/mirrored")
	shell(t, c.mnt, "seq 9999 | cmp - mirrored")
	c.lfs(t, "mirror", "delete", "--mirror-id", "2", c.mnt+"/mirrored")
	c.atMDS(t, 0, "is drained", "drain", "OST0001", "--mount", c.mnt)
	c.atMDS(t, 0, "is removed", "del_ost", "OST0001")
	if out, err := output("", c.toolBinary(t), "lfs", "trash", "restore", c.mnt); err == nil || !strings.Contains(out, "1 restored; incomplete") {
		t.Errorf("restore without the files of the lost OST: %v: %s", err, out)
	}
	shell(t, c.mnt, "seq 9999 | cmp - on1 && cmp on1 mirrored && ! test -e lost && rm on1 mirrored")
}

// BenchmarkTrashUnlink removes files with the trash off and on, five rounds in turn, and reports the medians. The time includes the commit.
func BenchmarkTrashUnlink(b *testing.B) {
	const files, rounds = 10000, 5
	c := newCluster(b, layoutProcesses, clusterOptions{})
	for _, size := range []int{0, 4096} {
		var rates [2][]float64
		for i := range 2 * rounds {
			on := (i + i/2) % 2
			c.mustLctl(b, []string{"mds"}, "set_param", fmt.Sprint("mdt.*.trash_enabled=", on))
			d := c.open777(b, fmt.Sprint(size, "-", i))
			for k := range files {
				must(b, os.WriteFile(fmt.Sprint(d, "/file", k), make([]byte, size), 0o644))
			}
			c.lfs(b, "sync", c.mnt)
			began := time.Now()
			for k := range files {
				must(b, unix.Unlink(fmt.Sprint(d, "/file", k)))
			}
			dir, err := os.Open(d)
			must(b, err)
			must(b, errors.Join(dir.Sync(), dir.Close()))
			rates[on] = append(rates[on], files/time.Since(began).Seconds())
		}
		b.Logf("%d bytes: off %.0f, on %.0f", size, rates[0], rates[1])
		for on, name := range []string{"off", "on"} {
			slices.Sort(rates[on])
			b.ReportMetric(rates[on][rounds/2], fmt.Sprintf("%dB-%s-unlinks/s", size, name))
		}
	}
}

func TestFailedSetstripeLeavesNothingInTheTrash(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{})
	c.enableTrash(t, "mds")
	path := c.mnt + "/f"
	shell(t, c.mnt, "echo kept >f; rm f")
	c.atMDS(t, 0, "", "deactivate", "strake-OST0001")
	if out, err := output("", c.toolBinary(t), "lfs", "setstripe", "-c", "1", "-i", "1", path); err == nil {
		t.Fatalf("setstripe on a deactivated OST succeeds: %s", out)
	}
	c.lfs(t, "trash", "restore", path)
	shell(t, c.mnt, `test "$(cat f)" = kept && test "$(ls -A)" = f`)
}
