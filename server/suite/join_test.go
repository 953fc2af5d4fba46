package suite

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// trust are the flags with which a node is let into the cluster.
func (c *cluster) trust() []string {
	if !c.tls {
		return []string{"--insecure"}
	}
	return []string{"--token-file", filepath.Join(c.base, "token"), "--cert-dir", filepath.Join(c.base, "certs")}
}

// makeToken makes the token of trust, once.
func (c *cluster) makeToken(mds *node) error {
	path := filepath.Join(c.base, "token")
	if _, err := os.Stat(path); err == nil || !c.tls {
		return nil
	}
	isRole := func(arg string) bool { return strings.HasPrefix(arg, "--role=") } // follows the node's binary, which may be an older one
	token, err := output("", mds.args[slices.IndexFunc(mds.args, isRole)-1], "token", "create", "--role=oss,client", "--root", "--ttl=24h", "--data", mds.data[0])
	if err != nil {
		return fmt.Errorf("token create: %w: %s", err, token)
	}
	return os.WriteFile(path, []byte(token), 0o600)
}

// said waits until the node has logged a text so many times since its last start.
func (n *node) said(t testing.TB, text string, times int) {
	t.Helper()
	must(t, poll(startTimeout, func() error {
		if bytes.Count(n.lastRun(), []byte(text)) >= times {
			return nil
		}
		select {
		case <-n.done:
			return fmt.Errorf("node %s has ended: %v", n.name, n.err)
		default:
			return retry("%s has not said %q %d times", n.name, text, times)
		}
	}))
}

// The README's three nodes, each in a network of its own. --data of token create and --cert-dir are beyond it: all share one host's folders here.
func TestNewAdministratorJoinsThreeNodes(t *testing.T) {
	t.Parallel()
	needCluster(t)
	need(t, "ip", "nsenter")
	bin, err := strakeBinary()
	must(t, err)
	c := newCluster(t, layoutNetworks, clusterOptions{empty: true, spares: 3})
	const mds, oss, client = 0, 1, 2
	at := func(name string) string { return filepath.Join(c.base, name) }
	var typed [3]int
	on := func(host int, args ...string) []string {
		typed[host]++
		return append(c.net.enter(host), args...)
	}
	up := func(name string, host int, args ...string) *node {
		n := c.addCommand(name, on(host, append([]string{bin}, args...)...)...)
		must(t, n.start())
		n.said(t, "strake is up", 1)
		return n
	}
	admin := func(args ...string) string {
		return strings.TrimSpace(run(t, "", on(mds, slices.Concat([]string{bin}, args, []string{"--data", at("mdt")})...)...))
	}
	mgs, began := c.net.hosts()[mds], time.Now()

	first := up("mds", mds, "--role=mds", "--data", at("mdt"))
	forOSS, forClient := admin("token", "create", "--role", "oss"), admin("token", "create", "--role", "client", "--root")
	up("oss0", oss, "--role=oss", "--data", at("ost0"), "--mgs", mgs, "--token", forOSS)
	up("oss1", oss, "--role=oss", "--data", at("ost1"), "--mgs", mgs, "--token", forOSS, "--listen", ":9882", "--http", "none")
	run(t, "", on(client, "mkdir", "-p", at("mnt"))...)
	mount := up("client", client, "--role=client", "--mgs", mgs, "--mount", at("mnt"), "--cert-dir", at("certs"), "--token", forClient)
	mount.mnt = at("mnt")
	run(t, "", on(client, "sh", "-c", "echo hello > "+at("mnt/first"))...)
	t.Logf("first file after %v; commands on MDS, OSS and client: %v", time.Since(began).Round(time.Millisecond), typed)
	if slices.Max(typed[:]) > 4 {
		t.Error("more than 4 commands on a node")
	}
	first.said(t, "--mgs "+mgs+":9880 --fsname strake --token", 1)

	data := make([]byte, 5<<20)
	rand.Read(data)
	c.setstripe(t, at("mnt/big"), 2, "1m")
	must(t, os.WriteFile(at("mnt/big"), data, 0o644))
	keptSecret(t, c, forOSS, forClient)
	strangersAreRefused(t, c, mgs+":9880")
	for says, args := range map[string][]string{
		"no certificate and no token":  {"--role=oss", "--data", at("new")},
		"create --role client":         {"--role=client", "--mount", t.TempDir(), "--cert-dir", at("new")},
		"the token is for role client": {"--role=oss", "--data", at("new"), "--token", forClient},
		"the token is damaged":         {"--role=oss", "--data", at("new"), "--token", forOSS[:40]},
	} {
		out, err := output("", on(client, append([]string{bin, "--mgs", mgs}, args...)...)...)
		if _, left := os.Stat(at("new")); cmdStatus(err) != 3 || !strings.Contains(out, says) || left == nil {
			t.Errorf("want status 3, %q and no folder: %v: %s", says, err, out)
		}
	}

	mount.terminate(t)
	mount.args = mount.args[:len(mount.args)-2] // without the token
	mount.again(t)
	mount.said(t, "strake is up", 1)
	if got, err := os.ReadFile(at("mnt/big")); err != nil || !bytes.Equal(got, data) {
		t.Errorf("read back: %d bytes, %v", len(got), err)
	}
	if out := run(t, "", on(mds, bin, "check", "--mgs", mgs)...); !strings.Contains(out, "3 targets: nothing found") {
		t.Error(out)
	}

	list := admin("node", "list")
	name := regexp.MustCompile(`(?m)^(\S+) +client +valid +yes +` + c.net.hosts()[client]).FindStringSubmatch(list)
	if name == nil || strings.Count(list, "valid") != 4 {
		t.Fatal(list)
	}
	run(t, "", bin, "lfs", "sync", at("mnt")) // A revoked client cannot learn of commits, and would end with status 1.
	admin("node", "revoke", name[1])
	c.atMDS(t, 0, "was revoked from the file system", "get_param", "events")
	within(t, startTimeout, "a revoked client's mkdir", func() error {
		if os.Mkdir(at("mnt/late"), 0o755) == nil {
			return errors.New("it has worked")
		}
		return nil
	})
	for _, n := range c.nodes[:3] {
		n.said(t, "its node was revoked", 1)
	}
}

// keptSecret holds that tokens are shown and stored nowhere, and that no other user can read what nodes keep.
func keptSecret(t *testing.T, c *cluster, tokens ...string) {
	shown := map[string]string{"/proc/mounts": run(t, "", "cat", "/proc/mounts")}
	for _, n := range c.nodes {
		shown["log of "+n.name] = string(n.lastRun())
		shown["arguments of "+n.name] = run(t, "", "cat", fmt.Sprintf("/proc/%d/cmdline", n.cmd.Process.Pid))
		shown["parameters of "+n.name] = c.mustLctl(t, []string{n.name}, "get_param", "-R", "*")
	}
	shown["an error"], _ = output("", builtBinary, "--role=oss", tokens[0])
	for _, dir := range []string{"mdt", "ost0", "certs"} {
		must(t, filepath.Walk(filepath.Join(c.base, dir), func(path string, info fs.FileInfo, err error) error {
			if errors.Is(err, fs.ErrNotExist) && filepath.Base(path) != dir {
				return nil // It was being replaced.
			}
			if err == nil && info.Mode().Perm()&0o077 != 0 {
				t.Errorf("%s has mode %v", path, info.Mode())
			}
			if err == nil && strings.HasSuffix(path, ".pem") {
				shown[path] = run(t, "", "cat", path)
			}
			return err
		}))
	}
	for where, text := range shown {
		for _, token := range tokens {
			if strings.Contains(text, token[len(token)-20:]) {
				t.Errorf("a token stands in %s", where)
			}
		}
	}
}

// strangersAreRefused holds that each is cut off and counted, and that the first is logged with its address.
func strangersAreRefused(t *testing.T, c *cluster, addr string) {
	var from []string
	for i := range 20 {
		conn, err := net.Dial("tcp", addr)
		must(t, err)
		from = append(from, conn.LocalAddr().String())
		must(t, conn.SetDeadline(time.Now().Add(startTimeout)))
		if i%2 == 1 {
			conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
		}
		io.WriteString(conn, "GET / HTTP/1.0\r\n\r\n")
		if got, err := io.ReadAll(conn); len(got) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a stranger got %q, %v", got, err)
		}
		conn.Close()
	}
	must(t, poll(startTimeout, func() error {
		if out := c.mustLctl(t, []string{"mds"}, "get_param", "-n", "*.refused_connections"); strings.TrimSpace(out) != "20" {
			return retry("refused_connections is %s", out)
		}
		return nil
	}))
	lines := regexp.MustCompile(`"msg":"connection refused".*`).FindAllString(string(c.node(t, "mds").lastRun()), -1)
	if len(lines) != 1 || !strings.Contains(lines[0], from[0]) {
		t.Errorf("logged: %q", lines)
	}
}

// A backup is all that an MDS needs at another address, also for a node that has joined since.
func TestAuthoritySurvivesRestoreElsewhere(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{tls: true})
	mds, client, backup := c.node(t, "mds"), c.node(t, "client"), filepath.Join(c.base, "backup")
	file, data := filepath.Join(c.mnt, "f"), bytes.Repeat([]byte("strake"), 1<<19)
	c.setstripe(t, file, 2, "1m")
	must(t, os.WriteFile(file, data, 0o644))
	client.terminate(t)
	c.mustLctl(t, []string{"mds"}, "backup", "strake-MDT0000", backup)
	client.args[slices.Index(client.args, "--node-name")+1] = "since"
	client.again(t)
	client.said(t, "strake is up", 1)
	must(t, c.stop())

	if out := run(t, "", builtBinary, "dump", "--data", mds.data[0], "--table", "mgs"); !strings.Contains(out, "key not shown") || strings.Contains(out, "error") {
		t.Error(out)
	}
	must(t, os.RemoveAll(mds.data[0]))
	run(t, "", builtBinary, "restore", backup, "--data", mds.data[0])
	moved, err := freePort("127.0.0.5")
	must(t, err)
	for _, n := range c.nodes {
		n.args[slices.Index(n.args, c.mgs)] = moved
		n.args[slices.Index(n.args, "--token-file")+1] = "/nonexistent"
	}
	c.mgs = moved
	c.restart(t)
	if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, data) {
		t.Errorf("read back: %d bytes, %v", len(got), err)
	}
	if out := run(t, "", builtBinary, "node", "list", "--data", mds.data[0]); !strings.Contains(out, "\nsince ") {
		t.Error(out)
	}
}

// Nodes outlive their first certificates, and a client replays to a server that was killed.
func TestCertificatesAreRenewedWhileNodesWork(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutAll, clusterOptions{tls: true, clients: 2, extra: map[string]string{"all": "--cert-lifetime=3s"}})
	all, client := c.node(t, "all"), c.node(t, "client1")
	for _, n := range c.nodes {
		n.said(t, "certificate renewed", 4)
	}
	data := bytes.Repeat([]byte("strake"), 1<<19)
	must(t, os.WriteFile(filepath.Join(client.mnt, "f"), data, 0o644))
	all.kill(t)
	must(t, syscall.Unmount(c.mnt, syscall.MNT_DETACH))
	all.again(t)
	all.said(t, "strake is up", 1)
	if got, err := os.ReadFile(filepath.Join(c.mnt, "f")); err != nil || !bytes.Equal(got, data) {
		t.Errorf("read back: %d bytes, %v", len(got), err)
	}
	if out := run(t, "", builtBinary, "check", "--mount", c.mnt); !strings.Contains(out, "nothing found") {
		t.Error(out)
	}
}
