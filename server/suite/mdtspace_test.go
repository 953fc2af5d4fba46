package suite

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// moveMDTToLoopDisk restarts the cluster with its MDT on a sparse disk of its own.
func moveMDTToLoopDisk(t *testing.T, c *cluster, bytes int64) {
	t.Helper()
	must(t, c.stop())
	disk := newLoopDisk(t, c.base+"/disk", bytes)
	shell(t, c.base, "mv mdt "+disk.dir+"/mdt; ln -s "+disk.dir+"/mdt mdt")
	t.Cleanup(func() { // before the disk is unmounted
		must(t, c.stop())
		shell(t, c.base, "rm mdt; mv "+disk.dir+"/mdt mdt")
	})
	c.restart(t)
}

// fillDirectories makes count files below dir, by 8 tasks.
func fillDirectories(t *testing.T, dir string, count int, content []byte) {
	t.Helper()
	const tasks = 8
	var all errgroup.Group
	for task := range tasks {
		all.Go(func() error {
			err := os.MkdirAll(fmt.Sprint(dir, "/", task), 0o755)
			for i := task; i < count && err == nil; i += tasks {
				err = os.WriteFile(fmt.Sprint(dir, "/", task, "/", i), content, 0o644)
			}
			return err
		})
	}
	must(t, all.Wait())
}

// Small files want more than the whole MDT. They leave room for names, health says so, and its remedy ends that state.
func TestFileDataLeavesRoomForNames(t *testing.T) {
	const finding = "keeps its remaining space for names"
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2})
	moveMDTToLoopDisk(t, c, int64(size(448, 1024))<<20)
	awaitHealth := func(found bool) {
		t.Helper()
		must(t, poll(30*time.Second, func() error {
			if out, _ := c.lctlOf(t, []string{"mds"}, "health"); strings.Contains(out, finding) != found {
				return retry("health: %s", out)
			}
			return nil
		}))
	}
	content, small, empty := bytes.Repeat([]byte("x"), size(1<<20, 64<<10)), size(130, 20_000), size(500, 1_000_000)
	must(t, os.Mkdir(c.mnt+"/small", 0o755))
	if !soak() { // Fewer files fill it so.
		c.lfs(t, "setstripe", "-E", "1M", "-L", "mdt", "-E", "eof", "-c", "1", c.mnt+"/small")
	}
	fillDirectories(t, c.mnt+"/small", small, content)
	awaitHealth(true)
	before := statfsOf(t, c.mnt)
	fillDirectories(t, c.mnt+"/empty", empty, nil)
	after := statfsOf(t, c.mnt)
	t.Logf("df -i showed %d free before %d empty files, and shows %d", before.Ffree, empty, after.Ffree)
	if soak() {
		if taken := int(before.Ffree - after.Ffree); taken > empty*11/10 || taken < empty*8/10 {
			t.Errorf("%d files have taken the room that df -i showed for %d", empty, taken)
		}
		return // Names alone fill more than half now.
	}
	lfs := c.toolBinary(t) + " lfs "
	shell(t, c.mnt, lfs+"find small -type f -L mdt -print0 | "+lfs+"migrate -0 -c 1")
	awaitHealth(false)
	wantOutput(t, c.mnt, "find small -type f -exec cat {} + | tr -cd x | wc -c", strconv.Itoa(small*len(content)))
}

func TestMDTShowsAllOfALargeDisk(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2})
	must(t, c.stop())
	tmpfs(t, c.base+"/disk", "size=1024g,nr_inodes=1000", 0)
	shell(t, c.base, "mv mdt disk/mdt; ln -s disk/mdt mdt")
	t.Cleanup(func() { // before the disk is unmounted
		must(t, c.stop())
		shell(t, c.base, "rm mdt; mv disk/mdt mdt")
	})
	c.restart(t)
	var disk unix.Statfs_t
	must(t, unix.Statfs(c.base+"/disk", &disk))
	available := func(flag string) uint64 {
		n, err := strconv.ParseUint(strings.TrimSpace(shell(t, c.mnt, c.toolBinary(t)+" lfs df "+flag+" . | awk '/MDT0000/ { print $4 }'")), 10, 64)
		must(t, err)
		return n
	}
	if kib := available(""); kib < disk.Bavail*uint64(disk.Bsize)>>10*99/100 {
		t.Errorf("lfs df shows %d KiB of 1 TiB", kib)
	}
	if inodes := available("-i"); inodes < 1e9 {
		t.Errorf("lfs df -i shows room for %d files", inodes)
	}
}
