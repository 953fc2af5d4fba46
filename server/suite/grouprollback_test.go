package suite

import (
	"os"
	"syscall"
	"testing"
	"time"
)

// No newer MDT exists, so advice to empty the directories would erase the last metadata.
func TestAllReplicasFromSnapshots(t *testing.T) {
	g := newReplicaGroup(t, layoutProcesses, 2, clusterOptions{})
	files := versions{t: t, dir: g.mnt, last: map[string][]byte{}}
	files.write("old")
	var snapshots []string
	for _, m := range g.members {
		m.terminate(t)
	}
	for _, m := range g.members {
		dir := t.TempDir() + "/snapshot"
		run(t, "", "cp", "-a", m.dir, dir)
		snapshots = append(snapshots, dir)
	}
	for _, m := range g.members {
		m.again(t)
	}
	files.write("new")
	g.client(t, 0).terminate(t)
	for i, m := range g.members {
		m.kill(t)
		putBack(t, snapshots[i], m.dir)
	}
	first, second := g.members[0], g.members[1]
	must(t, first.start())
	must(t, second.start())
	refused, other := first, second
	within(t, startTimeout, "the end of a replica", func() error {
		select {
		case <-first.done:
		case <-second.done:
			refused, other = second, first
		}
		return nil
	})
	_ = other.stop(syscall.SIGKILL, stopTimeout) // It may have ended by itself.
	for _, words := range []string{"has seen a later state", "keep this directory", "strake restore DIR --data NEWDIR"} {
		awaitRefusal(t, refused.node, words)
	}

	must(t, os.Rename(first.dir, first.dir+".old"))
	run(t, "", g.toolBinary(t), "restore", first.dir+".old", "--data", first.dir)
	g.members = g.members[:1]
	must(t, g.startServers("mds"))
	g.startClient(t, 0)
	files.verify("old")
	must(t, poll(startTimeout, func() error {
		if out, err := g.lctlOf(t, []string{"mds"}, "restored", "strake-MDT0000", "--destroy-orphans"); err != nil {
			time.Sleep(500 * time.Millisecond)
			return retry("lctl restored: %v: %s", err, out)
		}
		return nil
	}))
}
