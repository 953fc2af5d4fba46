package suite

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// treeToCopy makes a local tree of about 900 files, with all that lfs copy keeps.
func treeToCopy(t *testing.T) string {
	need(t, "rsync", "setfacl", "setfattr")
	dir := t.TempDir()
	shell(t, dir, `set -e; seq 9000000 >huge
		for d in $(seq 20); do (
			mkdir -p $d/sub; cd $d
			seq $d 4000 | split -l 100 - sub/; seq $d 200000 >large; echo odd >"$(printf 'odd\377\n.')"
			seq 1000 | dd of=sparse bs=1M seek=3 status=none; truncate -s 6M sparse
			ln ../1/sub/aa link; ln large ../1/large$d; ln -s large symlink; mkfifo fifo; mknod device c 1 3
			chown -h $d:34 symlink large sub sub/ab; chmod 4755 large; chmod 444 sub/ac
			setfattr -n user.a -v $d large sub sub/ad; setfacl -m u:56:r sub/ae; setfacl -d -m g:78:rx sub
		) done
		find . -exec touch -h -d '2001-02-03 04:05:06.789012345' {} +`)
	return dir
}

func wantExactCopy(t *testing.T, source, destination string) {
	t.Helper()
	if out := run(t, "", "rsync", "-naHAXci", "--delete", "--modify-window=-1", source+"/", destination); out != "" {
		t.Fatalf("%s differs from %s:\n%s", destination, source, out)
	}
}

// startCopy starts lfs copy, and returns once it has made some files. On a crowded host it may have ended by then.
func (c *cluster) startCopy(t *testing.T, source, destination string, flags ...string) (*os.Process, <-chan error) {
	command := exec.Command(c.toolBinary(t), append([]string{"lfs", "copy", "-j", "4", source, destination}, flags...)...)
	files := destination + "/*/sub/*"
	earlier, err := filepath.Glob(files)
	must(t, err)
	must(t, command.Start())
	ended := make(chan error, 1)
	go func() { ended <- command.Wait() }()
	must(t, poll(time.Minute, func() error {
		found, err := filepath.Glob(files)
		if len(found) < len(earlier)+20 {
			return retry("%d files", len(found))
		}
		return err
	}))
	return command.Process, ended
}

func TestKilledCopyResumes(t *testing.T) {
	source := treeToCopy(t)
	for name, c := range map[string]struct {
		clusterOptions
		placement string
		shards    []string
	}{
		"alone":      {shards: []string{"-j4"}},
		"write-back": {clusterOptions: clusterOptions{mount: "writeback"}, shards: []string{"-j4"}},
		"shards":     {clusterOptions: clusterOptions{mdts: 3}, placement: "-X -1", shards: []string{"--shard=0/2", "--shard=1/2"}},
		"striped": {
			clusterOptions: clusterOptions{mdts: 3, mount: "writeback"}, placement: "-c -1 -X -1",
			shards: []string{"--shard=0/2", "--shard=1/2"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.clients = 2
			cluster := newCluster(t, layoutProcesses, c.clusterOptions)
			cluster.mustLctl(t, []string{"mds"}, "set_param", "-P", "mdt.*.trash_enabled=1")
			at := cluster.dirs()
			if c.placement != "" {
				cluster.lfs(t, append([]string{"setdirstripe", "-D", at[0]}, strings.Fields(c.placement)...)...)
			}
			var resumed []func() error
			for i, shard := range c.shards {
				process, ended := cluster.startCopy(t, source, at[i]+"/copy", shard)
				_ = process.Kill()
				t.Log("the first run:", <-ended)
				resumed = append(resumed, func() error {
					if out, err := output("", cluster.toolBinary(t), "lfs", "copy", shard, source, at[i]+"/copy"); err != nil {
						return fmt.Errorf("%w: %s", err, out)
					}
					return nil
				})
			}
			together(t, 5*time.Minute, resumed...)
			if len(c.shards) > 1 {
				if out := cluster.lfs(t, "copy", source, at[0]+"/copy"); !strings.HasPrefix(out, "0 copied (0.0 KiB), 0 linked") {
					t.Errorf("the run after the shards: %s", out)
				}
			}
			wantExactCopy(t, source, at[1]+"/copy")
			if trash := cluster.lfs(t, "trash", "list", at[0]); strings.Contains(trash, ".lfs-") {
				t.Errorf("the trash has temporary files:\n%s", trash)
			}
		})
	}
}

func TestCopyOutlastsItsClient(t *testing.T) {
	source := treeToCopy(t)
	for _, option := range []string{"rw", "writeback"} {
		t.Run(option, func(t *testing.T) {
			c := newCluster(t, layoutProcesses, clusterOptions{clients: 2, mount: option})
			m := &mounts{cluster: c, at: c.dirs()}
			_, ended := m.startCopy(t, source, m.at[0]+"/restarted")
			mustRestartClient(t, m.at[0])
			must(t, <-ended)
			wantExactCopy(t, source, m.at[1]+"/restarted")

			_, ended = m.startCopy(t, source, m.at[0]+"/crashed")
			m.crashWorker(t, m.client(t, 0))
			if <-ended != nil {
				m.lfs(t, "copy", source, m.at[0]+"/crashed")
			}
			wantExactCopy(t, source, m.at[1]+"/crashed")
		})
	}
}

// TestCopyFailsAfterALossThatAnotherSyncHasReported holds the copy up in a read of its source, with no file open on the
// destination.
func TestCopyFailsAfterALossThatAnotherSyncHasReported(t *testing.T) {
	m := newMounts(t, 1)
	source := t.TempDir()
	shell(t, source, "echo 1 >f")
	leased := openForTest(t, source+"/f", os.O_RDONLY)
	_, err := unix.FcntlInt(leased.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
	must(t, err)
	var out strings.Builder
	command := exec.Command(m.toolBinary(t), "lfs", "copy", source, m.at[0]+"/copy")
	command.Stderr = &out
	must(t, command.Start())
	must(t, poll(time.Minute, func() error {
		lease, err := unix.FcntlInt(leased.Fd(), unix.F_GETLEASE, 0)
		if lease == unix.F_WRLCK {
			return retry("the copy has not opened its source")
		}
		return err
	}))
	m.crashWorker(t, m.client(t, 0))
	shell(t, m.at[0], "sync -f .; ! "+m.toolBinary(t)+" lfs sync .")
	must(t, leased.Close())
	if err := command.Wait(); err == nil || !strings.Contains(out.String(), "has lost changes") {
		t.Errorf("%v: %s", err, &out)
	}
	m.lfs(t, "copy", source, m.at[0]+"/copy")
}

func TestCopySurvivesALossOfAllPower(t *testing.T) {
	source := treeToCopy(t)
	m := forgetful(t, 1)
	random := rand.New(rand.NewPCG(seed(t), 0))
	cut := func() {
		m.killClient(t, 0)
		t.Log(m.powerCut(t, random, "mds", "oss0", "oss1"))
		must(t, m.startServers("mds", "oss0", "oss1"))
		m.startClient(t, 0)
	}
	_, ended := m.startCopy(t, source, m.at[0]+"/copy")
	cut()
	if <-ended != nil {
		m.lfs(t, "copy", source, m.at[0]+"/copy")
		cut()
	}
	wantExactCopy(t, source, m.at[0]+"/copy")
}

func TestCopyWithinAndOutOfStrake(t *testing.T) {
	m := newMounts(t, 2)
	source, outside := treeToCopy(t), t.TempDir()
	tree := m.at[0] + "/tree"
	m.lfs(t, "copy", "--verify", source, tree)
	m.lfs(t, "setstripe", "-c", "2", "-S", "128k", tree+"/striped")
	shell(t, tree, "seq 100000 >>striped")
	m.lfs(t, "copy", tree, outside)
	m.lfs(t, "copy", outside, m.at[0]+"/back")
	wantExactCopy(t, tree, m.at[1]+"/back")
	shell(t, outside, "test $(stat -c %b 1/sparse) -lt 256")
	if size := m.lfs(t, "getstripe", "-S", m.at[0]+"/back/striped"); strings.TrimSpace(size) != "131072" {
		t.Errorf("after a round trip the stripe size is %s", size)
	}

	if out, err := output("", m.toolBinary(t), "lfs", "copy", tree, m.at[1]+"/tree/1/new"); err == nil || !strings.Contains(out, "inside") {
		t.Errorf("a copy into the source, through another mount: %v: %s", err, out)
	}

	m.mustLctl(t, []string{"mds"}, "snapshot_create", "-n", "before")
	if out, err := output("", m.toolBinary(t), "lfs", "copy", "--delete", tree+"/.snapshots", tree); !strings.Contains(out, "contains the source") {
		t.Errorf("a rollback without the snapshot's name: %v: %s", err, out)
	}
	shell(t, tree, "rm -r 2 3/large; echo more >>4/large; mkdir new; chmod 700 5")
	m.lfs(t, "copy", "--delete", tree+"/.snapshots/before", tree)
	wantExactCopy(t, outside, m.at[1]+"/tree")

	shell(t, outside, "mkdir 1/.snapshots")
	if out, err := output("", m.toolBinary(t), "lfs", "copy", outside, tree); err == nil || !strings.Contains(out, "rename it") {
		t.Errorf("a copy of a real .snapshots: %v: %s", err, out)
	}
	shell(t, outside, "rmdir 1/.snapshots; touch 1/.snapshots")
	for _, destination := range []string{tree + "/1", tree + "/new"} {
		out, err := output("", m.toolBinary(t), "lfs", "copy", "--delete", outside+"/1", destination)
		if err == nil || !strings.Contains(out, "rename it") {
			t.Errorf("a copy of a file .snapshots into %s: %v: %s", destination, err, out)
		}
	}
}

func TestCopyRefusesAnOverlapThroughAFileset(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2, extra: map[string]string{"client1": "-o rw"}})
	shell(t, c.mnt, "mkdir -p top/part/sub; echo outer >top/f; echo inner >top/part/f")
	n := c.node(t, "client1")
	n.terminate(t)
	n.args[slices.Index(n.args, "rw")] = "fileset=/top/part"
	n.again(t)
	must(t, c.waitMounted())
	top, part := c.mnt+"/top", c.dirs()[1]
	for _, refused := range []struct{ source, destination, why string }{
		{part, top, "contains the source"},
		{part + "/sub", c.mnt, "contains the source"},
		{part, top + "/part/sub", "inside"},
		{top, part, "inside"},
		{top, part + "/new", "inside"},
	} {
		out, err := output("", c.toolBinary(t), "lfs", "copy", "--delete", refused.source, refused.destination)
		if err == nil || !strings.Contains(out, refused.why) {
			t.Fatalf("%+v: %v: %s", refused, err, out)
		}
	}
	c.lfs(t, "copy", part, top+"/beside")
	wantOutput(t, top, "cat f part/f beside/f | xargs", "outer inner inner")
}

func TestCopyOfAnOrdinaryUser(t *testing.T) {
	need(t, "setpriv", "setfattr")
	c := newCluster(t, layoutProcesses, clusterOptions{})
	shell(t, c.mnt, `set -e; mkdir -p src/readonly dst/old; echo 1 >src/readonly/f; touch dst/old/f
		setfattr -n user.a -v 1 src/readonly/f src/readonly; chmod -R a-w src/readonly dst/old; chown -R 1000:1000 src dst
		echo 2 >src/setuid; chmod 4755 src/setuid; echo 3 >"$(printf 'src/secret\377')"; chmod 600 src/secret*`)
	run(t, c.mnt, "cp", c.toolBinary(t), "lfs")
	const command = "setpriv --reuid 1000 --regid 1000 --clear-groups ./lfs copy --delete --json src dst"

	out, err := output(c.mnt, "sh", "-c", command+" 2>errors")
	failure, last, _ := strings.Cut(out, "\n")
	var totals struct {
		Copied, Failed, Deleted int
		OK                      bool
	}
	must(t, json.Unmarshal([]byte(last), &totals))
	isCounted := totals.Copied == 2 && totals.Failed == 1 && totals.Deleted == 0 && !totals.OK
	if cmdStatus(err) != 1 || !strings.Contains(failure, `src/secret\\xff`) || !isCounted {
		t.Errorf("%v: %s", err, out)
	}
	shell(t, c.mnt, `set -e; grep secret errors; grep 'nothing was deleted' errors; test -e dst/old/f
		test $(stat -c %a dst/setuid) = 755
		rm src/secret* src/setuid; setfattr -n user.a -v 2 src/readonly/f; cp -a src/readonly/f src/readonly/g`)
	shell(t, c.mnt, command)
	wantExactCopy(t, c.mnt+"/src", c.mnt+"/dst")
}

func TestCopiesKeepTheCodeOfTheirDestination(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 3, servers: 3})
	shell(t, c.mnt, `set -ex; lfs() { `+c.toolBinary(t)+` lfs "$@"; }
		mkdir plain coded; lfs setstripe -c 2 plain; lfs setstripe --ec 2+1 coded; seq 99999 >plain/f
		lfs copy plain coded; cp -a plain coded/cp
		lfs setstripe --ec 2+1 .; lfs copy plain inherited
		for dir in coded coded/cp inherited; do
			touch $dir/later; test "$(lfs getstripe --ec $dir/f) $(lfs getstripe --ec $dir/later)" = "2+1 2+1"
		done`)
}
