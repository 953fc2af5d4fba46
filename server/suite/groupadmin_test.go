package suite

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/internal/membership"
)

// adminGroup is a first MDS with the OSTs, a mount, and the replicas b, which has a mount too, and c.
// Its file system has a name of its own, by which tools find all its processes and no other test's.
type adminGroup struct {
	*cluster
	fsname, mdt string
}

func newAdminGroup(t *testing.T) *adminGroup {
	g := &adminGroup{fsname: fmt.Sprintf("g%d", os.Getpid())}
	g.mdt = g.fsname + "-MDT0000"
	named := "--fsname " + g.fsname
	extra := map[string]string{"mds": named, "client": named}
	g.cluster = newCluster(t, layoutCombined, clusterOptions{tls: true, group: true, extra: extra})
	for _, name := range []string{"b", "c"} {
		token := strings.TrimSpace(run(t, "", g.toolBinary(t), "token", "create", "--role=mds", "--fsname", g.fsname))
		listen, err := freePort("127.0.0.1")
		must(t, err)
		web, err := freePort("127.0.0.1")
		must(t, err)
		data := filepath.Join(g.base, name)
		g.add(name, web, clusterOptions{}, []string{g.toolBinary(t), "--role=mds", "--replica", "--fsname", g.fsname, "--node-name", name, "--data", data,
			"--listen", listen, "--http", web, "--mgs", g.mgs, "--token", token, "--backup-dir", data + ".backups"}, data)
		n := g.node(t, name)
		if name == "b" {
			n.mnt = data + ".mnt"
			must(t, os.Mkdir(n.mnt, 0o755))
			n.args = append(slices.Replace(n.args, 1, 2, "--role=mds,client"), "--mount", n.mnt)
		}
		must(t, n.start())
		n.said(t, "strake is up", 1)
		g.await(t, "", `(?m)^`+name+` .* follower `, "replica_status")
		if name == "b" {
			g.await(t, "", "survives nothing", "replica_status")
		}
	}
	g.nodes = slices.Concat(g.nodes[3:], g.nodes[:3]) // The mounts stop first.
	g.await(t, "b", `(?m)^c .* follower `, "replica_status")
	return g
}

// lctl runs as on a host that has only the named node, or with "" all nodes.
func (g *adminGroup) lctl(t *testing.T, on string, args ...string) (string, error) {
	if on == "" {
		return output("", slices.Concat([]string{g.toolBinary(t), "lctl", "--fsname", g.fsname}, args)...)
	}
	return g.lctlOf(t, []string{on}, args...)
}

// expect runs lctl once, and checks its exit status and its output.
func (g *adminGroup) expect(t *testing.T, on string, code int, pattern string, args ...string) string {
	t.Helper()
	out, err := g.lctl(t, on, args...)
	if cmdStatus(err) != code || !regexp.MustCompile(pattern).MatchString(out) {
		t.Fatalf("lctl %v on %q: %v, want status %d and /%s/:\n%s", args, on, err, code, pattern, out)
	}
	return out
}

// await runs lctl until its output matches.
func (g *adminGroup) await(t *testing.T, on, pattern string, args ...string) {
	t.Helper()
	must(t, poll(startTimeout, func() error {
		if out, _ := g.lctl(t, on, args...); !regexp.MustCompile(pattern).MatchString(out) {
			return retry("lctl %v on %q, want /%s/:\n%s", args, on, pattern, out)
		}
		return nil
	}))
}

func TestGroupIsAdministeredFromAFollower(t *testing.T) {
	g := newAdminGroup(t)
	_ = t.Run("lctl", g.parameters) && t.Run("dashboard", g.pages) && t.Run("backup", g.backups) && t.Run("transfer", g.transfer) && t.Run("force", g.force)
}

func (g *adminGroup) parameters(t *testing.T) {
	// The leader's MDT is reached, and its OSTs are not.
	g.expect(t, "b", 0, `^mdt.*=41\n$`, "set_param", "*.*.recovery_time_soft=41")
	g.expect(t, "mds", 0, `^mdt.*=41\n(obdfilter.*=30\n){2}$`, "get_param", "*.*.recovery_time_soft")
	// Three replicas on one host make one user.
	g.expect(t, "", 0, `^cl1\n$`, "--device", g.mdt, "changelog_register", "-n")
	g.expect(t, "b", 0, `^cl2\n$`, "--device", g.mdt, "changelog_register", "-n")
	for _, words := range []string{"pool_new " + g.fsname + ".p", "pool_list " + g.fsname + ".p", "nodemap_add n", "undrain OST0001", "quota check",
		"scrub_start --wait", "restored " + g.mdt, "recovery_status", "set_param -P mdt.*.recovery_time_hard=123"} {
		g.expect(t, "b", 0, "", strings.Fields(words)...)
	}
	run(t, "", g.toolBinary(t), "check", "--mount", g.node(t, "b").mnt) // through the follower's tunnel
	g.expect(t, "b", 22, "has a majority", "replica_force", "--yes")
}

func (g *adminGroup) pages(t *testing.T) {
	b := g.node(t, "b")
	shell(t, g.mnt, "mkdir shown")
	b.dashboard(t, "PUT", "/api/v1/quota", `{"kind":"usr","id":4711,"inodes":{"hard":5}}`, nil)
	b.dashboard(t, "PUT", "/api/v1/cluster/pool", `{"name":"fromb"}`, nil)
	b.dashboard(t, "PUT", "/api/v1/cluster/settings?preview", `{"copies":3}`, nil)
	for path, want := range map[string]string{"quota": `"id":4711`, "cluster": `"fromb":[]`, "cluster?": `"copies":1`, "trash": `"entries":[]`,
		"files?path=/": "shown", "overview": `"leader":"mds"`} {
		var got json.RawMessage
		if b.dashboard(t, "GET", "/api/v1/"+path, "", &got); !strings.Contains(string(got), want) {
			t.Errorf("%s lacks %s: %s", path, want, got)
		}
	}
	// A change in a third process, which trusts only the leader.
	must(t, poll(startTimeout, func() error {
		var clients struct{ Clients []struct{} }
		if b.dashboard(t, "GET", "/api/v1/clients", "", &clients); len(clients.Clients) < 2 {
			return retry("the client has not reported")
		}
		return nil
	}))
	b.dashboard(t, "PUT", "/api/v1/params", `{"path":"jobid_name","value":"from-b"}`, new(json.RawMessage))
	g.expect(t, "client", 0, "from-b", "get_param", "jobid_name")
	if want := `strake_replica_voters{target="` + g.mdt + `"} 3`; !strings.Contains(b.scrape(t), want) {
		t.Errorf("/metrics lacks %s", want)
	}
}

func (g *adminGroup) backups(t *testing.T) {
	g.await(t, "b", "newest", "get_param", "mdt.*.backup_schedule")
	file := filepath.Join(g.base, "by-hand")
	shell(t, g.mnt, "mkdir made-just-before")
	g.expect(t, "b", 0, "transno", "backup", g.mdt, file)
	g.expect(t, "mds", 0, `^\n$`, "get_param", "-n", "mdt.*.backup") // The follower wrote it.
	body, err := os.ReadFile(file)
	must(t, err)
	for _, want := range []string{"made-just-before", "marks"} {
		if !strings.Contains(string(body), want) {
			t.Errorf("the backup lacks %q", want)
		}
	}
	run(t, "", g.toolBinary(t), "restore", file, "--data", filepath.Join(g.base, "restored"))
	g.expect(t, "", 0, "transno", "backup", g.mdt, file)
}

func (g *adminGroup) transfer(t *testing.T) {
	g.expect(t, "b", 0, "c leads", "replica_transfer", "c")
	var s membership.Status
	must(t, json.Unmarshal([]byte(g.expect(t, "", 0, "", "replica_status", "--json")), &s))
	if l := s.Leader(); l == nil || l.Node != "c" {
		t.Errorf("after the transfer: %+v", s)
	}
	g.expect(t, "mds", 0, `^123\n$`, "get_param", "-n", "mdt.*.recovery_time_hard")
	must(t, poll(startTimeout, func() error {
		var o struct{ Targets, Nodes []struct{ Node string } }
		if g.node(t, "b").dashboard(t, "GET", "/api/v1/overview", "", &o); len(o.Nodes) != 3 || len(o.Targets) != 3 || !strings.HasSuffix(o.Targets[0].Node, "@c") {
			return retry("want three servers, and the MDT on c: %+v", o)
		}
		return nil
	}))
}

func (g *adminGroup) force(t *testing.T) {
	g.node(t, "b").terminate(t)
	g.await(t, "mds", "Replica b is down", "health")
	g.node(t, "c").kill(t)
	g.await(t, "mds", "no majority", "replica_status")
	g.expect(t, "", 2, `^.*no majority.*missing: [bc] .*, [bc] .*\nbad .*\n.*Calls wait.*replica_force.*\n$`, "health")
	g.expect(t, "mds", 0, "NOT HEALTHY", "get_param", "health_check")
	g.expect(t, "mds", 0, "obdfilter", "dl")
	g.expect(t, "", 1, `(?s)are lost.*not confirmed`, "replica_force")
	shell(t, "", "echo yes | "+g.toolBinary(t)+" lctl replica_force --fsname "+g.fsname)
	g.expect(t, "mds", 0, "state: waiting", "restored", g.mdt)
}
