package suite

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/server/authority"
)

// keyCommands are those of "Replacing the keys" in docs/security.md: rotate, status and retire.
func keyCommands(t testing.TB) (commands [][]string) {
	page, err := os.ReadFile(filepath.Join(moduleRoot(), "docs/security.md"))
	must(t, err)
	for _, line := range regexp.MustCompile(`(?m)^ {4}strake (key [^#\n]*)`).FindAllStringSubmatch(string(page), -1) {
		commands = append(commands, strings.Fields(line[1]))
	}
	if len(commands) != 3 {
		t.Fatalf("the page has the commands %q", commands)
	}
	return commands
}

// renewToken replaces the token that all nodes are started with.
func (g *replicaGroup) renewToken() {
	must(g.t, os.Remove(filepath.Join(g.base, "token")))
	must(g.t, g.makeToken(g.leader().node))
}

// replaceKeys is a fault of the torture. In one case of two the lead moves after each command.
func (r *machineRoom) replaceKeys(h *roomHost) roomFault {
	moves := r.rnd.IntN(2) == 0
	for _, command := range keyCommands(r.t) {
		within(r.t, tortureStall, strings.Join(command, " "), func() error {
			if out, err := r.strake(h.replicaHost, command...); err != nil || strings.Contains(out, "not confirmed") {
				return fmt.Errorf("%s: %w", out, err)
			}
			return nil
		})
		if moves {
			r.lead(r.others(r.whole())[0])
		}
	}
	r.renewToken()
	return roomFault{unnamed: true}
}

// thiefOf has the authority's key from a replica's disk, and trusts all the servers that it has met.
func thiefOf(t *testing.T, h *replicaHost) *auth.Guard {
	file, err := os.ReadFile(filepath.Join(h.dir, "replica", "identity"))
	must(t, err)
	var identity struct{ Secret []byte }
	_, text, _ := bytes.Cut(file, []byte("\n"))
	must(t, json.Unmarshal(text, &identity))
	c, err := authority.IssueHome(identity.Secret, "thief", 0)
	must(t, err)
	g := new(auth.Guard)
	g.SetCredential(c)
	return g
}

func greet(ctx context.Context, g *auth.Guard, address string) error {
	nc, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer nc.Close()
	_, err = g.Greet(ctx, nc, "MGS")
	return err
}

// TestRetiredKeysAdmitNobody has a failover in each phase, a file that stays open throughout, and a client that is off meanwhile.
func TestRetiredKeysAdmitNobody(t *testing.T) {
	g := newThreeHosts(t, clusterOptions{clients: 2}, "")
	thief, commands := thiefOf(t, g.hosts[1]), keyCommands(t)
	open, err := os.Create(filepath.Join(g.mnt, "open"))
	must(t, err)
	defer open.Close()
	must(t, os.Remove(open.Name()))
	var want []byte
	write := func() {
		t.Helper()
		block := bytes.Repeat([]byte{byte(len(want) >> 20)}, 1<<20)
		_, err := open.Write(block)
		must(t, err)
		want = append(want, block...)
	}
	failover := func() {
		t.Helper()
		write()
		leader := g.whole()
		leader.kill(t)
		leader.again(t)
		g.whole()
		write()
		must(t, open.Sync())
	}
	write()
	g.mustStrake(g.hosts[0], 1, "begin with strake key rotate", "key", "retire")
	g.client(t, 1).terminate(t)

	g.mustStrake(g.hosts[1], 0, "generation 1", commands[0]...)
	g.mustStrake(g.hosts[2], 1, "being replaced already", commands[0]...)
	failover()
	must(t, greet(t.Context(), thief, g.hosts[2].address))
	g.mustStrake(g.hosts[2], 0, "still trusted", commands[1]...)
	must(t, poll(g.limit, func() error {
		if out, _ := g.strake(g.hosts[0], "key", "retire"); !strings.Contains(out, "lack a new certificate: "+g.client(t, 1).name+".") {
			return retry("retire: %s", out)
		}
		return nil
	}))
	if out := g.mustStrake(g.others(g.leader())[0], 0, "make a backup", "key", "retire", "--force"); strings.Contains(out, "not confirmed") {
		t.Error(out)
	}
	for range 2 {
		for _, h := range g.hosts {
			if err := greet(t.Context(), thief, h.address); err == nil {
				t.Errorf("%s admits the old key", h.name)
			}
		}
		failover()
	}
	g.startClient(t, 1) // Its token is void by now.
	shell(t, g.at[1], "seq 100000 | dd of=late conv=fsync status=none")

	leader := g.whole()
	for range size(2, 12) {
		g.mustStrake(g.hosts[0], 0, "still trusted", commands[0]...)
		g.mustStrake(g.hosts[0], 0, "make a backup", commands[2]...)
		if write(); g.whole() != leader {
			t.Fatal("the rotation has moved the lead")
		}
	}
	g.join(g.newHost())
	failover()
	shell(t, g.mnt, "seq 100000 | cmp - late")
	got := make([]byte, len(want))
	if _, err := open.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the file that was open throughout: %v", err)
	}
}

// TestRecoveryAfterRetiring has all servers crash under mounts that got their opens, locks and delegations with the retired key.
func TestRecoveryAfterRetiring(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{tls: true, mount: "writeback"})
	block := bytes.Repeat([]byte("k"), 100<<10)
	write := func(f *os.File) {
		t.Helper()
		_, err := f.Write(block)
		must(t, err)
	}
	open := func(name string, flags int) *os.File {
		t.Helper()
		f, err := os.OpenFile(filepath.Join(c.mnt, name), flags, 0)
		must(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	for _, name := range []string{"held", "reopened"} {
		c.setstripe(t, filepath.Join(c.mnt, name), 2, "64k")
	}
	shell(t, c.mnt, "mkdir deferred && echo before >deferred/before && echo read >read")
	held, closed, read := open("held", os.O_RDWR), open("reopened", os.O_WRONLY), open("read", os.O_RDONLY)
	must(t, os.Remove(read.Name()))
	write(held)
	write(closed)
	must(t, closed.Close()) // Its locks stay cached.

	for _, command := range keyCommands(t) {
		run(t, "", slices.Concat([]string{builtBinary}, command, []string{"--sock", c.node(t, "mds").sock(t)})...)
	}
	reopened := open("reopened", os.O_RDWR|os.O_APPEND)
	for _, name := range []string{"oss0", "oss1", "mds"} {
		shell(t, c.mnt, "echo after >deferred/"+name)
		write(held)
		write(reopened)
		c.node(t, name).kill(t)
		c.node(t, name).again(t)
		must(t, held.Sync())
		must(t, reopened.Sync())
	}
	for f, want := range map[*os.File][]byte{held: bytes.Repeat(block, 4), reopened: bytes.Repeat(block, 4), read: []byte("read\n")} {
		if got, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<20)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s has %d bytes, want %d: %v", f.Name(), len(got), len(want), err)
		}
	}
	shell(t, c.mnt, "sync deferred && grep -q after deferred/mds")
	for _, n := range c.nodes {
		if found := regexp.MustCompile(`.*(could not be handed back|refused:|is lost|are lost:|may be lost).*`).Find(n.lastRun()); found != nil {
			t.Errorf("%s: %s", n.name, found)
		}
	}
}

// key runs strake key at the MDS of a cluster without replicas, and wants an exit status and a text.
func (c *cluster) key(t *testing.T, status int, want string, args ...string) {
	t.Helper()
	out, err := output("", slices.Concat([]string{builtBinary, "key"}, args, []string{"--sock", c.node(t, "mds").sock(t)})...)
	if cmdStatus(err) != status || !regexp.MustCompile(want).MatchString(out) {
		t.Fatalf("key %v: %v, want status %d and %q: %s", args, err, status, want, out)
	}
}

// pauseClientOverRestart leaves the mount known to the MDT from its disk alone, until resume.
func (c *cluster) pauseClientOverRestart(t *testing.T) (resume func()) {
	client, mds := c.node(t, "client"), c.node(t, "mds")
	worker := client.workerPID()
	resume = func() { _ = syscall.Kill(worker, syscall.SIGCONT) } // It may have ended.
	t.Cleanup(resume)
	client.signal(t, syscall.SIGSTOP)
	mds.kill(t)
	mds.again(t)
	must(t, poll(startTimeout, func() error {
		if out, err := output("", builtBinary, "key", "status", "--sock", mds.sock(t)); err != nil {
			return retry("key status: %s", out)
		}
		return nil
	}))
	return resume
}

// TestRetiringWaitsForMounts: the mount's node has a new certificate, and this start of the MDT has not heard from the mount.
func TestRetiringWaitsForMounts(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{tls: true})
	c.key(t, 0, "still trusted", "rotate")
	must(t, poll(startTimeout, func() error {
		if out := run(t, "", builtBinary, "key", "status", "--sock", c.node(t, "mds").sock(t)); strings.Count(out, "\n") != 2 {
			return retry("key status: %s", out)
		}
		return nil
	}))
	resume := c.pauseClientOverRestart(t)
	c.key(t, 0, "mounts that still need the old keys: .*"+c.mnt, "status")
	c.key(t, 1, "these mounts still need the old keys: .*"+c.mnt, "retire")
	resume()
	c.key(t, 0, "make a backup", "retire", "--wait")
}

// TestMountOfTheBaselineHoldsUpTheKeys: rotate refuses while the MGS sees it. One that was away then is named, and needs --force.
func TestMountOfTheBaselineHoldsUpTheKeys(t *testing.T) {
	t.Parallel()
	old, _ := baselineAt(t, groupBaseline)
	c := newCluster(t, layoutProcesses, clusterOptions{tls: true})
	client := c.node(t, "client")
	client.terminate(t)
	c.switchBinary(old, "client")
	client.again(t)
	must(t, c.waitMounted())
	shell(t, c.mnt, "seq 500000 | dd of=f conv=fsync status=none")
	c.key(t, 1, "upgrade these first.*"+c.mnt, "rotate")
	shell(t, c.mnt, "seq 500000 | cmp - f")

	c.pauseClientOverRestart(t)
	c.key(t, 0, "still trusted", "rotate")
	c.key(t, 0, "mounts that still need the old keys: .*"+c.mnt, "status")
	c.key(t, 1, "needs --force", "retire")
	c.key(t, 0, "make a backup", "retire", "--force")
	client.kill(t)
	c.switchBinary(builtBinary, "client")
	client.again(t)
	must(t, c.waitMounted())
	shell(t, c.mnt, "seq 500000 | cmp - f")
}

// TestNodeThatMissedTwoRotationsNamesTheKeys: it must not blame the replicas, which are sound.
func TestNodeThatMissedTwoRotationsNamesTheKeys(t *testing.T) {
	g := newThreeHosts(t, clusterOptions{clients: 1}, "")
	client := g.client(t, 0)
	client.terminate(t)
	for range 2 {
		g.mustStrake(g.hosts[0], 0, "still trusted", "key", "rotate")
		g.mustStrake(g.hosts[0], 0, "make a backup", "key", "retire", "--wait", "--force")
	}
	must(t, client.start())
	select {
	case <-client.done:
	case <-time.After(20 * time.Second):
		t.Fatalf("it still tries: %s", client.lastRun())
	}
	client.cmd = nil // It has ended as it should.
	if said := string(client.lastRun()); !strings.Contains(said, "keys were replaced") || strings.Contains(said, "majority") {
		t.Error(said)
	}
	g.renewToken()
	g.startClient(t, 0)
}

// TestRestoreFromBeforeARotation follows docs/security.md: with new tokens, all nodes are who they were.
func TestRestoreFromBeforeARotation(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{tls: true})
	mds, backup := c.node(t, "mds"), filepath.Join(c.base, "backup")
	strake := func(args ...string) string {
		return run(t, "", slices.Concat([]string{builtBinary}, args, []string{"--data", mds.data[0]})...)
	}
	c.setstripe(t, filepath.Join(c.mnt, "f"), 2, "1m")
	shell(t, c.mnt, "seq 500000 | dd of=f conv=fsync status=none")
	c.mustLctl(t, []string{"mds"}, "backup", "strake-MDT0000", backup)
	for _, command := range keyCommands(t) {
		strake(command...)
	}
	must(t, c.stop())
	c.restart(t)
	shell(t, c.mnt, "seq 500000 | cmp - f")
	nodes := strings.Count(strake("node", "list"), "\n")
	must(t, c.stop())
	if out := strake("check"); strings.Contains(out, "damaged") {
		t.Error(out)
	}

	must(t, os.RemoveAll(mds.data[0]))
	strake("restore", backup)
	must(t, os.Remove(filepath.Join(c.base, "token")))
	c.restart(t)
	shell(t, c.mnt, "seq 500000 | cmp - f")
	if list := strake("node", "list"); strings.Count(list, "\n") != nodes {
		t.Error(list)
	}
}

// TestRotationOrderedOnAFollowerGetsItsReply: the follower connects anew for the new keys only after the leader has replied.
// The leader takes its time here, because a server is down.
func TestRotationOrderedOnAFollowerGetsItsReply(t *testing.T) {
	g := newThreeHosts(t, clusterOptions{}, "")
	followers := g.others(g.leader())
	followers[1].kill(t)
	if out, err := g.strake(followers[0], "key", "rotate"); err != nil {
		t.Errorf("strake key rotate: %v: %s", err, out)
	}
	followers[1].again(t)
	g.whole()
}
