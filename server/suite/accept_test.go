package suite

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/redundancy"
)

// twoCopies is a cluster with one file, f, that has a copy on each of two OSSs.
type twoCopies struct {
	*cluster
	t       *testing.T
	servers []*node
	files   versions
}

func newTwoCopies(t *testing.T) *twoCopies { return newTwoCopiesOn(t, "") }

// newTwoCopiesOn starts the nodes with a binary; empty is the one under test.
func newTwoCopiesOn(t *testing.T, bin string) *twoCopies {
	flags := map[string]string{"mds": "--copies 2", "oss0": "--failure-domain a", "oss1": "--failure-domain b"}
	c := newCluster(t, layoutProcesses, clusterOptions{extra: flags, binary: bin})
	c.lfs(t, "setstripe", "-c", "1", c.mnt)
	files := versions{t: t, dir: c.mnt, last: map[string][]byte{}}
	return &twoCopies{cluster: c, t: t, servers: []*node{c.node(t, "oss0"), c.node(t, "oss1")}, files: files}
}

// rewrite writes a new version of f, and returns when both copies have it.
func (c *twoCopies) rewrite() {
	c.files.write("f")
	awaitHealed(c.t, c.mnt, func() redundancy.Status { return c.rebuildStatus(c.t, c.node(c.t, "mds")) }, true)
}

// startOutdated starts a stopped OSS on a snapshot, and waits until the MDT has dealt with so many rollbacks.
func (c *twoCopies) startOutdated(n *node, snapshot string, rollbacks int) {
	putBack(c.t, snapshot, n.data[0])
	n.again(c.t)
	c.node(c.t, "mds").said(c.t, "was outdated, and serves again", rollbacks)
}

// acceptOnFirst runs the command that health advises for the first OST.
func (c *twoCopies) acceptOnFirst() (string, error) {
	return c.lctlOf(c.t, []string{"oss0"}, "set_param", "obdfilter.strake-OST0000.outdated=accept")
}

// awaitEqualCopies waits until both copies of f are in sync and equal and the MDT knows that, and then wants the last version.
func (c *twoCopies) awaitEqualCopies() {
	must(c.t, poll(startTimeout, func() error {
		out, err := output(c.mnt, c.toolBinary(c.t), "lfs", "mirror", "verify", "f")
		if err == nil && c.lfs(c.t, "find", c.mnt, "--mirror-state", "^ro") == "" {
			return nil
		}
		time.Sleep(200 * time.Millisecond)
		return retry("lfs mirror verify: %v: %s", err, out)
	}))
	must(c.t, poll(startTimeout, func() error {
		if status := c.rebuildStatus(c.t, c.node(c.t, "mds")); status.UnrepairableFiles > 0 {
			time.Sleep(200 * time.Millisecond)
			return retry("%v still count as damaged in every copy", status.Unrepairable)
		}
		return nil
	}))
	want := c.files.last["f"]
	must(c.t, differ(readPastCache(c.t, filepath.Join(c.mnt, "f"))[:len(want)], want, 0))
}

// putBothBack overwrites f, and then puts each OST back to its snapshot. The wanted version of f stays what it was.
func (c *twoCopies) putBothBack(snapshots []string) {
	wanted := c.files.last["f"]
	c.rewrite()
	c.files.last["f"] = wanted
	c.awaitBaseline(c.t)
	for _, n := range c.servers {
		n.terminate(c.t)
	}
	for i, n := range c.servers {
		c.startOutdated(n, snapshots[i], i+1)
	}
}

func (c *twoCopies) restartWith(bin string, nodes ...string) {
	must(c.t, c.stop())
	c.switchBinary(bin, nodes...)
	c.restart(c.t)
}

// snapshotsOfTwoVersions takes a snapshot of each OST, and rewrites f before each.
func (c *twoCopies) snapshotsOfTwoVersions() (snapshots []string) {
	for i, n := range c.servers {
		c.rewrite()
		c.awaitBaselineOf(c.t, i)
		snapshots = append(snapshots, snapshot(c.t, n, n.data[0]))
	}
	return snapshots
}

// TestAcceptKeepsTheNewerCopy: both OSTs are put back, and the administrator accepts on the one with the older snapshot.
func TestAcceptKeepsTheNewerCopy(t *testing.T) {
	t.Parallel()
	c := newTwoCopies(t)
	c.putBothBack(c.snapshotsOfTwoVersions())
	if out, err := c.acceptOnFirst(); err != nil {
		t.Fatalf("accept: %v: %s", err, out)
	}
	c.awaitEqualCopies()
	c.repairStopped(t)
}

// TestAcceptAsksWhichCopyIsNewer: after a writer whose clock was ahead, different copies have one size and one mtime.
func TestAcceptAsksWhichCopyIsNewer(t *testing.T) {
	t.Parallel()
	c := newTwoCopies(t)
	c.restartWith(withClockAhead(t, c.toolBinary(t), time.Hour), "client")
	c.rewrite()
	c.restartWith(c.toolBinary(t), "client")
	c.putBothBack(c.snapshotsOfTwoVersions())
	if out, err := c.acceptOnFirst(); err == nil || !strings.Contains(out, "outdated=prefer") {
		t.Fatalf("accept: %v: %s", err, out)
	}
	c.mustLctl(t, []string{"oss1"}, "set_param", "obdfilter.strake-OST0001.outdated=prefer")
	c.awaitEqualCopies()
	c.repairStopped(t)
}

// TestAcceptComparesCopiesOfOneAge: the snapshots are from before format 5, and have the same version of a sparse file.
func TestAcceptComparesCopiesOfOneAge(t *testing.T) {
	t.Parallel()
	old, _ := baselineAt(t, "70912a45")
	c := newTwoCopiesOn(t, old)
	c.rewrite()
	run(t, c.mnt, "dd", "if=/dev/urandom", "of=f", "bs=4k", "count=1", "seek=5000", "conv=notrunc,fsync")
	c.lfs(t, "sync", c.mnt)
	var snapshots []string
	for _, n := range c.servers {
		snapshots = append(snapshots, snapshot(t, n, n.data[0]))
	}
	c.restartWith(c.toolBinary(t), "mds", "oss0", "oss1", "client")
	c.putBothBack(snapshots)
	if out, err := c.acceptOnFirst(); err != nil {
		t.Fatalf("accept: %v: %s", err, out)
	}
	c.awaitEqualCopies()
	c.repairStopped(t)
}

// TestAcceptWaitsForTheOtherCopy: the current copy is on an OST that is down.
func TestAcceptWaitsForTheOtherCopy(t *testing.T) {
	for _, fate := range []string{"returns", "is lost"} {
		t.Run(fate, func(t *testing.T) {
			t.Parallel()
			c := newTwoCopies(t)
			c.rewrite()
			old, copied := c.files.last["f"], snapshot(t, c.servers[0], c.servers[0].data[0])
			c.rewrite()
			c.awaitBaseline(t)
			for _, n := range c.servers {
				n.terminate(t)
			}
			c.startOutdated(c.servers[0], copied, 1)
			if out, err := c.acceptOnFirst(); err == nil || !strings.Contains(out, "may have a newer copy") {
				t.Fatalf("accept beside an OST that is down: %v: %s", err, out)
			}
			if fate == "is lost" {
				c.mustLctl(t, []string{"mds"}, "deactivate", "strake-OST0001")
				if out, err := c.acceptOnFirst(); err != nil {
					t.Fatalf("accept beside a deactivated OST: %v: %s", err, out)
				}
				c.files.last["f"] = old
				c.mustLctl(t, []string{"mds"}, "activate", "strake-OST0001")
			}
			c.servers[1].again(t)
			c.awaitEqualCopies()
			c.repairStopped(t)
		})
	}
}

// TestAcceptSparesANewerStaleCopy: the second copy has gone stale after the snapshot of the first.
func TestAcceptSparesANewerStaleCopy(t *testing.T) {
	t.Parallel()
	c := newTwoCopies(t)
	c.rewrite()
	oldest, copied := c.files.last["f"], snapshot(t, c.servers[0], c.servers[0].data[0])
	c.rewrite()
	newer := c.files.last["f"]
	c.servers[1].terminate(t)
	c.files.write("f")
	c.awaitBaselineOf(t, 0)
	c.servers[0].terminate(t)
	c.startOutdated(c.servers[0], copied, 1)
	mds := c.node(t, "mds")
	if out, err := c.acceptOnFirst(); err == nil {
		t.Fatalf("accept beside a stale copy whose OST is down: %s", out)
	}
	c.servers[1].again(t)
	must(t, poll(startTimeout, func() error { // The MDT needs a moment to reach the OST.
		if out, err := c.acceptOnFirst(); err == nil {
			return fmt.Errorf("accept beside a newer stale copy: %s", out)
		}
		if !strings.Contains(string(mds.lastRun()), "may be newer: save it with lfs mirror read") {
			time.Sleep(200 * time.Millisecond)
			return retry("the MDS's log does not name the stale copy")
		}
		return nil
	}))
	mirror := regexp.MustCompile(`lfs mirror read -N (\d+)`).FindStringSubmatch(string(mds.lastRun()))[1]
	saved := filepath.Join(t.TempDir(), "saved")
	c.lfs(t, "mirror", "read", "-N", mirror, "-o", saved, filepath.Join(c.mnt, "f"))
	got, err := os.ReadFile(saved)
	must(t, err)
	must(t, differ(got, newer, 0))
	c.mustLctl(t, []string{"oss0"}, "set_param", "obdfilter.strake-OST0000.outdated=prefer")
	c.files.last["f"] = oldest
	c.awaitEqualCopies()
}

// TestAcceptedFileKeepsItsSize: files have shrunk or grown since the snapshots.
func TestAcceptedFileKeepsItsSize(t *testing.T) {
	t.Parallel()
	c := newTwoCopies(t)
	const before = 600 << 10
	sizes := map[string]int64{"shrunk1": 1000, "shrunk2": 1000, "grown1": 700 << 10, "grown2": 700 << 10}
	for name := range sizes {
		path := filepath.Join(c.mnt, name)
		c.lfs(t, "setstripe", "-N"+name[len(name)-1:], "-c", "1", path)
		must(t, os.WriteFile(path, bytes.Repeat([]byte("s"), before), 0o644))
		must(t, fsyncPath(path))
	}
	c.rewrite()
	var snapshots []string
	for _, n := range c.servers {
		snapshots = append(snapshots, snapshot(t, n, n.data[0]))
	}
	for name, size := range sizes {
		must(t, os.Truncate(filepath.Join(c.mnt, name), size))
	}
	c.putBothBack(snapshots)
	for i, n := range []string{"oss0", "oss1"} {
		c.mustLctl(t, []string{n}, "set_param", fmt.Sprintf("obdfilter.strake-OST000%d.outdated=accept", i))
	}
	c.awaitEqualCopies()
	c.restartWith(c.toolBinary(t), "client")
	for name, size := range sizes {
		path := filepath.Join(c.mnt, name)
		must(t, os.Truncate(path, size+10))
		want := make([]byte, size+10)
		copy(want, bytes.Repeat([]byte("s"), int(min(size, before))))
		got, err := os.ReadFile(path)
		must(t, err)
		if err := differ(got, want, 0); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestVerifyNoticesADeletedObject: the OST has the object's file open, and so can still read it.
func TestVerifyNoticesADeletedObject(t *testing.T) {
	t.Parallel()
	c := newTwoCopies(t)
	c.rewrite()
	objects := strings.Fields(run(t, "", "find", filepath.Join(c.servers[0].data[0], "O"), "-type", "f", "-size", "+1"))
	if len(objects) != 1 {
		t.Fatalf("the first OST has data in %v, want one object", objects)
	}
	must(t, os.Remove(objects[0]))
	if out, err := output(c.mnt, c.toolBinary(t), "lfs", "mirror", "verify", "f"); err == nil {
		t.Fatalf("lfs mirror verify passes a copy whose file is gone: %s", out)
	}
	c.awaitEqualCopies()
	c.servers[1].kill(t)
	c.files.verify("f")
}
