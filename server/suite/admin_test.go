package suite

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/strakefs/strake/ui/browsertest"
)

// TestAdministrationInBrowser starts an MDS alone and leaves the rest to the page; assets/test/admin.mjs says what is checked.
func TestAdministrationInBrowser(t *testing.T) {
	if browsertest.Delegated(t) {
		return
	}
	c := newCluster(t, layoutProcesses, clusterOptions{empty: true})
	bin, err := strakeBinary()
	must(t, err)
	var ports [4]string
	for i := range ports {
		ports[i], err = freePort("127.0.0.1")
		must(t, err)
	}
	up := func(name string, args ...string) *node {
		n := c.addCommand(name, args...)
		if name == "client" {
			n.mnt, n.env = c.mnt, append(n.env, "STRAKE_CERT_DIR="+c.base+"/certs")
		}
		must(t, n.start())
		n.said(t, "strake is up", 1)
		return n
	}
	const fsname = "paged"
	mds := up("mds", bin, "--role=mds", "--fsname", fsname, "--data", c.base+"/mdt", "--listen", ports[2], "--http", ports[3])
	mds.http = ports[3]
	token, err := os.ReadFile(c.base + "/mdt/admin.token")
	must(t, err)
	settings := map[string]any{"url": mds.pageURL(), "token": strings.TrimSpace(string(token)), "base": c.base, "ports": ports, "fsname": fsname, "hostile": hostileFile}
	browsertest.Run(t, "admin.mjs", settings, func(words []string) string {
		switch words[0] {
		case "paste":
			up(words[1], "sh", "-c", `strake() { exec "$0" "$@"; }; `+words[2], bin)
		case "stop":
			c.node(t, words[1]).terminate(t)
		case "kill":
			commandsAreEvents(t, c, mds)
			c.node(t, "client").terminate(t)
			c.node(t, words[1]).kill(t)
		default:
			shell(t, c.mnt, words[1])
		}
		return ""
	})
	out, err := output("", bin, "status", "--sock", mds.sock(t))
	if cmdStatus(err) != 2 || !regexp.MustCompile(`^paged: OSS .* down .*\nbad .*\n +- paged-OST0001 is down\n`).MatchString(out) || strings.Contains(out, "OST0000") {
		t.Errorf("strake status: %v: %s", err, out)
	}
}

// commandsAreEvents checks that changes by commands are recorded with user and node, and that neither queries nor tokens are.
func commandsAreEvents(t *testing.T, c *cluster, mds *node) {
	c.lfs(t, "setquota", "-u", "77", "-B", "1.5T", "-I", "9", c.mnt)
	for _, command := range []string{"set_param -P jobid_name=x", "pool_new paged.p", "undrain OST0001", "nodemap_info", "scrub_status"} {
		c.atMDS(t, 0, "", strings.Fields(command)...)
	}
	events, err := c.lctlOf(t, []string{"mds"}, "get_param", "events")
	must(t, err)
	for _, what := range []string{"usr 77 was set to hard 1.5 TiB, hard 9 inodes", `"x" permanently`, "pool p was created", "is to take new objects again"} {
		if !regexp.MustCompile(what + ` \(.*root on ` + regexp.QuoteMeta(hostOf(t))).MatchString(events) {
			t.Errorf("no event %q with its user in:\n%s", what, events)
		}
	}
	if regexp.MustCompile(`"status"|changed: info|strake1_`).MatchString(events) || strings.Contains(string(mds.lastRun()), "strake1_") {
		t.Errorf("a query or a token was recorded:\n%s", events)
	}
}
