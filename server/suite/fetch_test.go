package suite

import (
	"path/filepath"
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
