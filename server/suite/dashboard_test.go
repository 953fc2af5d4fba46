package suite

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// mdsNode is the server whose dashboard changes things.
func (m *mounts) mdsNode(t testing.TB) *node {
	t.Helper()
	for _, n := range m.nodes {
		if n.name == "mds" {
			return n
		}
	}
	t.Fatal("there is no node named mds")
	return nil
}

// dashboard asks a node's dashboard, with the token of its data folder, and decodes the answer.
func (n *node) dashboard(t testing.TB, method, path, body string, into any) {
	t.Helper()
	token, err := os.ReadFile(filepath.Join(n.data[0], "admin.token"))
	must(t, err)
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.http+path, strings.NewReader(body))
	must(t, err)
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	req.Header.Set("Content-Type", "application/json")
	web := http.Client{Timeout: 30 * time.Second}
	resp, err := web.Do(req)
	must(t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	must(t, err)
	if resp.StatusCode/100 != 2 {
		t.Fatalf("%s %s: %d %s", method, path, resp.StatusCode, b)
	}
	if into != nil {
		must(t, json.Unmarshal(b, into))
	}
}

// scrape reads a node's /metrics.
func (n *node) scrape(t testing.TB) string {
	t.Helper()
	web := http.Client{Timeout: 30 * time.Second}
	resp, err := web.Get(n.pageURL() + "metrics")
	must(t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	must(t, err)
	return string(b)
}

// TestNoGhostOnDashboard (cases 27 and 50): a client whose process is killed while it waits for a lock is not shown as waiting any more; one that is
// evicted on the dashboard is shown with the cause, and its mount is gone within 5 s of umount(8).
func TestNoGhostOnDashboard(t *testing.T) {
	t.Parallel() // waits most of the time, on a cluster of its own
	m := newMounts(t, 3)
	dirs, mds := m.folders(t), m.mdsNode(t)
	must(t, os.WriteFile(dirs[0]+"/lock", nil, 0o644))
	held := openLockFile(t, dirs[0]+"/lock")
	defer unix.Close(held)
	must(t, lockWith("flock", held))
	waiter := openLockFile(t, dirs[1]+"/lock")
	defer unix.Close(waiter)
	go func() { _ = lockWith("flock", waiter) }()
	type party struct{ Client string }
	waiters := func() (all []party) {
		var v struct{ Resources []struct{ Waiters []party } }
		mds.dashboard(t, "GET", "/api/v1/locks", "", &v)
		for _, r := range v.Resources {
			all = append(all, r.Waiters...)
		}
		return all
	}
	seen := func(what string, limit time.Duration, ok func() bool) {
		t.Helper()
		for end := time.Now().Add(limit); !ok(); time.Sleep(100 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("not within %v: %s", limit, what)
			}
		}
	}
	seen("the waiter is shown", 10*time.Second, func() bool { return len(waiters()) == 1 && strings.Contains(waiters()[0].Client, m.at[1]) })
	next := openLockFile(t, dirs[2]+"/lock") // Before the kill: an open for writing recalls the size that the waiter has cached.
	m.killClient(t, 1)
	seen("the ghost is gone", graceLimit, func() bool { return len(waiters()) == 0 })
	var locks struct{ Health struct{ Title string } }
	if mds.dashboard(t, "GET", "/api/v1/locks", "", &locks); locks.Health.Title != "No request waits for a lock." {
		t.Errorf("without a waiter the page says %q", locks.Health.Title)
	}
	var page struct{ Namespaces []map[string]any }
	mds.dashboard(t, "GET", "/api/v1/locks", "", &page)
	onPage, inLctl := page.Namespaces[0]["lock_waiting_count"], m.number(t, "mds", "ldlm.namespaces.mdt-*.lock_waiting_count")
	if line := regexp.MustCompile(`(?m)^strake_\w*lock_waiting.*`).FindString(mds.scrape(t)); onPage != 0.0 || inLctl != 0 || !strings.HasSuffix(line, " 0") {
		t.Errorf("waiting: %v on the page, %d in lctl, %q in /metrics", onPage, inLctl, line)
	}
	got := make(chan error, 1)
	go func() { got <- lockWith("flock", next) }()
	seen("the next waiter is shown", 10*time.Second, func() bool { return len(waiters()) == 1 })
	unlocked := time.Now()
	must(t, unix.Flock(held, unix.LOCK_UN))
	within(t, time.Minute, "the next waiter's lock", func() error { return <-got })
	t.Logf("the next waiter had the lock after %v", time.Since(unlocked))
	must(t, unix.Close(next))
	if m.number(t, "mds", "ldlm.namespaces.mdt-*.evictions") != 0 {
		t.Error("the next waiter had to wait for the dead one's eviction")
	}

	client := m.at[2]
	must(t, os.WriteFile(dirs[2]+"/f", []byte("x"), 0o644))
	mds.dashboard(t, "POST", "/api/v1/clients/evict", fmt.Sprintf(`{"target":"*","client":%q}`, hostOf(t)+":"+client), nil)
	seen("the eviction is an event with its cause", 20*time.Second, func() bool {
		var v struct {
			Events []struct{ Kind, Subject, Cause string }
		}
		mds.dashboard(t, "GET", "/api/v1/events?kind=eviction", "", &v)
		for _, e := range v.Events {
			if strings.Contains(e.Subject, client) && strings.Contains(e.Cause, "administrator") {
				return true
			}
		}
		return false
	})
	_, _ = os.ReadDir(dirs[2]) // EIO, or connected anew
	began := time.Now()
	must(t, unix.Unmount(client, unix.MNT_DETACH))
	select {
	case <-m.client(t, 2).done:
		m.client(t, 2).cmd = nil
		t.Logf("gone %v after umount", time.Since(began))
	case <-time.After(5 * time.Second):
		t.Errorf("the evicted client is there %v after its mount was taken away", time.Since(began))
	}
}

func hostOf(t testing.TB) string {
	t.Helper()
	host, err := os.Hostname()
	must(t, err)
	return host
}

// TestUsedInodesAreOurs: df and the dashboard count the file system's files, not those of the disks below it.
func TestUsedInodesAreOurs(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 1)
	shell(t, m.at[0], "touch a b c; rm c; dd if=/dev/zero of=a bs=1M count=1 conv=fsync")
	must(t, poll(30*time.Second, func() error {
		var df unix.Statfs_t
		must(t, unix.Statfs(m.at[0], &df))
		var v struct {
			Targets []struct {
				Kind   string
				Inodes struct{ Total, Free uint64 }
			}
		}
		m.mdsNode(t).dashboard(t, "GET", "/api/v1/targets", "", &v)
		used := map[string]uint64{}
		for _, target := range v.Targets {
			used[target.Kind] += target.Inodes.Total - target.Inodes.Free
		}
		if df.Files-df.Ffree != 3 || used["MDT"] != 3 || used["OST"] != 1 {
			return retry("df counts %d and the dashboard %v; there are the root, two files and one object", df.Files-df.Ffree, used)
		}
		return nil
	}))
	if !strings.Contains(m.mdsNode(t).scrape(t), `lustre_available_kilobytes{component="mdt"`) {
		t.Error("no alert can tell that the MDT is full")
	}
}

// TestHealthExitStatus: lctl health ends with 2 without an OSS, and without the MDS.
func TestHealthExitStatus(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 1)
	ends := func(want int) {
		t.Helper()
		must(t, poll(time.Minute, func() error {
			out, err := output("", m.mdsNode(t).args[0], "lctl", "--sock", m.node(t, "oss0").sock(t), "health")
			if got := cmdStatus(err); got != want {
				return retry("exit status %d, want %d: %s", got, want, out)
			}
			return nil
		}))
	}
	for _, name := range []string{"oss1", "mds"} {
		m.node(t, name).kill(t)
		ends(2)
		m.node(t, name).again(t)
		if name == "oss1" {
			ends(0)
		}
	}
	shell(t, m.at[0], "touch back")
}
