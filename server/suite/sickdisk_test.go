package suite

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/internal/redundancy"
)

const sickOST = "strake-OST0000"

// sickDiskCluster has two copies on two OSSs with two OSTs each. The first data directory of oss0 is on a loop disk.
type sickDiskCluster struct {
	*cluster
	t     *testing.T
	disk  *loopDisk
	dir   string
	files map[string][]byte
}

func newSickDiskCluster(t *testing.T) *sickDiskCluster {
	disk := newLoopDisk(t, t.TempDir(), 512<<20)
	c := newSickDiskClusterIn(t, filepath.Join(disk.dir, "ost"))
	c.disk = disk
	return c
}

func newSickDiskClusterIn(t *testing.T, dir string) *sickDiskCluster {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 4, ostData: map[int]string{0: dir},
		extra: map[string]string{"mds": "--copies 2", "oss0": "--failure-domain a", "oss1": "--failure-domain b"}})
	return &sickDiskCluster{cluster: c, t: t, dir: dir, files: map[string][]byte{}}
}

// create makes a file with its primary copy on an OST.
func (c *sickDiskCluster) create(name string, ost, copies int) {
	c.t.Helper()
	c.lfs(c.t, "mirror", "create", fmt.Sprint("-N", copies), "-c", "1", "-i", fmt.Sprint(ost), filepath.Join(c.mnt, name))
	c.write(name)
}

// write gives a file new, longer contents, and syncs them.
func (c *sickDiskCluster) write(name string) {
	c.t.Helper()
	length := len(c.files[name]) + 256<<10
	c.files[name] = pattern(fmt.Sprint(name, length), length)
	within(c.t, 15*time.Second, "writing "+name, func() error {
		f, err := os.OpenFile(filepath.Join(c.mnt, name), os.O_WRONLY|os.O_CREATE, 0o644)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = f.Write(c.files[name])
		return errors.Join(err, f.Sync())
	})
}

func (c *sickDiskCluster) isOnSickOST(name string) bool {
	return strings.Contains(c.lfs(c.t, "getstripe", filepath.Join(c.mnt, name)), "l_ost_idx: 0,")
}

func (c *sickDiskCluster) verify() {
	c.t.Helper()
	awaitHealed(c.t, c.mnt, func() redundancy.Status { return c.rebuildStatus(c.t, c.node(c.t, "mds")) }, false)
	for name, want := range c.files {
		must(c.t, differ(readPastCache(c.t, filepath.Join(c.mnt, name)), want, 0))
	}
}

// awaitFinding waits until health on each server has a finding about the sick OST with these words, or none if they are empty.
func (c *sickDiskCluster) awaitFinding(words string) {
	c.t.Helper()
	for _, name := range []string{"mds", "oss0", "oss1"} {
		must(c.t, poll(30*time.Second, func() error {
			out, _ := c.lctlOf(c.t, []string{name}, "health", "--json") // Its status is that of the findings.
			var report struct {
				Health struct {
					Findings []struct{ Kind, Subject, Title string }
				}
			}
			if err := json.NewDecoder(strings.NewReader(out)).Decode(&report); err != nil {
				return fmt.Errorf("health on %s: %w: %s", name, err, out)
			}
			titles := ""
			for _, f := range report.Health.Findings {
				if f.Subject == sickOST && f.Kind != "flapping" { // That one outlasts the repair of a disk that has failed four times.
					titles += f.Title
				}
			}
			if (titles == "") != (words == "") || !strings.Contains(titles, words) {
				time.Sleep(500 * time.Millisecond)
				return retry("health on %s does not say %q: %s", name, words, out)
			}
			return nil
		}))
	}
}

func (c *sickDiskCluster) onServer(args ...string) string {
	c.t.Helper()
	return c.mustLctl(c.t, []string{"oss0"}, args...)
}

func (c *sickDiskCluster) startServer() {
	c.t.Helper()
	n := c.node(c.t, "oss0")
	must(c.t, n.start())
	must(c.t, poll(startTimeout, func() error {
		if !strings.Contains(string(n.lastRun()), "strake is up") {
			return retry("the server is not up: %s", n.lastRun())
		}
		return nil
	}))
}

func TestFailedDiskTakesOnlyItsOST(t *testing.T) {
	c := newSickDiskCluster(t)
	c.create("mirrored", 0, 2)
	c.create("neighbour", 1, 1)
	c.create("single", 0, 1)
	for _, fail := range []func(){c.disk.die, c.disk.turnReadOnly, c.disk.failFlushes} {
		fail()
		c.write("mirrored")
		c.write("neighbour")
		c.awaitFinding("its disk has failed")
		c.disk.remount()
		c.onServer("target_start", c.dir)
		c.write("single")
		c.verify()
	}
	c.disk.die()
	c.awaitFinding("its disk has failed") // although nothing uses it
	c.node(t, "oss0").terminate(t)
	c.startServer()
	c.write("neighbour")
	c.awaitFinding("input/output error")
	c.disk.remount()
	c.onServer("target_start", c.dir)
	c.awaitFinding("")
	c.verify()
}

func TestEmptiedDirectoryTakesItsTargetOffline(t *testing.T) {
	c := newSickDiskClusterIn(t, filepath.Join(t.TempDir(), "ost"))
	c.create("mirrored", 0, 2)
	away := t.TempDir()
	run(t, "", "sh", "-c", `mv "$0"/* "$1"`, c.dir, away)
	c.awaitFinding("has been deleted")
	c.write("mirrored")
	run(t, "", "cp", "-a", away+"/.", c.dir)
	c.onServer("target_start", c.dir)
	c.verify()

	mds := c.node(t, "mds")
	db := filepath.Join(mds.data[0], "meta.db")
	must(t, os.Rename(db, db+".away"))
	awaitRefusal(t, mds, "meta.db has been deleted")
	must(t, os.Rename(db+".away", db))
	mds.again(t)
	c.write("mirrored")
}

// These are the steps of "Replace a disk" in docs/disks.md.
func TestDiskIsSwappedWithoutARestart(t *testing.T) {
	c := newSickDiskCluster(t)
	c.create("mirrored", 0, 2)
	c.verify()
	c.onServer("target_stop", sickOST)
	must(t, poll(10*time.Second, func() error { // Clients of the same host close its files by themselves.
		if err := unix.Unmount(c.disk.dir, 0); err != nil {
			return retry("umount: %v", err)
		}
		return nil
	}))
	c.disk.device = ""
	c.awaitFinding("is stopped")
	if out, err := c.lctlOf(t, []string{"oss0"}, "target_start", c.dir); err == nil || !strings.Contains(out, "--replace") {
		t.Fatalf("without a disk: %v: %s", err, out)
	}
	if out, err := c.lctlOf(t, []string{"oss0"}, "target_start", c.dir, "--replace"); err == nil || !strings.Contains(out, "no disk is mounted") {
		t.Fatalf("--replace without a disk: %v: %s", err, out)
	}
	run(t, "", "mkfs.ext4", "-qF", "-b", "4096", c.disk.imagePath())
	c.disk.mount()
	if out := c.onServer("target_start", c.dir, "--replace"); !strings.Contains(out, "strake-OST0004 is started") {
		t.Fatal(out)
	}
	c.mustLctl(t, []string{"mds"}, "drain", sickOST)
	c.mustLctl(t, []string{"mds"}, "del_ost", sickOST)
	c.create("new", 4, 1)
	c.node(t, "oss0").terminate(t)
	c.node(t, "oss0").again(t)
	c.verify()
}

func TestHungDiskIsAvoidedAndRebuilt(t *testing.T) {
	c := newSickDiskCluster(t)
	c.mustLctl(t, []string{"mds"}, "set_param", "lod.*.rebuild_delay=1")
	c.create("busy", 0, 2)
	c.create("idle", 0, 2)
	c.create("neighbour", 1, 1)
	c.disk.freeze()
	c.write("busy")
	c.write("neighbour")
	c.awaitFinding("its disk hangs")
	c.onServer("get_param", "-R", "*")
	for i := range 4 {
		c.write(fmt.Sprint("new", i))
	}
	c.verify()
	for name := range c.files {
		if c.isOnSickOST(name) {
			t.Errorf("%s has a copy on the disk that hangs", name)
		}
	}
	c.disk.thaw()
	c.awaitFinding("")
	c.create("back", 0, 1)

	c.node(t, "oss0").terminate(t)
	c.disk.freeze()
	c.startServer()
	c.write("neighbour")
	c.awaitFinding("its disk hangs")
	if out, err := c.lctlOf(t, []string{"oss0"}, "target_start", c.dir); err == nil || !strings.Contains(out, "hangs") {
		t.Errorf("target_start: %v: %s", err, out)
	}
	c.disk.thaw()
	c.awaitFinding("")
	c.verify()
}

func TestDiskThatAnotherProgramFillsCostsOneCopy(t *testing.T) {
	c := newSickDiskCluster(t)
	c.create("grows", 0, 2)
	c.create("allocates", 0, 2)
	c.disk.fill()
	for i := range 4 {
		c.write(fmt.Sprint("new", i))
	}
	c.awaitFinding("is full")
	c.files["grows"] = make([]byte, 12<<20) // more than a client's grant
	c.write("grows")
	run(t, "", "fallocate", "--keep-size", "--length", "4M", filepath.Join(c.mnt, "allocates"))
	c.verify()
	if c.isOnSickOST("grows") {
		t.Error("the copy on the full disk was not replaced")
	}
	c.disk.free()
	c.awaitFinding("")
}

func TestLoneMDTComesBackUnderItsMount(t *testing.T) {
	disk := newLoopDisk(t, t.TempDir(), 512<<20)
	c := newCluster(t, layoutAll, clusterOptions{})
	dir, all := filepath.Join(c.base, "data/mdt0"), []string{"all"}
	healthSays := func(words string) {
		t.Helper()
		must(t, poll(30*time.Second, func() error {
			if out, _ := c.lctlOf(t, all, "health"); !strings.Contains(out, words) {
				time.Sleep(500 * time.Millisecond)
				return retry("health: %s", out)
			}
			return nil
		}))
	}
	c.mustLctl(t, all, "target_stop", "strake-MDT0000")
	run(t, "", "mv", dir, disk.dir)
	if out, err := c.lctlOf(t, all, "target_start", dir, "--replace"); err == nil || !strings.Contains(out, "strake restore") {
		t.Fatalf("without its directory: %v: %s", err, out)
	}
	run(t, "", "sync", "--file-system", disk.dir)
	must(t, os.Symlink(filepath.Join(disk.dir, "mdt0"), dir))
	c.mustLctl(t, all, "target_start", dir)
	must(t, os.Mkdir(filepath.Join(c.mnt, "a"), 0o755))
	disk.freeze()
	healthSays("strake-MDT0000 is hung")
	disk.thaw()
	must(t, os.Mkdir(filepath.Join(c.mnt, "a/b"), 0o755))
	disk.die()
	healthSays("its disk has failed")
	disk.remount()
	c.mustLctl(t, all, "target_start", dir)
	within(t, time.Minute, "a create", func() error { return os.WriteFile(filepath.Join(c.mnt, "a/b/c"), pattern("c", 2<<20), 0o644) })
	healthSays("targets are active")
}

func TestVerySlowDiskIsAvoided(t *testing.T) {
	c := newSickDiskCluster(t)
	c.create("old", 0, 2)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for t.Context().Err() == nil && c.disk.ioctl(ioctlFreeze, 0) == nil {
			time.Sleep(2 * time.Second)
			c.disk.thaw()
			time.Sleep(20 * time.Millisecond)
		}
	}()
	t.Cleanup(func() { <-done })
	c.awaitFinding("its disk ") // It hangs if a busy host makes it miss its moments.
	c.mustLctl(t, []string{"mds"}, "set_param", "lod.*.rebuild_delay=1")
	must(t, poll(time.Minute, func() error {
		if c.isOnSickOST("old") {
			time.Sleep(500 * time.Millisecond)
			return retry("the copy on the slow disk is not rebuilt")
		}
		return nil
	}))
	c.create("new", 0, 2)
	if c.isOnSickOST("new") {
		t.Error("a new file has a copy on the slow disk")
	}
	c.verify()
}

// A failed write-back leaves clean pages in the cache that are not on the disk. Here the disk is changed under the cache to the same effect.
func TestRecoveryTrustsNoCachedPage(t *testing.T) {
	c := newSickDiskCluster(t)
	c.create("f", 0, 1)
	c.node(t, "oss0").kill(t)
	image, err := unix.Mmap(int(c.disk.image.Fd()), 0, 512<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	defer unix.Munmap(image)
	block := c.files["f"][:4096]
	at := bytes.Index(image, block)
	if at < 0 {
		t.Fatal("the file is not on the disk")
	}
	clear(image[at : at+len(block)])
	c.node(t, "client").kill(t) // It would replay.
	_ = unix.Unmount(c.mnt, unix.MNT_DETACH)
	c.node(t, "oss0").again(t)
	objects, err := filepath.Glob(filepath.Join(c.dir, "O/0/*/*"))
	must(t, err)
	for _, path := range objects {
		if got, _ := os.ReadFile(path); bytes.HasPrefix(got, block) {
			t.Errorf("%s still shows bytes that are not on the disk", path)
		}
	}
	c.node(t, "client").again(t)
	must(t, c.waitMounted())
	c.write("f")
}

// A frozen file system replies to reads, so the start begins, and hangs at its first write.
func TestReplicaDiskHangsWhileItStarts(t *testing.T) {
	needCluster(t)
	disk := newLoopDisk(t, filepath.Join(t.TempDir(), "disk"), 1<<30)
	g := newThreeHosts(t, clusterOptions{}, disk.dir+"/mdt")
	h, more := g.hosts[0], g.startWork()
	g.ctl(h, "target_stop", "strake-MDT0000")
	disk.freeze()
	defer disk.thaw()
	if out, err := g.lctlOf(t, []string{h.name}, "target_start", h.dir); err == nil || !strings.Contains(out, "umount -l") {
		t.Errorf("target_start on the disk that hangs: %v: %s", err, out)
	}
	g.awaitHealth("Replica " + h.name)
	g.ctl(h, "target_stop", "strake-MDT0000")

	// The new disk is mounted over the data directory, so that the old one can still be thawed.
	must(t, unix.Mount(t.TempDir(), h.dir, "", unix.MS_BIND, ""))
	defer unix.Unmount(h.dir, unix.MNT_DETACH)
	g.ctl(h, "target_start", h.dir, "--replace")
	g.whole()
	g.lead(h)
	disk.thaw()
	more("after the old disk has woken up")
	g.awaitHealth("")
	g.ctl(h, "get_param", "osd-strake.strake-MDT0000.txg_commits")
	must(t, g.stop())
}

func TestRoleAllStartsWithoutAnOST(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{osts: 2})
	files := versions{t: t, dir: c.mnt, last: map[string][]byte{}}
	c.lfs(t, "setstripe", "-c", "1", "-i", "0", c.mnt+"/neighbour")
	c.lfs(t, "setstripe", "-c", "1", "-i", "1", c.mnt+"/single")
	files.write("neighbour", "single")
	must(t, c.stop())
	shell(t, c.base, "mv data/ost1/meta.db aside; echo damaged >data/ost1/meta.db")
	must(t, c.node(t, "all").start())
	must(t, c.waitMounted())
	files.verify("neighbour")
	read := make(chan error, 1)
	go func() {
		got, err := os.ReadFile(c.mnt + "/single")
		read <- errors.Join(err, differ(got, files.last["single"], 0))
	}()
	files.write("neighbour")
	c.awaitHealthText(t, "all", "OST0001")
	c.mustLctl(t, []string{"all"}, "get_param", "osc.*OST0001*.active") // The mount knows the OST, and so waits for it.
	shell(t, c.base, "mv aside data/ost1/meta.db")
	c.mustLctl(t, []string{"all"}, "target_start", c.base+"/data/ost1")
	within(t, startTimeout, "the read that has waited for the OST", func() error { return <-read })
}

// The holder of a recalled lock cannot flush for longer than a lock may be prolonged otherwise: ten lock timeouts.
func TestWriterAtAHungDiskIsNotEvicted(t *testing.T) {
	if !soak() {
		t.Skip("its lock timeout of 1 s needs a quiet host; set STRAKE_SOAK=1")
	}
	disk := newLoopDisk(t, t.TempDir(), 512<<20)
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2, ostData: map[int]string{0: filepath.Join(disk.dir, "ost")}})
	m := &mounts{cluster: c, at: c.dirs()}
	m.setParam(t, "ldlm.lock_timeout=1")
	here, there := c.limitedDir(t, "d")
	data := pattern("hung", 8<<20)
	must(t, writeAndSync(here+"/f", make([]byte, len(data)))) // It brings grant.
	f, err := os.OpenFile(here+"/f", os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	must(t, disk.ioctl(ioctlFreeze, 0))
	defer time.AfterFunc(20*time.Second, disk.thaw).Stop()
	_, err = f.Write(data)
	must(t, err)
	within(t, time.Minute, "reading on the other mount", func() error {
		got, err := os.ReadFile(there + "/f")
		return errors.Join(err, differ(got, data, 0))
	})
	must(t, f.Sync())
	if n := m.evictions(t); n != 0 {
		t.Errorf("%d clients are evicted", n)
	}
}
