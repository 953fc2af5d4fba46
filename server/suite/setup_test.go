package suite

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestClusterOfThreeHosts runs the commands of docs/cluster.md. On one machine without systemd, the services are processes, /srv and /mnt
// lie in the test's directory, and the environment gives each host an address and a name.
func TestClusterOfThreeHosts(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{empty: true, group: true})
	page, err := os.ReadFile(filepath.Join(moduleRoot(), "docs/cluster.md"))
	must(t, err)
	commands := regexp.MustCompile(`(?m)^    (host\d|client)# +(.*)$`).FindAllStringSubmatch(string(page), -1)
	if len(commands) != 9 {
		t.Fatalf("the page has the commands %q", commands)
	}
	bin, addresses := c.toolBinary(t), map[string]string{}
	for _, host := range []string{"host1", "host2", "host3"} {
		addresses[host], err = freePort("127.0.0.1")
		must(t, err)
	}
	token := ""
	for _, command := range commands {
		host := command[1]
		text := strings.NewReplacer("/srv", c.base+"/"+host, "/mnt/strake", c.mnt, "TOKEN", token, "--mgs host1", "--mgs "+addresses["host1"],
			"host1,host2,host3", addresses["host1"]+","+addresses["host2"]+","+addresses["host3"]).Replace(command[2])
		words := strings.Fields(text)
		switch {
		case strings.HasPrefix(text, "strake service install"):
			shell(t, c.base, "mkdir -p "+host+"/meta "+host+"/disk1 "+host+"/disk2")
			n := c.addCommand(host, append([]string{bin}, words[3:]...)...)
			n.env = append(n.env, "STRAKE_LISTEN="+addresses[host], "STRAKE_HTTP=none", "STRAKE_NODE_NAME="+host, "STRAKE_FAILURE_DOMAIN="+host,
				"STRAKE_WAKEUP_LATENCY=off", "STATE_DIRECTORY="+c.base+"/state")
			must(t, n.start())
			n.said(t, "strake is up", 1)
		case words[0] == "strake":
			must(t, poll(startTimeout, func() error {
				out, err := output("", append(append([]string{bin}, words[1:]...), "--sock", c.node(t, host).sock(t))...)
				if err != nil {
					time.Sleep(500 * time.Millisecond)
					return retry("%s: %v: %s", text, err, out)
				}
				token = strings.TrimSpace(out)
				return nil
			}))
		case words[0] == "mount":
			servers, _, _ := strings.Cut(words[5], ":/")
			n := c.addCommand(host, bin, "--role=client", "--mgs", servers, "--mount", words[6], "--token", token, "--cert-dir", c.base+"/certs")
			n.mnt = c.mnt
			must(t, n.start())
			n.said(t, "strake is up", 1)
		default:
			shell(t, c.base, text)
		}
	}
	shell(t, c.mnt, "seq 300000 | dd of=file conv=fsync status=none")
	c.node(t, "host1").kill(t)
	shell(t, c.mnt, "dd if=file iflag=direct bs=1M status=none | cmp - file && echo more >>file")
	c.node(t, "host1").again(t)
	c.node(t, "client").terminate(t)
}
