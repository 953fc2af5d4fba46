package suite

import (
	"os"
	"strings"
	"testing"

	"github.com/strakefs/strake/ui/browsertest"
)

// TestUpkeepInBrowser leaves three hosts to the page of a follower; assets/test/upkeep.mjs says what is checked.
func TestUpkeepInBrowser(t *testing.T) {
	if browsertest.Delegated(t) {
		return
	}
	box, g := newInbox(t), newThreeHosts(t, clusterOptions{}, "")
	token, err := os.ReadFile(g.hosts[1].dir + "/admin.token")
	must(t, err)
	port, err := freePort("127.0.0.1")
	must(t, err)
	settings := map[string]any{
		"url": g.hosts[1].pageURL(), "other": g.hosts[2].pageURL(), "token": strings.TrimSpace(string(token)),
		"webhook": box.webhook, "smtp": box.smtp, "base": g.base, "port": port,
	}
	browsertest.Run(t, "upkeep.mjs", settings, func(words []string) string {
		switch words[0] {
		case "alerted":
			box.await(t, "is a test by ann")
		case "shell":
			shell(t, g.mnt, words[1])
			g.lfs(t, "sync", g.mnt)
		case "new disk":
			must(t, os.RemoveAll(g.hosts[2].data[1]))
		case "paste":
			n := g.addCommand("fourth", "sh", "-c", `strake() { exec "$0" "$@"; }; `+words[1], g.toolBinary(t))
			n.env = append(n.env, g.opts.env...)
			must(t, n.start())
			n.said(t, "strake is up", 1)
		}
		return ""
	})
}
