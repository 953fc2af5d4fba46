package suite

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/ui/browsertest"
	"golang.org/x/sys/unix"
)

const (
	hostileFile = "<img src=x onerror=alert(1)>"
	hostileJob  = `"><script>`
)

func (n *node) pageURL() string { return "http://" + n.http + "/" }

// lctlOn runs lctl against one process alone.
func (m *mounts) lctlOn(t testing.TB, name string, args ...string) string {
	t.Helper()
	sockets, err := filepath.Glob(fmt.Sprintf("/run/strake/*-%d.sock", m.node(t, name).cmd.Process.Pid))
	if err != nil || len(sockets) != 1 {
		t.Fatalf("the socket of %s: %q, %v", name, sockets, err)
	}
	out, err := m.lctl(append([]string{"--sock", sockets[0]}, args...)...)
	must(t, err)
	return out
}

// TestDashboardInBrowser opens every page in Chromium while two clients work; assets/test/cluster.mjs says what is checked.
func TestDashboardInBrowser(t *testing.T) {
	if browsertest.Delegated(t) {
		return
	}
	m := newMounts(t, 2)
	mds, work := m.mdsNode(t), m.at[0]+"/work"
	m.lctlOn(t, "client", "set_param", "jobid_var=nodelocal", "jobid_name="+hostileJob)
	m.lctlOn(t, "client1", "set_param", "jobid_var=procname_uid")
	m.lctlOn(t, "oss0", "set_param", "ldlm.namespaces.*.contended_locks=100000") // or the clients stop asking for locks
	shell(t, m.at[0], "mkdir -m 777 work; touch work/=1+1 'work/"+hostileFile+"'")
	m.lfs(t, "setstripe", "-c", "1", "-i", "0", work) // the load goes on when the other OST is killed
	m.lfs(t, "setstripe", "-E", "64K", "-L", "mdt", "-E", "64M", "-c", "2", "-S", "1M", "-i", "1", "-E", "-1", "-c", "-1", work+"/composite")
	shell(t, work, "dd if=/dev/zero of=composite bs=1M count=7 conv=fsync")
	unlock, stop := m.contendForRange(t, "work/"+hostileFile), m.keepBusy(t, "work")
	rest := sync.OnceFunc(func() { stop(); unlock() })
	defer rest()
	thaw := func() { m.client(t, 0).signal(t, syscall.SIGCONT) }
	defer thaw()

	token, err := os.ReadFile(filepath.Join(mds.data[0], "admin.token"))
	must(t, err)
	settings := map[string]any{"url": mds.pageURL(), "others": []string{m.client(t, 1).pageURL(), m.node(t, "oss1").pageURL()},
		"token": strings.TrimSpace(string(token)), "host": hostOf(t), "mounts": m.at, "file": hostileFile, "job": hostileJob, "user": limited}
	browsertest.Run(t, "cluster.mjs", settings, func(words []string) string {
		switch words[0] {
		case "lctl":
			return m.lctlOn(t, words[1], words[2:]...)
		case "rest":
			m.node(t, "oss1").again(t)
			rest()
			return ""
		case "freeze":
			shell(t, work, "dd if=/dev/zero of=composite bs=1M count=3 conv=notrunc,fsync") // It is back at the other OST.
			m.client(t, 0).signal(t, syscall.SIGSTOP)
			m.crash(t, "oss0")
			return ""
		case "thaw":
			thaw()
			return ""
		case "kill":
			at := time.Now()
			m.node(t, "oss1").kill(t)
			return strconv.FormatInt(at.UnixMilli(), 10)
		}
		write := exec.Command("dd", "if=/dev/zero", "of="+work+"/limited", "bs=1M", "count=12", "oflag=append", "conv=notrunc,fsync", "status=none")
		write.Env, write.SysProcAttr = []string{"LC_ALL=C"}, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: limited, Gid: limited}}
		if out, err := write.CombinedOutput(); err != nil {
			return fmt.Sprintf("%v: %s", err, out)
		}
		return ""
	})
}

// contendForRange has the first client lock two ranges of a file and the second one wait for the first range, until stop is called.
func (m *mounts) contendForRange(t *testing.T, name string) (stop func()) {
	holder, err := os.OpenFile(filepath.Join(m.at[0], name), os.O_RDWR, 0)
	must(t, err)
	waiter, err := os.OpenFile(filepath.Join(m.at[1], name), os.O_RDWR, 0)
	must(t, err)
	lock := func(f *os.File, start int64) {
		var err error = unix.EINTR
		for err == unix.EINTR {
			err = unix.FcntlFlock(f.Fd(), unix.F_SETLKW, &unix.Flock_t{Type: unix.F_WRLCK, Start: start, Len: 4096})
		}
		is(t, "lock", err, nil)
	}
	lock(holder, 0)
	lock(holder, 1<<20)
	var wait sync.WaitGroup
	wait.Go(func() { lock(waiter, 0) })
	return func() {
		holder.Close()
		wait.Wait()
		waiter.Close()
	}
}

// keepBusy has every client write the same bytes of one file, and make, read and remove files of its own, until stop is called. The pace
// leaves the processors to the browser.
func (m *mounts) keepBusy(t *testing.T, folder string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wait sync.WaitGroup
	for i, at := range m.at {
		shared, err := os.OpenFile(filepath.Join(at, folder, "shared.dat"), os.O_CREATE|os.O_RDWR, 0o644)
		if err != nil {
			t.Error(err)
			break
		}
		wait.Go(func() {
			defer shared.Close()
			own, block := filepath.Join(at, folder, fmt.Sprint("part", i)), make([]byte, 128<<10)
			for pace := time.Tick(50 * time.Millisecond); ctx.Err() == nil && !t.Failed(); <-pace {
				_, err := shared.WriteAt(block, 0)
				is(t, "write", err, nil)
				is(t, "create", os.WriteFile(own, block[:100], 0o644), nil)
				_, err = shared.ReadAt(block, 0)
				is(t, "read", err, nil)
				is(t, "unlink", os.Remove(own), nil)
			}
		})
	}
	return func() {
		cancel()
		wait.Wait()
	}
}

// coreShares measures for a while how much of one core each node takes, in per cent.
func (m *mounts) coreShares(t *testing.T, length time.Duration) map[string]float64 {
	shares := map[string]float64{}
	add := func(sign float64) {
		for _, n := range m.nodes {
			var spent unix.Timespec
			must(t, unix.ClockGettime(int32(^n.workerPID()<<3|2), &spent)) // the id that clock_getcpuclockid(3) gives
			shares[n.name] += sign * 100 * float64(spent.Nano()) / float64(length)
		}
	}
	add(-1)
	time.Sleep(length)
	add(1)
	return shares
}

// TestDashboardCost holds that three browsers cost all servers together less than 1 % of one core, and that a node which only collects
// takes less than that for all it does. Collecting is work by the clock, so this bounds what it takes from any benchmark.
func TestDashboardCost(t *testing.T) {
	if !soak() {
		t.Skip("measures for minutes: set STRAKE_SOAK=1")
	}
	if browsertest.Delegated(t) {
		return
	}
	m := newMounts(t, 2)
	shell(t, m.at[0], "seq 100000 | xargs touch; sync .; ls -l "+m.at[1]+" >/dev/null") // full caches take longer to measure
	// Go collects an idle heap every two minutes. A shorter measurement would charge that to one of the two, and not to the other.
	const settle, length = 10 * time.Second, 2 * time.Minute
	time.Sleep(settle)
	alone := m.coreShares(t, length)
	browsertest.Run(t, "watch.mjs", map[string]any{"url": m.mdsNode(t).pageURL()}, func([]string) string {
		time.Sleep(settle) // until all report at the higher rate
		watched, added := m.coreShares(t, length), 0.0
		for _, n := range m.nodes {
			t.Logf("%s: %.2f %% of a core alone, %.2f %% with three browsers", n.name, alone[n.name], watched[n.name])
			if alone[n.name] > 1 {
				t.Errorf("%s takes more than 1 %% while nobody looks", n.name)
			}
			if n.mnt == "" {
				added += watched[n.name] - alone[n.name]
			}
		}
		if t.Logf("three browsers cost the servers %.2f %% of one core", added); added >= 1 {
			t.Error("want less than 1 %")
		}
		return ""
	})
}
