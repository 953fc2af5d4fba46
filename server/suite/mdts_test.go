package suite

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// addMDS describes the server of a further MDT, and does not start it.
func (c *cluster) addMDS(bin string, index int, opts clusterOptions) (*node, error) {
	name := fmt.Sprint("mds", index)
	listen, noPort := freePort("127.0.0.1")
	web, noWebPort := freePort("127.0.0.1")
	dir, noDir := c.dataFolder(name+"-0", fmt.Sprint("mdt", index), opts)
	if err := cmp.Or(noPort, noWebPort, noDir); err != nil {
		return nil, err
	}
	c.add(name, web, opts, []string{
		bin, "--role=mds", "--mdt-index", strconv.Itoa(index), "--data", dir, "--mgs", c.mgs, "--listen", listen, "--http", web,
		"--insecure", "--log-level", "info",
	}, dir)
	return c.nodes[len(c.nodes)-1], nil
}

// inviteFurtherMDS gives the server of a further MDT its own token. It does nothing for other nodes.
func (c *cluster) inviteFurtherMDS(n *node) error {
	flag := slices.Index(n.args, "--token-file")
	if flag < 0 || !slices.Contains(n.args, "--mdt-index") {
		return nil
	}
	token, err := output("", n.args[0], "token", "create", "--role=mds", "--data", c.nodes[0].data[0])
	if err != nil {
		return fmt.Errorf("token create: %w: %s", err, token)
	}
	n.args[flag+1] = filepath.Join(c.base, n.name+".token")
	return os.WriteFile(n.args[flag+1], []byte(token), 0o600)
}

// placeAsAsked gives the root the default of STRAKE_SUITE_PLACE.
func (c *cluster) placeAsAsked(bin string) error {
	flags := strings.Fields(os.Getenv("STRAKE_SUITE_PLACE"))
	if len(flags) == 0 {
		return nil
	}
	out, err := exec.Command(bin, slices.Concat([]string{"lfs", "setdirstripe", "-D"}, flags, []string{c.mnt})...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("STRAKE_SUITE_PLACE: %w: %s", err, out)
	}
	return nil
}

func TestStartThatLeavesOutAnMDTIsRefused(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{mdts: 3})
	c.lfs(t, "mkdir", "-i", "2", c.mnt+"/two")
	shell(t, c.mnt, "echo text >two/f")
	n := c.node(t, "all")
	n.terminate(t)
	for _, count := range []string{"1", "2"} {
		args := slices.Clone(n.args)
		args[slices.Index(args, "--mdts")+1] = count
		out, err := output("", append([]string{"timeout", "60"}, args...)...)
		if cmdStatus(err) != 1 || !strings.Contains(out, "say --mdts 3") {
			t.Errorf("--mdts %s: %v: %s", count, err, out)
		}
	}
	n.again(t)
	must(t, c.waitMounted())
	wantOutput(t, c.mnt, "cat two/f", "text")
}

// TestLfsPlacesDirectories runs the commands of "Where directories go" in docs/mdts.md.
func TestLfsPlacesDirectories(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{mdts: 4})
	shell(t, c.mnt, "mkdir -p a/b/jobs")
	c.lfs(t, "mkdir", "-i", "1", c.mnt+"/project")
	c.lfs(t, "mkdir", "-c", "4", "-i", "2", c.mnt+"/shared")
	c.lfs(t, "setdirstripe", "-D", "-i", "-1", c.mnt+"/a/b/jobs")
	shell(t, c.mnt, "touch project/file; mv project/file shared/; cd shared; touch $(seq 40)")
	if got := c.mdtsOfNew(t, c.mnt+"/a/b/jobs", "job"); len(strings.Fields(got)) != 3 {
		t.Errorf("three subdirectories are on the MDTs %s", got)
	}
	for _, q := range []struct{ args, want string }{
		{"getdirstripe -i project", "1\n"},
		{"getdirstripe -c shared", "4\n"},
		{"find shared -name file -m 1", "shared/file\n"},
		{"find shared -type d -m 3", "shared\n"},
		{"find . -T +1 -printf %p:%Li:%Lc", "./shared:2:4"},
	} {
		if got := run(t, c.mnt, slices.Concat([]string{c.toolBinary(t), "lfs"}, strings.Fields(q.args))...); got != q.want {
			t.Errorf("lfs %s prints %q, want %q", q.args, got, q.want)
		}
	}
	for _, index := range []string{"4", "64", "-2", "one"} {
		out, err := output(c.mnt, c.toolBinary(t), "lfs", "mkdir", "-i", index, "bad")
		if _, absent := os.Stat(c.mnt + "/bad"); err == nil || absent == nil || !strings.Contains(out, index) {
			t.Errorf("lfs mkdir -i %s: %v: %s", index, err, out)
		}
	}
}
