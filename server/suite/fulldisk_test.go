package suite

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// fillDisk takes all that is free of the disk of dir, as another program might, and returns the file that holds it.
func fillDisk(t *testing.T, dir string) string {
	t.Helper()
	f, err := os.OpenFile(dir+"/other", os.O_CREATE|os.O_WRONLY, 0o644)
	must(t, err)
	defer f.Close()
	info, err := f.Stat()
	must(t, err)
	for end, step := info.Size(), int64(64<<20); step >= 4096; {
		if unix.Fallocate(int(f.Fd()), 0, end, step) == nil {
			end += step
		} else {
			step /= 2
		}
	}
	return f.Name()
}

func statfsOf(t *testing.T, dir string) (st unix.Statfs_t) {
	t.Helper()
	must(t, unix.Statfs(dir, &st))
	return st
}

// While another program has filled the MDT's disk to the last block, the MDS restarts, replays and removes. df and health say that it is full.
func TestFullMDTReplaysAndSaysSo(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2})
	mds, disk := c.node(t, "mds"), c.base+"/disk"
	must(t, c.stop())
	tmpfs(t, disk, "size=300m", 0)
	shell(t, c.base, "mv mdt disk/mdt; ln -s disk/mdt mdt")
	t.Cleanup(func() { // before the disk is unmounted
		must(t, c.stop())
		shell(t, c.base, "rm mdt; mv disk/mdt mdt")
	})
	c.restart(t)
	for i := range 3 {
		must(t, os.Mkdir(fmt.Sprintf("%s/d%d", c.mnt, i), 0o755))
	}
	mds.kill(t)
	other := fillDisk(t, disk)
	mds.again(t)
	within(t, time.Minute, "removing the directories that were replayed", func() error {
		return errors.Join(os.Remove(c.mnt+"/d0"), os.Remove(c.mnt+"/d1"), os.Remove(c.mnt+"/d2"))
	})
	if err := os.Mkdir(c.mnt+"/refused", 0o755); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("mkdir: %v", err)
	}
	if st := statfsOf(t, c.mnt); st.Bavail != 0 || st.Ffree != 0 {
		t.Errorf("df shows %d blocks and %d inodes free", st.Bavail, st.Ffree)
	}
	must(t, poll(30*time.Second, func() error {
		if out, _ := c.lctlOf(t, []string{"mds"}, "health"); !strings.Contains(out, "MDT0000 is full") || strings.Contains(out, "New files avoid") {
			return retry("health: %s", out)
		}
		return nil
	}))
	must(t, os.Remove(other))
	if st := statfsOf(t, c.mnt); st.Bavail == 0 || st.Ffree == 0 {
		t.Errorf("with room again df shows %d blocks and %d inodes free", st.Bavail, st.Ffree)
	}
	must(t, os.Mkdir(c.mnt+"/made", 0o755))
}

// Two OSS processes on one disk do not make the file system twice as large as the disk.
func TestSharedDiskCountsOnce(t *testing.T) {
	c := sharedCluster(t, layoutProcesses)
	disk := statfsOf(t, c.base)
	want := int64(disk.Blocks) * disk.Frsize
	must(t, poll(30*time.Second, func() error {
		st := statfsOf(t, c.mnt)
		if got := int64(st.Blocks) * st.Frsize; got > want || got < want-1<<20 {
			return retry("df shows %d bytes, the disk has %d", got, want)
		}
		return nil
	}))
}

// Names that are not UTF-8 stay distinct in the JSON of dump.
func TestDumpKeepsOddNamesApart(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{osts: 1})
	must(t, errors.Join(touch(c.mnt+"/a\xff"), touch(c.mnt+"/a\xfe"), c.stop()))
	for _, what := range [][]string{{"--path", "/"}, {"--table", "dirent"}} {
		out := run(t, "", append([]string{c.toolBinary(t), "dump", "--json", "--data", c.base + "/data/mdt0"}, what...)...)
		if !strings.Contains(out, `"\"a\\xff\""`) || !strings.Contains(out, `"\"a\\xfe\""`) {
			t.Errorf("dump %v:\n%s", what, out)
		}
	}
}

// An OST takes no new files while it still has a few MiB for the files that it holds.
func TestFullOSTsShowNoRoom(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{osts: 1})
	must(t, c.stop())
	tmpfs(t, c.base+"/disk", "size=268m", 0)
	shell(t, c.base, "mv data/ost0 disk/; ln -s ../disk/ost0 data/ost0")
	t.Cleanup(func() { // before the disk is unmounted
		must(t, c.stop())
		shell(t, c.base, "rm data/ost0; mv disk/ost0 data/")
	})
	c.restart(t)
	if st := statfsOf(t, c.mnt); st.Bavail != 0 {
		t.Errorf("df shows %d blocks available", st.Bavail)
	}
}
