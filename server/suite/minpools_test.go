package suite

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// minimalPools has the smallest value of every parameter that bounds a resource of docs/design-requests.md, "The order of resources".
// Read-ahead keeps 1 MiB, because with 0 it would compete for nothing.
var minimalPools = []string{
	"mdc.*.max_rpcs_in_flight=1", "mdc.*.max_mod_rpcs_in_flight=1", "mdc.*.max_replay_mb=1",
	"osc.*.max_rpcs_in_flight=1", "osc.*.max_in_flight_mb=4", "osc.*.max_dirty_mb=1", "osc.*.max_pages_per_rpc=16",
	"llite.*.max_read_ahead_per_file_mb=1", "llite.*.max_read_ahead_mb=1", "llite.*.max_cached_mb=32", "llite.*.max_unstable_mb=8",
	"llite.*.max_cached_objects_mb=1", "llite.*.writeback_max_inodes=64",
	"rpc.server.max_rpcs_in_flight=6", "rpc.server.max_node_memory_mb=32", "rpc.server.max_memory_mb=32", "oss.max_disk_calls=1",
	"ldlm.namespaces.*.max_parallel_ast=1", "ldlm.lock_reclaim_threshold_mb=1", "ldlm.lock_limit_mb=1",
}

// shrinkPools makes minimalPools permanent, if STRAKE_SUITE_POOLS asks for that. Nodes that start later, or again, get them from the MGS.
func (c *cluster) shrinkPools(mds *node) error {
	if os.Getenv("STRAKE_SUITE_POOLS") != "min" {
		return nil
	}
	return poll(startTimeout, func() error {
		socks, _ := filepath.Glob(fmt.Sprintf("/run/strake/*-%d.sock", mds.cmd.Process.Pid)) // The pattern is valid.
		if len(socks) != 1 {
			return retry("%s has the parameter sockets %v", mds.name, socks)
		}
		_, err := new(mounts).lctl(slices.Concat([]string{"set_param", "--sock", socks[0], "-P"}, minimalPools)...)
		if err != nil {
			return retry("%v", err) // The MGS may be starting.
		}
		return nil
	})
}

// twoMountTests returns the tests that call coherent, but for those that count requests, which depends on the caches' sizes.
func twoMountTests(t *testing.T) (names []string) {
	files, err := filepath.Glob("*_test.go")
	must(t, err)
	test := regexp.MustCompile(`(?ms)^func (Test\w+)\(t \*testing\.T\) \{\n.*?^\}`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		for _, found := range test.FindAllStringSubmatch(string(text), -1) {
			if strings.Contains(found[0], "\tcoherent(t,") && !strings.Contains(found[1], "FewRequests") {
				names = append(names, found[1])
			}
		}
	}
	return names
}

// TestTwoMountsWithMinimalPools runs other tests of this package again, in a process whose clusters have minimalPools.
func TestTwoMountsWithMinimalPools(t *testing.T) {
	needCluster(t)
	if os.Getenv("STRAKE_SUITE_POOLS") == "min" {
		m := sharedMounts(t, layoutProcesses)
		for _, setting := range minimalPools {
			m.checkSetting(t, setting)
		}
		return
	}
	names := []string{"TestDirectAndBufferedWritersAgree", "TestSyncedMappingIsReadOnOtherMounts", "TestWritesOfTwoMountsShareAPage",
		"TestRacingRenamesLeaveNoStaleName"}
	if soak() {
		names = twoMountTests(t)
	}
	pattern := "^(" + t.Name() + "|" + strings.Join(names, "|") + ")$"
	binary, err := strakeBinary()
	must(t, err)
	for _, option := range size([]string{"rw"}, []string{"rw", "writeback"}) {
		cmd := exec.Command(os.Args[0], "-test.run", pattern, "-test.v")
		// The small sizes: the full ones are for pools that move data at full speed.
		cmd.Env = append(os.Environ(), "STRAKE_SUITE_POOLS=min", "STRAKE_SOAK=0", "STRAKE_SUITE_BIN="+binary, "STRAKE_SUITE_MOUNT="+option)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("-o %s: %v\n%s", option, err, out)
		}
		for _, name := range names {
			if !strings.Contains(string(out), "=== RUN   "+name+"\n") {
				t.Errorf("%s has not run", name)
			}
		}
	}
}

// checkSetting waits until a NAME=VALUE is in force on the first mount, or on an OSS if it is a server's.
func (m *mounts) checkSetting(t *testing.T, setting string) {
	name, value, _ := strings.Cut(setting, "=")
	shown := regexp.MustCompile(`(?m)^(max_cached_mb: )?` + value + `$`)
	node := "client"
	if strings.HasPrefix(name, "rpc.") || strings.HasPrefix(name, "ldlm.") || strings.HasPrefix(name, "oss.") {
		node = "oss0"
	}
	must(t, poll(startTimeout, func() error {
		got := m.param(t, node, name)
		if !shown.MatchString(got) {
			return retry("%s of %s is %q, want %s", name, node, got, value)
		}
		return nil
	}))
}

// stall has a server delay the next count requests of an operation, which call(i) causes, until the test ends. They stand for
// requests that wait for another client.
func (m *mounts) stall(t *testing.T, server, op string, count int, call func(i int) error) {
	m.fail(t, server, "delay_request", "3600000", fmt.Sprintf("op:%s+times:%d", op, count))
	var waiting errgroup.Group
	for i := range count {
		waiting.Go(func() error { return call(i) })
	}
	t.Cleanup(func() {
		m.set(t, server, "fail_loc=0")
		must(t, waiting.Wait())
	})
	must(t, poll(time.Minute, func() error {
		if n := m.failed(t, server, 0); n < count {
			return retry("%d of %d requests are delayed", n, count)
		}
		return nil
	}))
}

// A recall waits for the calls that use its lock, and for its dirty data. They must not need what the requests hold that may be waiting for a recall.
func TestCallsUnderALockNeedNothingThatWaitersHold(t *testing.T) {
	m := faulty(t, 2)
	m.set(t, "client", "osc.*.max_dirty_mb=1", "osc.*.max_rpcs_in_flight=8", "mdc.*.max_rpcs_in_flight=1")
	open := func(t *testing.T, path string, flags int) *os.File {
		f, err := os.OpenFile(path, flags, 0o644)
		must(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	// locked returns a directory on the first OST, and a file in it whose write lock the first mount holds.
	locked := func(t *testing.T) (string, *os.File) {
		dir := m.folder(t)
		m.lfs(t, "setstripe", "-c", "1", "-i", "0", dir)
		f := open(t, dir+"/locked", os.O_CREATE|os.O_WRONLY)
		_, err := f.WriteString("first")
		must(t, err)
		must(t, f.Sync())
		return dir, f
	}
	writeBack := func(t *testing.T, f *os.File) {
		within(t, 30*time.Second, "a write and a close under a cached lock", func() error {
			if _, err := f.WriteString("second"); err != nil {
				return err
			}
			return f.Close()
		})
	}
	t.Run("slots at an OST", func(t *testing.T) {
		const slots = 8
		dir, f := locked(t)
		var others []*os.File
		for i := range slots {
			others = append(others, open(t, fmt.Sprint(dir, "/", i), os.O_CREATE|os.O_WRONLY))
		}
		m.stall(t, "oss0", "ldlm_enqueue", slots, func(i int) error {
			_, err := others[i].WriteString("x")
			return err
		})
		writeBack(t, f)
	})
	t.Run("dirty memory", func(t *testing.T) {
		dir, f := locked(t)
		direct := open(t, dir+"/lockless", os.O_CREATE|os.O_WRONLY|unix.O_DIRECT)
		aligned, err := unix.Mmap(-1, 0, 1<<20, unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANON)
		must(t, err)
		t.Cleanup(func() { must(t, unix.Munmap(aligned)) })
		m.stall(t, "oss0", "write", 1, func(int) error {
			_, err := direct.Write(aligned)
			return err
		})
		writeBack(t, f)
	})
	t.Run("slots at the MDT", func(t *testing.T) {
		dirs := m.folders(t)
		shell(t, dirs[1], "touch other; head -c 60000 /dev/zero >small")
		f := open(t, dirs[0]+"/small", os.O_RDONLY)
		other := open(t, dirs[0]+"/other", os.O_RDONLY)
		shell(t, dirs[1], "printf x | dd of=small conv=notrunc,fsync")
		must(t, unix.Fstat(int(f.Fd()), new(unix.Stat_t)))
		m.stall(t, "mds", "sync", 1, func(int) error { return other.Sync() })
		within(t, 30*time.Second, "a read of data on the MDT", func() error {
			_, err := f.ReadAt(make([]byte, 1), 0)
			return err
		})
	})
}
