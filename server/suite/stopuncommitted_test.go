package suite

import (
	"bytes"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// TestStopTellsOfUncommittedChanges: only the client could replay what a dead server has answered but not committed, so its stop is a failure.
func TestStopTellsOfUncommittedChanges(t *testing.T) {
	t.Parallel()
	faults := map[string]string{"mds": "--fault-injection", "oss0": "--fault-injection", "oss1": "--fault-injection"}
	write := func(path string) error { return os.WriteFile(path, bytes.Repeat([]byte("u"), 200_000), 0o644) }
	for name, c := range map[string]struct {
		servers []string
		targets string
		change  func(path string) error
	}{
		"MDT":  {[]string{"mds"}, "target:*-MDT0000", func(path string) error { return os.Mkdir(path, 0o755) }},
		"OSTs": {[]string{"oss0", "oss1"}, "target:*-OST*", write},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := &mounts{cluster: newCluster(t, layoutProcesses, clusterOptions{extra: faults})}
			m.at = m.dirs()
			must(t, write(m.mnt+"/early"))
			m.lfs(t, "sync", m.mnt)
			for _, server := range c.servers {
				m.fail(t, server, "pause_commit", "0", c.targets)
			}
			must(t, c.change(m.mnt+"/late"))
			for _, server := range c.servers {
				m.node(t, server).kill(t)
			}
			client := m.client(t, 0)
			if err := client.stop(unix.SIGTERM, 2*stopTimeout); err == nil {
				t.Error("the exit status is 0")
			}
			client.said(t, "may not be on", 1)
			for _, server := range c.servers {
				m.node(t, server).again(t)
			}
			m.startClient(t, 0)
		})
	}
}
