package suite

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A scrub finds damage that nobody has read. Every view names the file, also after a restart, until the file is written again.
func TestScrubShowsDamagedFiles(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2})
	oss, mds := []string{"oss0"}, []string{"mds"}
	victim, content := c.mnt+"/vic\xfftim", []byte(strings.Repeat("0123456789", 30_000))
	c.onOST(t, victim, 0)
	c.onOST(t, c.mnt+"/healthy", 1)
	must(t, os.WriteFile(victim, content, 0o644))
	must(t, os.WriteFile(c.mnt+"/healthy", content, 0o644))
	must(t, c.stop())
	objects, err := filepath.Glob(c.base + "/ost0/O/*/*/*")
	must(t, err)
	for _, path := range objects {
		if b, _ := os.ReadFile(path); len(b) > 0 {
			b[100_000] ^= 1
			must(t, os.WriteFile(path, b, 0o600))
		}
	}
	c.restart(t)
	says := func(nodes []string, want string, args ...string) {
		t.Helper()
		must(t, poll(30*time.Second, func() error {
			if out, _ := c.lctlOf(t, nodes, args...); !strings.Contains(out, want) {
				return retry("lctl %v says %q, want %q", args, out, want)
			}
			return nil
		}))
	}
	listed := func(want string) {
		t.Helper()
		if out := c.lfs(t, "find", c.mnt, "--damaged"); out != want {
			t.Errorf("lfs find --damaged lists %q, want %q", out, want)
		}
	}
	listed("")
	if out, err := c.lctlOf(t, oss, "scrub_start", "--wait"); cmdStatus(err) != 1 || !strings.Contains(out, "damaged files: 1") {
		t.Errorf("%v: %s", err, out)
	}
	listed(victim + "\n")
	says(mds, `damage: strake-OST0000 has a damaged file, "/vic\xfftim"`, "get_param", "-n", "events")
	says(mds, "strake-OST0000 has 1 damaged file", "health")
	if text := scrape(t, c.node(t, "oss0").http); !strings.Contains(text, `strake_damaged_files{target="strake-OST0000"} 1`) {
		t.Error("/metrics does not count the file")
	}

	c.node(t, "oss0").terminate(t)
	c.node(t, "oss0").again(t)
	var status struct {
		State        string
		DamagedFiles int `json:"damaged_files"`
	}
	must(t, json.Unmarshal([]byte(c.mustLctl(t, oss, "scrub_status", "--json")), &status))
	if status.State != "idle" || status.DamagedFiles != 1 {
		t.Errorf("after a restart: %+v", status)
	}
	must(t, os.WriteFile(victim, content, 0o644))
	listed("")
	says(mds, "All 3 targets are active", "health")
}
