package suite

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/server/forgetfs"
)

// silentDisk can hang on every call. A frozen loopDisk still answers reads, stat and statfs.
type silentDisk struct {
	*forgetfs.Disk
	t *testing.T
}

// newSilentDisk comes before the cluster that uses it, so that it goes last.
func newSilentDisk(t *testing.T) silentDisk {
	needCluster(t)
	d, err := forgetfs.Start(t.TempDir(), t.TempDir(), io.Discard)
	must(t, err)
	t.Cleanup(func() { _ = d.Close() }) // It fails if the test has unmounted the disk.
	return silentDisk{d, t}
}

func (d silentDisk) hang() {
	must(d.t, d.Hang())
	d.t.Cleanup(d.resume)
}

func (d silentDisk) resume() { must(d.t, d.Process().Signal(unix.SIGCONT)) }

// stopBeside stops a server, which must let go of its sound data directory while this disk hangs.
func (d silentDisk) stopBeside(n *node, sound string) {
	d.t.Helper()
	dir, err := os.Open(sound)
	must(d.t, err)
	defer dir.Close()
	must(d.t, n.cmd.Process.Signal(unix.SIGTERM))
	within(d.t, 20*time.Second, "closing "+sound, func() error { return unix.Flock(int(dir.Fd()), unix.LOCK_EX) })
	d.resume()
	n.kill(d.t)
}

func TestOSTDiskHangsOnEveryCall(t *testing.T) {
	disk := newSilentDisk(t)
	c := newSickDiskClusterIn(t, filepath.Join(disk.Dir, "ost"))
	c.create("busy", 0, 2)
	c.create("read", 0, 2)
	c.create("neighbour", 1, 1)
	c.verify()
	c.verify() // The client has the object's file open now.
	dropCache(t, filepath.Join(c.dir, "O"))
	disk.hang()
	within(t, 15*time.Second, "reading the other copy", func() error {
		return differ(readPastCache(t, filepath.Join(c.mnt, "read")), c.files["read"], 0)
	})
	c.write("busy")
	c.write("neighbour")
	c.awaitFinding("its disk hangs")
	c.onServer("get_param", "-R", "*")
	within(t, 15*time.Second, "df", func() error { return unix.Statfs(c.mnt, new(unix.Statfs_t)) })
	if out, _ := c.lctlOf(t, []string{"mds"}, "health"); strings.Contains(out, "OST0001") {
		t.Errorf("health blames the sound disk: %s", out)
	}
	server := c.node(t, "oss0")
	disk.stopBeside(server, server.data[1])

	disk.hang()
	c.startServer()
	c.write("neighbour")
	c.awaitFinding("its disk hangs")
	disk.resume()
	c.awaitFinding("")
	c.verify()
}

// dropCache makes the next read of each file below dir reach its disk.
func dropCache(t *testing.T, dir string) {
	must(t, filepath.WalkDir(dir, func(path string, _ os.DirEntry, _ error) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	}))
}

func TestReplicaDiskHangsOnEveryCall(t *testing.T) {
	disk := newSilentDisk(t)
	g := newThreeHosts(t, clusterOptions{}, disk.Dir+"/mdt")
	h, more := g.hosts[0], g.startWork()
	g.lfs(t, "setstripe", "-N1", "-c", "1", "-i", "0", g.mnt+"/on-its-ost")
	survives := func(when string) {
		t.Helper()
		within(t, 15*time.Second, "writing "+when, func() error {
			_, err := output(g.mnt, "sh", "-ec", "seq 100000 >on-its-ost; mktemp -p .; sync on-its-ost .")
			return err
		})
		more(when)
		g.awaitHealth("Replica " + h.name)
		g.ctl(h, "get_param", "-R", "*")
	}
	disk.hang()
	survives("beside a leader's disk")
	disk.stopBeside(h.node, h.data[1])
	disk.hang()
	h.again(t)
	g.awaitUp(h)
	survives("after a start")
	disk.resume()
	g.whole()

	g.lead(h)
	disk.hang()
	survives("before the swap")
	g.ctl(h, "target_stop", "strake-MDT0000")
	if out, err := g.lctlOf(t, []string{h.name}, "target_start", h.dir); err == nil || !strings.Contains(out, "umount -l") {
		t.Errorf("target_start on the disk that hangs: %v: %s", err, out)
	}
	must(t, unix.Unmount(disk.Dir, unix.MNT_DETACH))
	g.ctl(h, "target_start", h.dir, "--replace")
	g.whole()
	g.lead(h)
	more("on the new disk")
	disk.resume() // What has waited for the old disk must leave the new one alone.
	more("after the old disk has woken up")
	g.awaitHealth("")
	g.ctl(h, "get_param", "osd-strake.strake-MDT0000.txg_commits")
	h.terminate(t)
	h.again(t)
	g.whole()
	g.awaitHealth("")
}
