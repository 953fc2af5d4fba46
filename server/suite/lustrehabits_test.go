package suite

import (
	"encoding/binary"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestLustreHabits(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2})
	mds := []string{"mds"}
	version := c.mustLctl(t, mds, "get_param", "-n", "version")
	if built := c.mustLctl(t, mds, "version"); built != "strake version: "+version {
		t.Errorf("the parameter is %q, the binary says %q", version, built)
	}
	for _, server := range []string{"mds", "oss0"} {
		c.mustLctl(t, mds, "ping", strings.TrimSpace(c.mustLctl(t, []string{server}, "list_nids"))+"@tcp", "1m")
	}
	if out, err := c.lctlOf(t, mds, "ping", c.node(t, "mds").http, "1"); cmdStatus(err) != 1 || !strings.Contains(out, "failed to ping") {
		t.Errorf("a ping of the dashboard's port: %v: %s", err, out)
	}
	if out, err := c.lctlOf(t, mds, "lfsck_start", "-A"); cmdStatus(err) != 2 || !strings.Contains(out, "use strake check") {
		t.Errorf("lfsck_start: %v: %s", err, out)
	}

	shell(t, c.mnt, "mkdir dir; touch empty; echo x >written")
	for _, name := range []string{"/dir", "/empty", "/written"} {
		before := c.lfs(t, "getstripe", c.mnt+name)
		for _, magic := range []uint32{0x0BD10BD0, 0x0BD30BD0, 0x0BD60BD0} { // plain, with a pool, composite
			must(t, unix.Setxattr(c.mnt+name, "lustre.lov", append(binary.LittleEndian.AppendUint32(nil, magic), make([]byte, 52)...), 0))
		}
		is(t, "a value that is no layout", unix.Setxattr(c.mnt+name, "lustre.lov", []byte("nonsense"), 0), unix.EINVAL)
		if after := c.lfs(t, "getstripe", c.mnt+name); after != before {
			t.Errorf("the layout was\n%s\nand is\n%s", before, after)
		}
	}
}
