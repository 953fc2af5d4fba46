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
	eachUncommitted(t, "", func(t *testing.T, m *mounts, servers []string) {
		wantFailedStop(t, m.client(t, 0), unix.SIGTERM, "may not be on")
		for _, server := range servers {
			m.node(t, server).again(t)
		}
	})
}

// TestStopTellsOfChangesThatItLoses: a server comes back during the stop, and takes no replays. A write-back mount waits for it however long.
func TestStopTellsOfChangesThatItLoses(t *testing.T) {
	t.Parallel()
	eachUncommitted(t, "writeback", func(t *testing.T, m *mounts, servers []string) {
		client := m.client(t, 0)
		client.signal(t, unix.SIGTERM)
		client.said(t, "the client stays", 1)
		client.signal(t, unix.SIGSTOP)
		for _, server := range servers {
			m.node(t, server).again(t)
			m.node(t, server).said(t, "waiting for clients to replay", 1)
			m.set(t, server, "*.*.abort_recovery=1")
			m.node(t, server).said(t, `"recovered"`, 1)
		}
		wantFailedStop(t, client, unix.SIGCONT, "were lost during the stop")
	})
}

// eachUncommitted runs a test after the MDS, and after the OSSs, were killed with an uncommitted change of the only client.
// The test stops that client, and starts the servers again.
func eachUncommitted(t *testing.T, options string, test func(t *testing.T, m *mounts, servers []string)) {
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
			m := &mounts{cluster: newCluster(t, layoutProcesses, clusterOptions{mount: options, env: []string{"STRAKE_FAULT_INJECTION=on"}})}
			m.at = m.dirs()
			must(t, c.change(m.mnt+"/early")) // The first change needs a sequence of FIDs, and so a commit.
			m.lfs(t, "sync", m.mnt)
			for _, server := range c.servers {
				m.fail(t, server, "pause_commit", "0", c.targets)
			}
			must(t, c.change(m.mnt+"/late"))
			wantOutput(t, m.mnt, "ls", "early\nlate") // A listing sends what is deferred.
			for _, server := range c.servers {
				m.node(t, server).kill(t)
			}
			test(t, m, c.servers)
			m.startClient(t, 0)
		})
	}
}

// wantFailedStop sends a signal to a client, which must then end with status 1 and a message.
func wantFailedStop(t *testing.T, client *node, signal unix.Signal, message string) {
	t.Helper()
	err := client.stop(signal, startTimeout)
	if cmdStatus(client.err) != 1 || !bytes.Contains(client.lastRun(), []byte(message)) {
		t.Errorf("want status 1 and %q: %v", message, err)
	}
}
