package suite

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// script runs shell commands in the mount, where lfs is strake's and $W a directory outside.
func (c *cluster) script(t *testing.T, text string) string {
	t.Helper()
	return shell(t, c.mnt, fmt.Sprintf("W=%s; lfs() { %s lfs \"$@\"; }\n%s", c.base, c.toolBinary(t), text))
}

func newTwoDomainCluster(t *testing.T) *cluster {
	return newCluster(t, layoutProcesses, clusterOptions{extra: map[string]string{"oss0": "--failure-domain a", "oss1": "--failure-domain b"}})
}

// The steps of "Restore" in docs/backup.md, after files were migrated, and drained to an OST that is newer than
// the backup from one that was then removed.
func TestRestoreAfterMoves(t *testing.T) {
	t.Parallel()
	c := newTwoDomainCluster(t)
	const files = "plain wide mirrored widened narrowed composite remirrored"
	c.script(t, `seq 200000 >$W/want
		lfs setstripe -c 1 -i 1 plain; lfs setstripe -c 2 -S 64K wide narrowed composite; lfs mirror create -N2 mirrored remirrored
		for f in changed `+files+`; do cat $W/want >$f; sync $f; done; lfs sync .`)
	c.atMDS(t, 0, "", "backup", "strake-MDT0000", c.base+"/backup")
	c.addOSS(t, 2)
	c.script(t, `lfs migrate -c 2 -S 128K widened changed remirrored; lfs migrate -c 1 narrowed
		lfs migrate -E 256K -c 1 -S 64K -E 8M -c 2 -S 128K -E -1 -c 1 composite
		echo more | tee on2 >>changed; lfs sync .`)
	c.atMDS(t, 0, "is drained", "drain", "OST0001", "--mount", c.mnt)
	c.atMDS(t, 0, "is removed", "del_ost", "OST0001")
	mds, removed := c.node(t, "mds"), c.node(t, "oss1")
	c.node(t, "client").terminate(t)
	removed.kill(t)
	removed.data = nil
	mds.kill(t)
	must(t, os.RemoveAll(mds.data[0]))

	run(t, "", c.toolBinary(t), "restore", c.base+"/backup", "--data", mds.data[0])
	mds.again(t)
	c.atMDS(t, 0, "", "deactivate", "-P", "strake-OST0001")
	must(t, poll(startTimeout, func() error {
		if out := c.atMDS(t, 0, "", "restored", "strake-MDT0000"); !strings.Contains(out, "orphans: strake-OST0002") {
			return retry("the new OST has not been searched: %s", out)
		}
		return nil
	}))
	c.atMDS(t, 0, "", "restored", "strake-MDT0000", "--destroy-orphans")
	must(t, poll(startTimeout, func() error {
		if out := c.atMDS(t, 0, "", "restored", "strake-MDT0000"); strings.TrimSpace(out) != "spliced: /changed" {
			return retry("after the decision: %s", out)
		}
		return nil
	}))
	c.atMDS(t, 0, "", "restored", "strake-MDT0000", "--accept-spliced")
	c.atMDS(t, 0, "is removed", "del_ost", "OST0001")
	must(t, c.node(t, "client").start())
	must(t, c.waitMounted())
	c.script(t, `for f in `+files+`; do cmp $W/want $f; echo more >>$f; cmp $f changed; done; lfs mirror verify mirrored remirrored`)
}

// The steps of "Salvage a stale copy" in docs/mirrors.md, and the repair of damage that nobody has noticed.
func TestMirrorReadAndResync(t *testing.T) {
	t.Parallel()
	c := newTwoDomainCluster(t)
	rot := fmt.Sprintf("echo rot | dd of=$(find %s/O -type f -size +900k -size -2000k) bs=4096 seek=100 conv=notrunc status=none\n", c.node(t, "oss0").data[0])
	c.script(t, `seq 200000 >$W/want
		lfs mirror create -N2 -E 64K -L mdt -E -1 -c 1 -i 0 f; cat $W/want >f
		lfs mirror create -N2 -c 2 -S 64K sparse; dd if=f of=sparse bs=1M seek=9 status=none; truncate -s 12M sparse; sync f sparse
		lfs mirror read -N 2 sparse | cmp - sparse; lfs mirror read -N 1 -o $W/out sparse; cmp $W/out sparse; rm sparse
		if lfs mirror read -N 1 -o f f; then exit 1; fi
		`+rot+`lfs mirror resync --only 1 f; lfs mirror verify f`)
	c.node(t, "oss0").kill(t)
	c.script(t, "echo more >>f; sync f")
	c.node(t, "oss1").kill(t)
	must(t, c.startServers("oss0"))
	must(t, poll(startTimeout, func() error {
		if out := c.script(t, "lfs mirror read -N 1 -o $W/out f 2>&1 && echo read || true"); !strings.HasSuffix(out, "writes\nread\n") {
			return retry("the MDT has not reached the OST: %s", out)
		}
		return nil
	}))
	c.script(t, "cmp -n $(wc -c <$W/want) $W/want $W/out")
	if out := c.script(t, rot+"! lfs mirror read -N 1 -o $W/out f 2>&1"); !strings.Contains(out, "[0x64000, 0x65000)") {
		t.Errorf("the damaged block is not named: %s", out)
	}
	must(t, c.startServers("oss1"))
	c.script(t, "rm f")
}

// A drain goes on under the next leader when its own is killed.
func TestDrainSurvivesFailover(t *testing.T) {
	t.Parallel()
	g := newReplicaGroup(t, layoutProcesses, 3, clusterOptions{})
	g.script(t, "lfs setstripe -c 1 -i 0 f; head -c 24M /dev/urandom | tee $W/want >f; sync f")
	first := g.leader()
	await := func(h *replicaHost, param, text string) {
		t.Helper()
		must(t, poll(time.Minute, func() error {
			if out, _ := g.lctlOf(t, []string{h.name}, "get_param", param); !strings.Contains(out, text) {
				return retry("no %q in %s", text, out)
			}
			return nil
		}))
	}
	g.ctl(first, "set_param", "lod.*.rebuild_rate_mb=1", "lod.*.rebuild_threads=1", "mgs.MGS.drain.strake-OST0000=move")
	await(first, "lod.*.rebuild_status", `"target":"strake-OST0000"`)
	first.kill(t)
	await(g.leader(first), "mgs.MGS.drain.strake-OST0000", "files_done: 1")
	g.script(t, "test $(lfs getstripe -i f) = 1; cmp f $W/want")
	first.again(t)
	g.whole()
}

// The steps of "A replicated MDT" in docs/check.md, for a record that is damaged on all replicas.
func TestGroupDamagedEverywhereIsRepaired(t *testing.T) {
	t.Parallel()
	g := newReplicaGroup(t, layoutProcesses, 3, clusterOptions{})
	g.script(t, "for i in $(seq 100); do echo $i >$i; done; seq 50000 >big; echo the-doomed-record >doomed; head -c 9000 big >>doomed; lfs sync .")
	g.node(t, "client").terminate(t)
	last := g.leader()
	g.await(last, "that no replica lags", noLag)
	others := g.others(last)
	for _, h := range append(g.others(last), last) {
		h.terminate(t)
		if h != last {
			out, _ := output("", g.toolBinary(t), "check", "--repair", "--force-replica", "--data", h.dir)
			if !strings.Contains(out, "may have newer changes") {
				t.Fatalf("a force while other replicas run: %s", out)
			}
		}
		data, err := os.ReadFile(h.dir + "/meta.db")
		must(t, err)
		must(t, os.WriteFile(h.dir+"/meta.db", bytes.ReplaceAll(data, []byte("the-doomed"), []byte("the-rotten")), 0o600))
	}
	out, _ := output("", g.toolBinary(t), "check", "--repair", "--force-replica", "--data", last.dir)
	if !strings.Contains(out, "damaged-database") || !strings.Contains(out, "is now a group of one") {
		t.Fatal(out)
	}
	last.again(t)
	g.members = []*replicaHost{last}
	g.whole()
	for _, h := range others {
		g.join(h)
	}
	must(t, poll(startTimeout, func() error {
		if out, err := g.lctlOf(t, []string{last.name}, "restored", "strake-MDT0000", "--destroy-orphans"); err != nil {
			return retry("%v: %s", err, out)
		}
		return nil
	}))
	g.startClient(t, 0)
	g.script(t, `test "$(cat $(seq 100))" = "$(seq 100)"; seq 50000 | cmp - big; if cat doomed; then exit 1; fi; rm doomed`)
}

// The backup's layouts name a primary that has become stale, and a mirror that has become another file.
func TestRestoreServesNoCopyThatWasGivenUp(t *testing.T) {
	c := newTwoDomainCluster(t)
	mds, client, first, second := c.node(t, "mds"), c.node(t, "client"), c.node(t, "oss0"), c.node(t, "oss1")
	files := versions{t: t, dir: c.mnt, last: map[string][]byte{}}
	c.script(t, "lfs mirror create -N2 -c 1 -i 0 stale split")
	files.write("stale", "split")
	c.atMDS(t, 0, "", "backup", "strake-MDT0000", c.base+"/backup")
	c.script(t, "lfs mirror split --mirror-id 2 -f other split; lfs sync .")
	files.write("other")
	client.terminate(t)
	first.terminate(t)
	must(t, client.start())
	must(t, c.waitMounted())
	files.write("stale")
	for _, n := range []*node{client, mds, second} {
		n.terminate(t)
	}
	must(t, os.RemoveAll(mds.data[0]))
	run(t, "", c.toolBinary(t), "restore", c.base+"/backup", "--data", mds.data[0])
	for _, n := range []*node{mds, first, client} {
		must(t, n.start())
	}
	must(t, c.waitMounted())
	read := make(chan error, 1)
	go func() {
		got, err := os.ReadFile(c.mnt + "/stale")
		read <- errors.Join(err, differ(got, files.last["stale"], 0))
	}()
	must(t, poll(startTimeout, func() error {
		if len(read) == 0 && !bytes.Contains(client.lastRun(), []byte("OST0001 may have the newest copy")) {
			return retry("the read has neither ended nor begun to wait")
		}
		return nil
	}))
	second.again(t)
	within(t, startTimeout, "reading the file with a stale primary", func() error { return <-read })
	files.verify("split")

	c.script(t, "rm stale split; lfs sync .")
	c.atMDS(t, 0, "", "restored", "strake-MDT0000", "--keep-orphans")
	c.atMDS(t, 0, "is drained", "drain", "OST0001", "--mount", c.mnt)
	c.atMDS(t, int(syscall.ENOTEMPTY), "1 objects with data that no file lists", "del_ost", "OST0001")
	_, _ = output("", c.toolBinary(t), "check", "--mount", c.mnt, "--repair") // Its status says that it has found something.
	must(t, differ([]byte(c.script(t, "find lost+found -type f -exec cat {} +")), files.last["other"], 0))
}
