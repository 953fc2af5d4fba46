package suite

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestPausedServersEvictNobody: servers that have stood still for longer than a client may be silent do not take that for the clients' silence.
func TestPausedServersEvictNobody(t *testing.T) {
	if !soak() {
		t.Skip("it waits for more than a minute, in a soak run")
	}
	m := newMounts(t, 3)
	var files []*os.File
	for i, dir := range m.at {
		f, err := os.Create(fmt.Sprint(dir, "/f", i))
		must(t, err)
		_, err = f.Write(largeContent())
		must(t, err)
		files = append(files, f)
	}
	servers := []string{"mds", "oss0", "oss1"}
	for _, name := range servers {
		m.node(t, name).signal(t, unix.SIGSTOP)
	}
	time.Sleep(66 * time.Second)
	for _, name := range servers {
		m.node(t, name).signal(t, unix.SIGCONT)
	}
	for _, f := range files {
		must(t, errors.Join(f.Sync(), f.Close()))
	}
	wantLargeFiles(t, m.at[0], len(files), largeContent())
	if n := m.logged("evicted"); n > 0 {
		t.Errorf("%d evictions", n)
	}
}

// pausedLimit is the lock timeout, and the replay window, that the servers' pause outlasts in the tests below.
const pausedLimit = 10 * time.Second

// pauseServers stops all servers for longer than pausedLimit. A second after them it resumes the client, which the caller has stopped.
func (m *mounts) pauseServers(t *testing.T, client *node) {
	t.Helper()
	signal := func(s unix.Signal) {
		for _, name := range []string{"mds", "oss0", "oss1"} {
			m.node(t, name).signal(t, s)
		}
	}
	signal(unix.SIGSTOP)
	time.Sleep(pausedLimit + 2*time.Second)
	signal(unix.SIGCONT)
	time.Sleep(time.Second)
	client.signal(t, unix.SIGCONT)
}

// TestPauseOfServersExtendsACallback: the time to reply to a callback ends while the servers stand still.
func TestPauseOfServersExtendsACallback(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 2)
	m.setParam(t, fmt.Sprintf("ldlm.lock_timeout=%d", int(pausedLimit.Seconds())))
	holder := m.client(t, 1)
	// The MDT closes the connection to announce the new timeout, and calls the newest locks back at the reconnect. The lock must be younger.
	holder.said(t, `"connection lost","target":"strake-MDT0000"`, 1)
	must(t, os.WriteFile(m.at[1]+"/f", []byte("old"), 0o644))
	holder.signal(t, unix.SIGSTOP)
	defer holder.signal(t, unix.SIGCONT)
	const callbacks = "ldlm.namespaces.*MDT0000*.blocking_asts"
	before := m.number(t, "mds", callbacks)
	written := make(chan error, 1)
	go func() { written <- os.WriteFile(m.at[0]+"/f", []byte("new"), 0o644) }()
	must(t, poll(pausedLimit, func() error {
		if m.number(t, "mds", callbacks) == before {
			return retry("the MDT has sent no callback")
		}
		return nil
	}))
	if len(written) > 0 {
		t.Fatalf("the write has not waited for the stopped client: %v", <-written)
	}
	m.pauseServers(t, holder)
	within(t, time.Minute, "the write", func() error { return <-written })
	if n := m.evictions(t); n > 0 {
		t.Errorf("%d evictions", n)
	}
}

// TestPauseOfServersExtendsTheReplayWindow: the window ends while the servers stand still.
func TestPauseOfServersExtendsTheReplayWindow(t *testing.T) {
	t.Parallel()
	m := faulty(t, 1)
	m.set(t, "mds", "-P", fmt.Sprintf("mdt.*.recovery_time_soft=%d", int(pausedLimit.Seconds())))
	must(t, os.Mkdir(m.at[0]+"/committed", 0o755)) // The first change needs a sequence of FIDs, and so a commit.
	m.pauseCommits(t)
	must(t, os.Mkdir(m.at[0]+"/replayed", 0o755))
	client := m.client(t, 0)
	client.signal(t, unix.SIGSTOP)
	defer client.signal(t, unix.SIGCONT)
	m.crash(t, "mds")
	m.node(t, "mds").said(t, "waiting for clients to replay", 1)
	m.pauseServers(t, client)
	wantOutput(t, m.at[0], "ls", "committed\nreplayed")
	if n := m.recovery(t, "mds", "evicted_clients"); n != "0" {
		t.Errorf("%s clients are evicted", n)
	}
}
