package suite

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/server/osp"
)

func (c *codedCluster) admin(args ...string) string {
	c.t.Helper()
	return c.mustLctl(c.t, []string{"mds"}, args...)
}

func (c *codedCluster) ostsOf(name string) (osts []layout.OSTIndex) {
	for _, shard := range c.shards(name) {
		osts = append(osts, shard.OST)
	}
	return slices.Sorted(slices.Values(osts))
}

// wantWithoutEach reads a file without each of its OSTs in turn.
func (c *codedCluster) wantWithoutEach(name string, data []byte) {
	c.t.Helper()
	for _, ost := range c.ostsOf(name) {
		c.whileStopped([]layout.OSTIndex{ost}, func() { c.want(name, data) })
	}
}

// TestCodedFilesInPoolsAndInTheTrash: the objects stay in their pool, and a drain moves those of a file in the trash.
func TestCodedFilesInPoolsAndInTheTrash(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 5})
	c.enableTrash(t, "mds")
	c.admin("pool_new", "strake.cold")
	c.admin("pool_add", "strake.cold", "OST[1-4]")
	must(t, os.Mkdir(c.mnt+"/d", 0o755))
	c.lfs(t, "setstripe", "-E", "eof", "-S", "64K", "--ec", "2+1", "-p", "cold", c.mnt+"/d")
	const name = "/d/f"
	data := c.write(name, 1<<20)
	c.code(name)
	drained := c.shards(name)[2].OST
	want := slices.DeleteFunc(c.allOSTs()[1:], func(ost layout.OSTIndex) bool { return ost == drained })
	must(t, os.Remove(c.mnt+name))
	c.admin("drain", osp.TargetName("strake", drained))
	c.lfs(t, "trash", "restore", c.mnt+name)
	if got := c.ostsOf(name); !slices.Equal(got, want) {
		t.Errorf("the objects are on the OSTs %v, want %v", got, want)
	}
	c.wantWithoutEach(name, data)
}

// TestOSTsOfACodedFileArePutBack: the OST of a stripe, and then that of the parity, return to a state before the file's last write.
func TestOSTsOfACodedFileArePutBack(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3})
	name := c.directory("d", codedTemplate(twoPlusOne)) + "/f"
	data := c.write(name, 1<<20)
	for round, shard := range []int{0, 2} {
		c.code(name)
		oss := c.server(t, int(c.shards(name)[shard].OST))
		c.awaitBaseline(t)
		earlier := snapshot(t, oss, oss.data[0])
		for off := 0; off < 4*64<<10; off += 64 << 10 {
			must(t, c.overwrite(0, name, data, off))
		}
		c.code(name)
		c.awaitBaseline(t)
		oss.terminate(t)
		putBack(t, earlier, oss.data[0])
		oss.again(t)
		c.want(name, data)
		c.node(t, "mds").said(t, "was outdated, and serves again", round+1)
		c.await("a file that verifies", func() bool {
			_, err := output("", c.toolBinary(t), "lfs", "mirror", "verify", c.mnt+name)
			return err == nil
		})
		c.wantWithoutEach(name, data)
	}
	c.repairStopped(t)
}

// TestOldShardsReturnWithAnOST: the OST is put back, and reports a shard that its file has given up. The MDT dismisses that report,
// and the snapshot stays.
func TestOldShardsReturnWithAnOST(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3})
	name := c.directory("d", codedTemplate(twoPlusOne)) + "/f"
	data := c.write(name, 1<<20)
	c.code(name)
	old := c.shards(name)[2] // the parity
	oss, oldFile := c.server(t, int(old.OST)), c.fileOf(old)
	c.awaitBaselineOf(t, int(old.OST))
	earlier := snapshot(t, oss, oss.data[0])
	must(t, c.overwrite(0, name, data, 0))
	c.code(name)
	c.await("the committed destroy of the old shard", func() bool { // The MDT would send any other again.
		_, err := os.Stat(oldFile)
		return err != nil && c.number(t, "mds", "osp."+osp.TargetName("strake", old.OST)+"*.destroys_in_flight") == 0
	})
	c.makeSnapshot(t, "kept")
	oss.terminate(t)
	putBack(t, earlier, oss.data[0])
	oss.again(t)
	oss.said(t, "lacks its bytes of a snapshot", 1)
	c.await("the dismissal of the damage", func() bool { return c.number(t, oss.name, "osd-strake.*.damaged_files") == 0 })
	c.awaitHealthText(t, "mds", "Run strake check --repair for the objects")

	if out, _ := output("", c.toolBinary(t), "check", "--mount", c.mnt, "--repair"); !strings.Contains(out, "orphan-object") {
		t.Fatalf("the check finds no old shard: %s", out)
	}
	must(t, os.RemoveAll(c.mnt+"/lost+found"))
	c.await("the end of the damage", func() bool { return c.number(t, oss.name, "osd-strake.*.damaged_files") == 0 })
	c.want(name, data)
	must(t, differ(readPastCache(t, inSnapshot(c.mnt, "kept"+name)), data, 0))
}

// TestMaintenanceCountsShards: one of three hosts may go, and no second one.
func TestMaintenanceCountsShards(t *testing.T) {
	g := newThreeHosts(t, clusterOptions{}, "")
	shell(t, g.mnt, "mkdir d")
	g.lfs(t, "setstripe", "-E", "eof", "--ec", "2+1", g.mnt+"/d")
	shell(t, g.mnt, "seq 1000000 | dd of=d/f conv=fsync status=none")
	g.lfs(t, "mirror", "resync", g.mnt+"/d/f")
	awaitHealed(t, g.mnt, func() redundancy.Status { return g.rebuildStatus(t, g.leader().node) }, true)
	g.mustStrake(g.hosts[0], 0, "", "maintenance", "check", g.hosts[0].name)
	l, err := layoutAt(g.mnt + "/d/f")
	must(t, err)
	for object := range l.Objects {
		_, _ = g.lctlOf(t, []string{g.hosts[1].name}, "target_stop", osp.TargetName("strake", object.OST)) // The host has one of them.
	}
	awaitDegraded := func() error {
		if s := g.rebuildStatus(t, g.leader().node); s.DegradedFiles != 1 {
			return retry("the file is not degraded: %+v", s)
		}
		return nil
	}
	must(t, poll(g.limit, awaitDegraded))
	g.mustStrake(g.hosts[0], 1, "would have no usable copy", "maintenance", "check", g.hosts[0].name)
	for _, dir := range g.hosts[1].data[1:] {
		if out, err := g.lctlOf(t, []string{g.hosts[1].name}, "target_start", dir); err != nil && !strings.Contains(out, "already") {
			t.Errorf("target_start: %v: %s", err, out)
		}
	}
}

// TestCheckHasALostShardReconstructed, although nobody reads the file.
func TestCheckHasALostShardReconstructed(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3})
	dir := c.directory("d", codedTemplate(twoPlusOne))
	contents, lost := map[string][]byte{}, map[string]layout.Stripe{}
	for shard, name := range map[int]string{0: dir + "/stripe", 2: dir + "/parity"} {
		contents[name] = c.write(name, 1<<20)
		c.code(name)
		lost[name] = c.shards(name)[shard]
	}
	c.await("settling", func() bool { return c.status().UnsettledFiles == 0 })
	must(t, c.stop())
	for _, object := range lost {
		must(t, os.Remove(c.fileOf(object)))
	}
	c.repairStopped(t)
	must(t, c.startAll())
	for name, object := range lost {
		c.awaitWhole(name, object)
		c.want(name, contents[name])
	}
}
