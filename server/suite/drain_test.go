package suite

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// addOSS starts one more OSS with one OST, and waits until the mount can put a file there.
func (c *cluster) addOSS(t testing.TB, index int) {
	t.Helper()
	bin, dir := c.nodes[0].args[0], fmt.Sprintf("%s/ost%d", c.base, index)
	args := []string{bin, "--role=oss", "--mgs", c.mgs, "--data", dir, "--listen", "127.0.0.1:0", "--http", "none"}
	n := newNode(fmt.Sprintf("oss-new%d", index), c.base, append(args, c.trust()...)...)
	n.data = []string{dir}
	c.nodes = slices.Insert(c.nodes, len(c.nodes)-1, n)
	n.again(t)
	file := fmt.Sprintf("%s/on%d", c.mnt, index)
	must(t, poll(startTimeout, func() error {
		if out, err := output("", bin, "lfs", "setstripe", "-i", strconv.Itoa(index), file); err != nil {
			return retry("%s", out)
		}
		return errors.Join(touch(file), fsyncPath(file))
	}))
}

// An OST is drained and removed beside a writer, and its OSS goes on with its other one.
func TestDrainAndRemoveAnOST(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 3, tls: true})
	const inUse = int(syscall.ENOTEMPTY)
	mds, oss := c.node(t, "mds"), c.node(t, "oss0")
	do := func(script string) string {
		t.Helper()
		return shell(t, c.mnt, strings.ReplaceAll(script, "lfs ", mds.args[0]+" lfs "))
	}
	drain := []string{"drain", "strake-OST0001", "--mount", c.mnt}
	c.atMDS(t, 0, "", "pool_new", "strake.p")
	c.atMDS(t, 0, "", "pool_add", "strake.p", "OST0001")
	c.atMDS(t, int(syscall.ENOSPC), "last OST of pool", drain...)
	c.atMDS(t, 0, "was not drained", "get_param", "events")
	do(`mkdir d busy pinned; lfs setstripe -i 1 pinned; lfs setstripe -c 3 busy; lfs setstripe -i 1 nameless; cd d
		lfs setstripe -c 3 -S 64K wide; lfs setstripe -o 1,2 named; lfs setstripe -E 1M -i 0 -E eof -i 1 later; lfs setstripe -i 1 sparse
		for try in $(seq 1000); do lfs setstripe -p p pooled && break; done
		for f in *; do seq 90000 >$f; done; truncate -s 9M sparse; ln wide link; chown 1001:1002 named; chmod 4751 named; touch -d 2020-01-01 wide`)
	do(fmt.Sprintf("cd pinned; for i in $(seq %d); do echo $i >$i; done", size(10, 5000)))
	c.atMDS(t, 0, "", "pool_remove", "strake.p", "OST0001")
	c.atMDS(t, 0, "", "pool_new", "strake.q")
	c.atMDS(t, 0, "", "pool_add", "strake.q", "OST[1-2]")
	const describe = "cksum d/* pinned/*; stat -c '%n %i %a %u %g %h %s %y' d d/*"
	before := do(describe)
	var held [4]*os.File // open all the time; each has another first call afterwards
	for i := range held {
		f, err := os.Create(fmt.Sprintf("%s/pinned/.held%d", c.mnt, i))
		must(t, err)
		defer f.Close()
		_, err = f.WriteString("before ")
		must(t, err)
		held[i] = f
	}
	nameless, err := os.Open(c.mnt + "/nameless")
	must(t, errors.Join(err, os.Remove(c.mnt+"/nameless")))
	defer nameless.Close()
	verify := flushing(t, c.mnt+"/busy")

	c.atMDS(t, inUse, "run lctl drain", "del_ost", "OST0001")
	c.onOST(t, c.mnt+"/refused", 1)                                      // The refusal has changed nothing.
	out := c.atMDS(t, inUse, "1 files and folders still need", drain...) // The servers move the file without a name too.
	if t.Log(out); !strings.Contains(out, "pinned: its default layout") {
		t.Error("what stays is not named")
	}
	for _, n := range []*node{mds, oss} {
		n.kill(t)
		n.again(t)
	}
	c.atMDS(t, inUse, "of 1 folders", "del_ost", "--target", "strake-OST0001")
	do("lfs setstripe -d pinned")
	do("! lfs setstripe -i 1 closed")
	c.atMDS(t, 0, "", "undrain", "OST0001")
	do("lfs setstripe -i 1 open")
	must(t, nameless.Close())
	c.atMDS(t, 0, "is drained", drain...)
	must(t, held[0].Sync())
	c.atMDS(t, 0, "nothing needs", "del_ost", "--dryrun", "OST0001")
	c.atMDS(t, 0, "is removed", "del_ost", "OST0001")
	for _, event := range []string{"was not removed", "was drained", "was removed from the file system"} {
		c.atMDS(t, 0, event, "get_param", "events")
	}
	c.node(t, "client").said(t, "OST was removed", 1)
	if out := do("lfs df .; lfs osts .; lfs check servers .; lfs pool_list .") + c.mustLctl(t, []string{"mds", "client"}, "dl") +
		c.atMDS(t, 0, "OST0002", "pool_list", "strake.q"); strings.Contains(out, "OST0001") {
		t.Error(out)
	}
	must(t, held[1].Sync())
	_, err = held[3].WriteString("after")
	must(t, errors.Join(err, held[0].Close(), held[1].Close(), held[2].Close(), held[3].Close()))
	verify()
	must(t, c.stop())
	for _, n := range c.nodes {
		must(t, n.start())
		n.said(t, "strake is up", 1)
	}
	oss.said(t, "strake-OST0001 was removed", 1)
	if after := do(describe); after != before || do("cat pinned/.held*") != "before before before before after" {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	do("seq 400000 >d/later")
	c.sameUsage(t)
}

// An OST is added to a running file system, and dies. It can be removed once its files are; what they took of a limit is free
// again, and its index is not given to the next one.
func TestAddAnOSTAndRemoveItDead(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{})
	c.addOSS(t, 2)
	dir := c.open777(t, "d")
	c.lfs(t, "setquota", "-u", "1001", "-B", "8M", c.mnt)
	fill := func(ost string) {
		t.Helper()
		c.lfs(t, "setstripe", "-i", ost, dir)
		_, err := writeAs(t, 1001, dir+"/f", 1<<20, 6<<20)
		must(t, errors.Join(err, fsyncPath(dir+"/f")))
		c.lfs(t, "setstripe", "-d", dir)
	}
	fill("2")
	c.lfs(t, "setstripe", "-E", "1M", "-i", "0", "-E", "eof", "-i", "2", c.mnt+"/whole") // It only names the OST.
	shell(t, c.mnt, "seq 1000 >whole; sync whole")
	dead := c.node(t, "oss-new2")
	dead.kill(t)
	dead.data = nil
	c.atMDS(t, int(syscall.ENOTEMPTY), "used by 3 files", "del_ost", "OST0002")
	c.mustLctl(t, []string{"client"}, "deactivate", "strake-OST0002")
	c.atMDS(t, int(syscall.ENOTEMPTY), "/d/f", "drain", "OST0002", "--mount", c.mnt)
	for _, path := range strings.Fields(c.atMDS(t, 0, "/d/f", "drain", "OST0002", "--list", "--mount", c.mnt)) {
		must(t, syscall.Unlink(path))
	}
	c.atMDS(t, 0, "is drained", "drain", "OST0002", "--mount", c.mnt)
	c.atMDS(t, 0, "is removed", "del_ost", "OST0002")
	shell(t, c.mnt, "seq 1000 | cmp - whole")
	fill("0")
	if out, err := output("", dead.args...); err == nil || !strings.Contains(out, "was removed") {
		t.Errorf("%v: %s", err, out)
	}
	c.atMDS(t, 0, "is drained", "drain", "OST0001", "--mount", c.mnt) // The file that was saved may lie there.
	c.atMDS(t, 0, "is removed", "del_ost", "OST0001")
	c.atMDS(t, int(syscall.ENOSPC), "last OST", "drain", "OST0000", "--mount", c.mnt)
	c.addOSS(t, 3)
	if out := run(t, "", dead.args[0], "check", "--mount", c.mnt); strings.Contains(out, "not looked at") {
		t.Error(out)
	}
}
