package suite

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// The OSSs have certificates of the role oss alone.
func TestOSSsFetchFromEachOtherOverTLS(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{extra: map[string]string{"oss0": "--failure-domain a", "oss1": "--failure-domain b"}})
	path := filepath.Join(c.mnt, "f")
	c.lfs(t, "setstripe", "-c2", path)
	shell(t, c.mnt, "dd if=/dev/urandom of=f bs=1M count=10 iflag=fullblock conv=fsync status=none")
	c.lfs(t, "mirror", "extend", "-N", path)
	c.lfs(t, "mirror", "verify", path)
	for name, want := range map[string]string{"copied": "10485760", "relayed": "0"} {
		got := strings.TrimSpace(c.mustLctl(t, []string{"mds"}, "get_param", "-n", "lod.*.rebuild_bytes_"+name))
		if got != want {
			t.Errorf("%s bytes were %s, want %s", got, name, want)
		}
	}
}

// During a rolling upgrade the MDS relays copies from and to the OSTs of a release, in both directions. Once all are upgraded it relays none.
func TestOSTsOfTheBaselineGetTheirCopiesRelayed(t *testing.T) {
	old, _ := baselineAt(t, groupBaseline)
	current, err := strakeBinary()
	must(t, err)
	domains := map[string]string{"oss0": "--failure-domain a", "oss1": "--failure-domain b"}
	c := newCluster(t, layoutProcesses, clusterOptions{binary: old, extra: domains})
	data, relayed := pattern("copied", 5<<20), 0
	for _, upgraded := range []string{"mds", "oss0", "oss1"} {
		c.node(t, upgraded).terminate(t)
		c.switchBinary(current, upgraded)
		c.node(t, upgraded).again(t)
		for _, source := range []string{"0", "1"} {
			path := filepath.Join(c.mnt, upgraded+"-"+source)
			c.lfs(t, "setstripe", "-c", "1", "-i", source, path)
			must(t, writeAndSync(path, data))
			c.lfs(t, "mirror", "extend", "-N", path)
			c.lfs(t, "mirror", "verify", path)
			if upgraded != "oss1" {
				relayed += len(data)
			}
		}
		got := strings.TrimSpace(c.mustLctl(t, []string{"mds"}, "get_param", "-n", "lod.*.rebuild_bytes_relayed"))
		if got != strconv.Itoa(relayed) {
			t.Errorf("after the upgrade of %s, the MDS has relayed %s bytes, want %d", upgraded, got, relayed)
		}
	}
}
