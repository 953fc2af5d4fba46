package suite

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/strakefs/strake/internal/membership"
	"golang.org/x/sys/unix"
)

// startWork returns a function that does more work on every mount, and checks from every mount that all work so far is there.
func (g *replicaGroup) startWork() (more func(when string)) {
	var all []*work
	for i, at := range g.at {
		all = append(all, &work{dir: at + "/m" + strconv.Itoa(i)})
		must(g.t, os.Mkdir(all[i].dir, 0o755))
	}
	do(g.t, all, 2)
	return func(when string) {
		g.t.Helper()
		do(g.t, all, 2)
		g.check(g.t, when, g.at, all)
	}
}

// The servers of a file system of the baseline are upgraded and get two replicas. Its client stays mounted, and fails over.
func TestReplicasOfTheBaseline(t *testing.T) {
	old, _ := baseline(t)
	g := newReplicaGroup(t, layoutProcesses, 1, clusterOptions{binary: old})
	more := g.startWork()
	for _, name := range []string{"mds", "oss0", "oss1"} {
		g.node(t, name).terminate(t)
		g.switchBinary(g.toolBinary(t), name)
		must(t, g.startServers(name))
	}
	g.grow(3)
	more("in a group")
	must(t, poll(g.limit, func() error {
		if out := g.mustLctl(t, []string{"client"}, "get_param", "mdc.*.import"); !strings.Contains(out, g.hosts[2].address) {
			return retry("the client has not learned of the last replica: %s", out)
		}
		return nil
	}))
	g.hosts[0].kill(t)
	more("after the failover")
	g.setstripe(t, g.mnt+"/striped", 2, "64K")
	must(t, os.WriteFile(g.mnt+"/striped", pattern("s", 200_000), 0o644))
}

// Operations of every kind that only the dead leader knew are replayed to its successor. Open files and locks stay.
func TestReplicaTakesReplaysOpensAndLocks(t *testing.T) {
	g := newReplicaGroup(t, layoutProcesses, 3, clusterOptions{clients: 2, env: []string{"STRAKE_FAULT_INJECTION=on"}})
	g.lead(g.hosts[0])
	tree := g.at[0] + "/tree"
	shell(t, g.at[0], "touch locked unlinked; mkdir tree tree/work")
	g.setstripe(t, tree+"/striped", 2, "64K")
	locked, unlinked, rival := openLockFile(t, g.at[0]+"/locked"), openLockFile(t, g.at[0]+"/unlinked"), openLockFile(t, g.at[1]+"/locked")
	for _, fd := range []int{locked, unlinked, rival} {
		defer unix.Close(fd)
	}
	must(t, lockWith("fcntl", locked))
	must(t, unix.Flock(locked, unix.LOCK_EX))
	g.pauseCommits(t)
	must(t, pwrite(unlinked, "before", 0))
	must(t, os.Remove(g.at[0]+"/unlinked"))
	must(t, (&work{dir: tree + "/work"}).some(2))
	shell(t, tree, `mkfifo fifo; mknod char c 5 261; mkdir a b gone; rmdir gone; mv a b/; echo x >x; echo y >y; mv x y; chown 7:8 y
		truncate -s 100 y; touch -d 2001-01-01 y`)
	must(t, unix.Renameat2(unix.AT_FDCWD, tree+"/fifo", unix.AT_FDCWD, tree+"/b/a", unix.RENAME_EXCHANGE))
	must(t, unix.Removexattr(tree+"/work/d0/c", "user.round"))
	must(t, unix.Setxattr(tree+"/b", "system.posix_acl_default", groupACL(9), 0))
	g.setstripe(t, tree+"/b/striped", 2, "64K")
	want := inventory(t, g.cluster, tree)
	g.hosts[0].kill(t)

	leader := g.leader()
	got := inventory(t, g.cluster, g.at[1]+"/tree")
	for i := range got {
		got[i] = strings.ReplaceAll(got[i], g.at[1], g.at[0])
	}
	compareInventory(t, 0, got, want)
	if n, err := strconv.Atoi(g.recovery(t, leader.name, "replayed_requests")); err != nil || n < 30 {
		t.Errorf("%d requests were replayed: %v", n, err)
	}
	must(t, pwrite(unlinked, " and after", 6))
	must(t, unix.Fsync(unlinked))
	if got, err := readAll(unlinked); err != nil || string(got) != "before and after" {
		t.Errorf("the unlinked file holds %q: %v", got, err)
	}
	if got := holder(t, rival); got != unix.F_WRLCK {
		t.Errorf("another mount sees lock type %d, want a write lock", got)
	}
	is(t, "flock of another mount", unix.Flock(rival, unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK)
	must(t, unix.Flock(locked, unix.LOCK_UN))
	within(t, g.limit, "flock after the unlock", func() error { return unix.Flock(rival, unix.LOCK_EX) })
}

// Nodes whose --mgs names only the first MDS find the leader when that is a follower, when it is dead, and when it has lost its disk and
// has formatted a new file system.
func TestReplicasAreFoundFromOneAddress(t *testing.T) {
	for name, insecure := range map[string]bool{"tls": false, "insecure": true} {
		t.Run(name, func(t *testing.T) {
			g := newReplicaGroup(t, layoutProcesses, 3, clusterOptions{insecure: insecure})
			more, first := g.startWork(), g.hosts[0]
			restart := func(when string) {
				for _, name := range []string{"oss0", "client"} {
					g.node(t, name).terminate(t)
					g.node(t, name).again(t)
				}
				must(t, g.waitMounted())
				more(when)
				for _, name := range []string{"oss0", "client"} {
					must(t, poll(g.limit, func() error {
						if out := g.mustLctl(t, []string{name}, "get_param", "mgc.*.import"); !strings.Contains(out, "state: FULL") {
							return retry("%s, %s has no MGS: %s", when, name, out)
						}
						return nil
					}))
				}
			}
			first.kill(t)
			more("after the failover")
			restart("with the first MDS dead")

			must(t, os.RemoveAll(first.dir))
			must(t, g.startServers(first.name))
			restart("with a new file system at its address")
			first.terminate(t)

			g.join(first)
			g.node(t, "client").terminate(t)
			must(t, os.Remove(g.savedConfig()))
			g.startClient(t, 0)
			more("by way of a follower")
		})
	}
}

// The mount and the OST in a replica's process work on while that replica becomes the leader and a follower again.
func TestReplicaWithAnOSTAndAMount(t *testing.T) {
	g := newReplicaGroup(t, layoutProcesses, 2, clusterOptions{})
	h := g.newHost()
	h.mnt, h.data, h.dir = g.mnt+"1", []string{filepath.Join(h.dir, "ost0")}, filepath.Join(h.dir, "mdt0")
	must(t, os.Mkdir(h.mnt, 0o755))
	h.args[slices.Index(h.args, "--role=mds")] = "--role=mds,oss,client"
	h.args = append(h.args, "--osts", "1", "--mount", h.mnt)
	g.join(h)
	must(t, g.waitMounted())
	g.at = g.dirs()
	more := g.startWork()
	g.onOST(t, h.mnt+"/f", 2)
	fd := openLockFile(t, h.mnt+"/f")
	defer unix.Close(fd)
	for _, leader := range []*replicaHost{h, g.hosts[1], h, g.hosts[0]} {
		g.lead(leader)
		more("under " + leader.name)
		want := string(pattern(leader.name, 100_000))
		must(t, pwrite(fd, want, 0))
		if got, err := os.ReadFile(g.mnt + "/f"); err != nil || !strings.HasPrefix(string(got), want) {
			t.Errorf("under %s another mount reads %.40q: %v", leader.name, got, err)
		}
	}
}

// A group of five works without two. Without three, calls wait until one is back.
func TestReplicasFiveLoseTwo(t *testing.T) {
	g := newReplicaGroup(t, layoutProcesses, 5, clusterOptions{})
	more := g.startWork()
	for range 2 {
		g.leader().kill(t)
		more("after the loss of a leader")
	}
	third := g.leader()
	third.kill(t)
	done := make(chan error, 1)
	go func() { done <- os.Mkdir(g.mnt+"/waits", 0o755) }()
	g.await(g.others()[0], "the loss of the majority", func(s membership.Status) bool { return !s.Serving })
	if len(done) > 0 {
		t.Fatalf("mkdir has returned without a majority: %v", <-done)
	}
	third.again(t)
	within(t, g.limit, "mkdir", func() error { return <-done })
	more("with a majority again")
}

// A lone survivor is forced to lead. The two others come back with a majority of the old group, and harm nothing.
func TestReplicaForcedAndTheOldMajorityReturns(t *testing.T) {
	g := newReplicaGroup(t, layoutProcesses, 3, clusterOptions{})
	more := g.startWork()
	g.lfs(t, "sync", g.mnt)
	g.await(g.leader(), "that no replica lags", noLag)
	survivor, lost := g.hosts[2], g.hosts[:2]
	if out, err := g.lctlOf(t, []string{survivor.name}, "replica_force", "--yes"); err == nil {
		t.Fatalf("forced in spite of a majority: %s", out)
	}
	g.killServers(t, lost[0].name, lost[1].name)
	g.await(survivor, "that the others are down", func(s membership.Status) bool {
		return !slices.ContainsFunc(s.Replicas, func(r membership.Replica) bool { return r.Node != s.Self && r.Role != membership.Down })
	})
	g.ctl(survivor, "replica_force", "--yes")
	g.members = []*replicaHost{survivor}
	g.whole()
	remount := func() {
		g.node(t, "client").terminate(t)
		g.startClient(t, 0)
	}
	remount()
	more("after the force")
	want := pattern("new", 200_000)
	g.setstripe(t, g.mnt+"/striped", 2, "64K")
	must(t, os.WriteFile(g.mnt+"/striped", want, 0o644))

	for _, h := range lost {
		h.again(t)
	}
	for _, h := range lost {
		within(t, g.limit, "the end of "+h.name+", which is no member any more", func() error { <-h.done; return nil })
		h.cmd = nil
	}
	remount()
	more("after the old majority's return")
	if got, err := os.ReadFile(g.mnt + "/striped"); err != nil || !slices.Equal(got, want) {
		t.Errorf("a file that was written after the force has %d bytes: %v", len(got), err)
	}
	g.ctl(survivor, "restored", "strake-MDT0000", "--destroy-orphans")
}
