package suite

import (
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// awaitDelayed waits until the first fail point of a node has been triggered so often.
func (m *mounts) awaitDelayed(t *testing.T, node string, count int) {
	t.Helper()
	must(t, poll(time.Minute, func() error {
		if n := m.failed(t, node, 0); n < count {
			return retry("%d of %d requests have arrived", n, count)
		}
		return nil
	}))
}

// directReads starts so many direct reads of a new file on the first OST.
func (m *mounts) directReads(t *testing.T, count int) *errgroup.Group {
	dir := m.folder(t)
	m.lfs(t, "setstripe", "-c", "1", "-i", "0", dir)
	must(t, os.WriteFile(dir+"/f", make([]byte, count*4096), 0o644))
	f, err := os.OpenFile(dir+"/f", os.O_RDONLY|unix.O_DIRECT, 0)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	aligned, err := unix.Mmap(-1, 0, count*4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	must(t, err)
	t.Cleanup(func() { must(t, unix.Munmap(aligned)) })
	var readers errgroup.Group
	for k := range count {
		readers.Go(func() error {
			_, err := f.ReadAt(aligned[k*4096:][:4096], int64(k)*4096)
			return err
		})
	}
	return &readers
}

func TestManyRequestsInFlight(t *testing.T) {
	t.Parallel()
	const count = 200
	m := faultyWith(t, 1, "nowriteback") // Batches would take one slot.
	t.Run("reads", func(t *testing.T) {
		m.fail(t, "oss0", "delay_request", "3600000", "op:read")
		readers := m.directReads(t, count)
		m.awaitDelayed(t, "oss0", 62)
		m.set(t, "client", "osc.*.max_rpcs_in_flight=256")
		m.awaitDelayed(t, "oss0", count)
		m.set(t, "oss0", "fail_loc=0")
		must(t, readers.Wait())
	})
	// A mkdir that ran twice would fail. The MDT is killed with all slots in use, while some requests have replies and others have none.
	t.Run("changes over a crash", func(t *testing.T) {
		const rounds = 3
		dir := m.folder(t)
		for k := range count {
			must(t, os.Mkdir(fmt.Sprint(dir, "/", k), 0o755))
		}
		m.set(t, "client", "mdc.*.max_rpcs_in_flight=256", "mdc.*.max_mod_rpcs_in_flight=256")
		m.waitCommitted(t)
		m.fail(t, "mds", "delay_request,pause_commit", "3600000,0", fmt.Sprintf("op:create+skip:%d,target:*-MDT0000", count/2))
		var makers errgroup.Group
		for k := range count {
			makers.Go(func() error {
				for round := range rounds {
					if err := os.Mkdir(fmt.Sprint(dir, "/", k, "/", round), 0o755); err != nil {
						return err
					}
				}
				return nil
			})
		}
		m.awaitDelayed(t, "mds", count-count/2/rounds)
		m.crash(t, "mds")
		within(t, time.Minute, "the mkdirs", makers.Wait)
		m.crash(t, "mds") // The replay is of requests from high slots now.
		m.lfs(t, "sync", dir)
		m.node(t, "client").terminate(t)
		m.node(t, "client").again(t)
		must(t, m.waitMounted())
		for k := range count {
			if list, err := os.ReadDir(fmt.Sprint(dir, "/", k)); err != nil || len(list) != rounds {
				t.Errorf("directory %d has %d entries: %v", k, len(list), err)
			}
		}
	})
}

// A server of 0.1.0 or 0.2.0 allows 8 and 16 requests, and disconnects a client that sends more.
func TestServersOfTheBaselinesCapRequestsInFlight(t *testing.T) {
	t.Parallel()
	current, err := strakeBinary()
	must(t, err)
	eachBaselineOf(t, []string{oldestBaseline, groupBaseline}, func(t *testing.T, old, _ string) {
		c := newCluster(t, layoutProcesses, clusterOptions{binary: old, env: []string{"STRAKE_FAULT_INJECTION=on"}})
		m := &mounts{cluster: c, at: c.dirs()}
		c.node(t, "client").terminate(t)
		c.switchBinary(current, "client")
		c.node(t, "client").again(t)
		must(t, c.waitMounted())
		m.set(t, "client", "osc.*.max_rpcs_in_flight=256", "mdc.*.max_mod_rpcs_in_flight=256")
		m.fail(t, "oss0", "delay_request", "5", "op:read")
		must(t, m.directReads(t, 100).Wait())
		for name, want := range map[string]int{
			"osc.*OST0000*.max_rpcs_in_flight": 8, "mdc.*.max_mod_rpcs_in_flight": 16, "osc.*OST0000*.reconnects": 0,
		} {
			if got := m.number(t, "client", name); got != want {
				t.Errorf("%s is %d, want %d", name, got, want)
			}
		}
	})
}
