package suite

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

const limitedUser, limitedGroup = 4001, 4002

// limitWaits is how many requests have been over a limit at the targets of a node.
func (c *cluster) limitWaits(t *testing.T, node string) (sum int) {
	t.Helper()
	for _, field := range strings.Fields(c.mustLctl(t, []string{node}, "get_param", "-n", "*.*.limit_waits")) {
		n, err := strconv.Atoi(field)
		must(t, err)
		sum += n
	}
	return sum
}

// addLimit returns when the server of OST 0 knows the limit. It is removed when the test ends.
func (c *cluster) addLimit(t *testing.T, args ...string) {
	t.Helper()
	mgs := []string{c.nodes[0].name}
	c.mustLctl(t, mgs, append([]string{"limit_add", "test"}, args...)...)
	t.Cleanup(func() { c.mustLctl(t, mgs, "limit_del", "test") })
	// The configuration brings this parameter no earlier than the limit.
	marker := strconv.Itoa(1000 + int(time.Now().UnixMilli()%1_000_000))
	c.mustLctl(t, mgs, "set_param", "-P", "*.*.job_cleanup_interval="+marker)
	for _, node := range []string{mgs[0], c.server(t, 0).name} {
		must(t, poll(startTimeout, func() error {
			if out := c.mustLctl(t, []string{node}, "get_param", "-n", "*.*.job_cleanup_interval"); !strings.Contains(out, marker) {
				return retry("%s has %s", node, out)
			}
			return nil
		}))
	}
}

// limitedDir makes a directory for all users whose files lie on OST 0, and returns it on each mount.
func (c *cluster) limitedDir(t *testing.T, name string) (first, second string) {
	first, second = filepath.Join(c.dirs()[0], name), filepath.Join(c.dirs()[1], name)
	must(t, os.Mkdir(first, 0o777))
	must(t, os.Chmod(first, 0o777))
	c.lfs(t, "setstripe", "-c", "1", "-i", "0", first)
	return first, second
}

// holdsRate does so many units of work as the limited user. They may not go faster than the limit. How much slower they go depends on the host,
// and is checked only in a soak run.
func holdsRate(t *testing.T, units, perSecond int, work func()) {
	t.Helper()
	began := time.Now()
	as(t, limitedUser, limitedGroup, nil, work)
	share := float64(units) / time.Since(began).Seconds() / float64(perSecond)
	t.Logf("%.3f of the limit", share)
	if share > 1.1 || (soak() && share < 0.9) {
		t.Errorf("the rate is %.2f of the limit", share)
	}
}

func writeAndSync(path string, data []byte) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Write(data); err != nil {
		return err
	}
	return f.Sync()
}

// syncOverLimit has a user write data into the cache and begin an fsync. It returns when writes wait at OST 0; wait waits for the fsync.
func (c *cluster) syncOverLimit(t *testing.T, uid int, path string, data []byte) (wait func()) {
	oss := c.server(t, 0).name
	before := c.limitWaits(t, oss)
	var f *os.File
	as(t, uid, limitedGroup, nil, func() {
		var err error
		f, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
		must(t, err)
	})
	within(t, 15*time.Second, "filling the cache", func() error {
		_, err := f.Write(data)
		return err
	})
	var syncing sync.WaitGroup
	syncing.Go(func() {
		defer f.Close()
		if err := f.Sync(); err != nil {
			t.Errorf("fsync of the limited file: %v", err)
		}
	})
	must(t, poll(startTimeout, func() error {
		if c.limitWaits(t, oss) < before+2 {
			return retry("no write waits")
		}
		return nil
	}))
	return syncing.Wait
}

func makeDirs(t *testing.T, parent string, n int) {
	for i := range n {
		must(t, os.Mkdir(filepath.Join(parent, fmt.Sprint(i)), 0o755))
	}
}

// holdsOpsRate checks a limit of 100 requests a second. In a new directory a mkdir is one request, since the mount knows all names there.
func holdsOpsRate(t *testing.T, parent string) {
	t.Helper()
	holdsRate(t, 200, 100, func() {
		must(t, os.Mkdir(parent+"/new", 0o755))
		makeDirs(t, parent+"/new", 199)
	})
}

func TestRateLimits(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2})
	mgs := []string{c.nodes[0].name}
	c.mustLctl(t, mgs, "set_param", "-P", "jobid_var=procname_uid")
	data := bytes.Repeat([]byte("sixteen bytes .."), 1<<20)

	t.Run("commands", func(t *testing.T) {
		c.addLimit(t, "--jobid", `<a> "b"=*`, "--ops", "5", "--bandwidth", "2M")
		want := `[{"name":"test","kind":"jobid","match":"\u003ca\u003e \"b\"=*","ops":5,"bandwidth":2097152}]`
		if got := strings.TrimSpace(c.mustLctl(t, mgs, "limit_list", "--json")); got != want {
			t.Errorf("the list is %s", got)
		}
		for command, refusal := range map[string]string{
			"limit_add test --uid 1 --ops 1":         "exists",
			"limit_add x --ops 1":                    "one of --uid",
			"limit_add x --uid 1 --gid 1 --ops 1":    "one of --uid",
			"limit_add x --uid root":                 "limits nothing",
			"limit_add x --uid no-such-user --ops 1": "not known",
			"limit_add x --nodemap absent --ops 1":   "no nodemap",
			"limit_del x":                            "no limit",
			"set_param -P limit.x=nonsense":          "choose uid",
		} {
			if out, err := c.lctlOf(t, mgs, strings.Fields(command)...); err == nil || !strings.Contains(fmt.Sprint(out, err), refusal) {
				t.Errorf("%s: %v, %q; want %q", command, err, out, refusal)
			}
		}
	})
	t.Run("bandwidth", func(t *testing.T) {
		here, there := c.limitedDir(t, "bandwidth")
		c.addLimit(t, "--gid", fmt.Sprint(limitedGroup), "--bandwidth", "8M")
		holdsRate(t, 16, 8, func() { must(t, writeAndSync(here+"/f", data)) })
		holdsRate(t, 16, 8, func() {
			got, err := os.ReadFile(there + "/f")
			if err != nil || !bytes.Equal(got, data) {
				t.Errorf("read %d bytes, %v", len(got), err)
			}
		})
	})
	t.Run("ops", func(t *testing.T) {
		here, _ := c.limitedDir(t, "ops")
		c.addLimit(t, "--jobid", fmt.Sprint("*.", limitedUser), "--ops", "100")
		holdsOpsRate(t, here)
		if stats := c.mustLctl(t, mgs, "get_param", "mdt.*.job_stats"); !strings.Contains(stats, "limit_wait") {
			t.Errorf("no job waits:\n%s", stats)
		}
	})
	// The limited file would take 48 s. Another user of the mount and a reader must not wait for that.
	t.Run("other users and recalls", func(t *testing.T) {
		here, there := c.limitedDir(t, "recall")
		const writer = limitedUser + 10 // The mount does not pace this user yet, so all of the file enters its cache.
		c.addLimit(t, "--uid", fmt.Sprint(writer), "--bandwidth", "1M")
		large := bytes.Repeat(data, 3)
		defer c.syncOverLimit(t, writer, here+"/limited", large)()
		began := time.Now()
		within(t, 20*time.Second, "another user's write", func() error { return writeAndSync(here+"/other", data) })
		t.Logf("another user's 16 MiB took %v", time.Since(began))
		began = time.Now()
		within(t, 15*time.Second, "reading the limited file", func() error {
			got, err := os.ReadFile(there + "/limited")
			if err == nil && !bytes.Equal(got, large) {
				return fmt.Errorf("its %d bytes are not those written", len(got))
			}
			return err
		})
		t.Logf("reading the limited file took %v", time.Since(began))
		if log := c.server(t, 0).lastRun(); bytes.Contains(log, []byte("evict")) {
			t.Errorf("a client was evicted:\n%s", log)
		}
	})
	// The MDT recalls the layout from an fsync that would take 48 s, and evicts after ten lock timeouts.
	t.Run("recall of the layout", func(t *testing.T) {
		here, there := filepath.Join(c.dirs()[0], "growing"), filepath.Join(c.dirs()[1], "growing")
		c.lfs(t, "setstripe", "-E", "64M", "-c", "1", "-i", "0", "-E", "128M", "-c", "1", "-i", "1", "-E", "-1", "-c", "1", here)
		must(t, writeAndSync(here, data)) // It brings grant.
		must(t, os.Chmod(here, 0o666))
		c.mustLctl(t, mgs, "set_param", "-P", "ldlm.namespaces.mdt-*.lock_timeout=1")
		const writer = limitedUser + 20
		c.addLimit(t, "--uid", fmt.Sprint(writer), "--bandwidth", "1M")
		defer c.syncOverLimit(t, writer, here, bytes.Repeat(data, 3))()
		f, err := os.OpenFile(there, os.O_WRONLY, 0)
		must(t, err)
		defer f.Close()
		began := time.Now()
		_, err = f.WriteAt([]byte("x"), 70<<20)
		must(t, err)
		_, err = f.WriteAt(data[:1], 0) // Its recall ends the fsync.
		must(t, err)
		t.Logf("a write that changes the layout took %v", time.Since(began))
		if log := c.nodes[0].lastRun(); bytes.Contains(log, []byte("evict")) {
			t.Errorf("a client was evicted:\n%s", log)
		}
	})
	t.Run("restarts", func(t *testing.T) {
		c.mustLctl(t, mgs, "set_param", "-P", "ldlm.namespaces.mdt-*.lock_timeout=20")
		here, _ := c.limitedDir(t, "restarts")
		c.addLimit(t, "--uid", fmt.Sprint(limitedUser), "--bandwidth", "8M", "--ops", "100")
		for _, n := range []*node{c.nodes[0], c.server(t, 0)} {
			n.terminate(t)
			n.again(t)
		}
		must(t, writeAndSync(here+"/recovered", data[:1<<20]))
		holdsRate(t, 16, 8, func() { must(t, writeAndSync(here+"/f", data)) })
		holdsOpsRate(t, here)
	})
}

// TestRateLimitsWithWriteBack: a job's first batch is charged afterwards, and its later changes are not deferred.
func TestRateLimitsWithWriteBack(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{mount: "writeback"})
	c.mustLctl(t, []string{c.nodes[0].name}, "set_param", "-P", "jobid_var=procname_uid")
	parent := c.folder(t)
	must(t, os.Chmod(parent, 0o777))
	c.addLimit(t, "--jobid", fmt.Sprint("*.", limitedUser), "--ops", "100")
	holdsRate(t, 200, 100, func() {
		for _, dir := range []string{parent + "/deferred", parent + "/later"} {
			must(t, os.Mkdir(dir, 0o755))
			makeDirs(t, dir, 99)
			f, err := os.Open(dir)
			must(t, err)
			must(t, f.Sync())
			must(t, f.Close())
		}
	})
}

// Clients of a release name their job to an OST, but not their user.
func TestRateLimitsHoldForClientsOfTheBaseline(t *testing.T) {
	old, _ := baselineAt(t, groupBaseline)
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2})
	c.mustLctl(t, []string{"mds"}, "set_param", "-P", "jobid_var=procname_uid")
	here, there := c.limitedDir(t, "d")
	c.node(t, "client").terminate(t)
	c.switchBinary(old, "client")
	c.node(t, "client").again(t)
	must(t, c.waitMounted())
	c.addLimit(t, "--jobid", fmt.Sprint("*.", limitedUser), "--ops", "100", "--bandwidth", "8M")
	data := pattern("limited", 16<<20)
	holdsRate(t, 16, 8, func() { must(t, writeAndSync(here+"/f", data)) })
	holdsOpsRate(t, here)
	must(t, differ(readPastCache(t, there+"/f"), data, 0))
}

// TestRateLimitsFailNoMirror: a write that waits for longer than a disk may hang leaves both copies in sync.
func TestRateLimitsFailNoMirror(t *testing.T) {
	if !soak() {
		t.Skip("it waits for half a minute; set STRAKE_SOAK=1")
	}
	domains := map[string]string{"oss0": "--failure-domain a", "oss1": "--failure-domain b"}
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2, extra: domains})
	here, there := filepath.Join(c.dirs()[0], "f"), filepath.Join(c.dirs()[1], "f")
	c.lfs(t, "mirror", "create", "-N2", "-c", "1", here)
	data := bytes.Repeat([]byte("sixteen bytes .."), 1<<20)
	must(t, writeAndSync(here, data)) // It brings grant.
	c.addLimit(t, "--uid", "0", "--bandwidth", "1M")
	f, err := os.OpenFile(here, os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	_, err = f.Write(data)
	must(t, err)
	// Another user's truncate promotes the writes, which leaves a debt on both OSTs.
	must(t, os.Chmod(here, 0o666))
	as(t, limitedUser, limitedGroup, nil, func() { must(t, os.Truncate(there, 0)) })
	began := time.Now()
	_, err = f.WriteAt(data[:1<<20], 0)
	must(t, err)
	must(t, f.Sync())
	if waited := time.Since(began); waited < 10*time.Second {
		t.Fatalf("the write waited for only %v", waited)
	}
	if layout := c.lfs(t, "getstripe", here); strings.Contains(layout, "stale") {
		t.Errorf("a copy was given up:\n%s", layout)
	}
}
