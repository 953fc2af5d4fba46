package suite

import (
	"debug/buildinfo"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/wire"
)

// linkNext builds a binary that states the next protocol version. It takes the settings of like, so that only the linker has work.
func linkNext(t *testing.T, like string) string {
	info, err := buildinfo.ReadFile(like)
	must(t, err)
	set := map[string]string{"-trimpath": "false"}
	for _, s := range info.Settings {
		set[s.Key] = s.Value
	}
	bin := filepath.Join(t.TempDir(), "strake")
	run(t, moduleRoot(), "env", "CGO_ENABLED="+set["CGO_ENABLED"], "go", "build", "-trimpath="+set["-trimpath"], "-buildvcs=false", "-o", bin,
		fmt.Sprintf("-ldflags=-s -w -X %s/fs/wire.linkedVersion=%d", info.Main.Path, wire.Version+1), ".")
	return bin
}

// TestRollingRestart: every process in turn gives way to a build of the next protocol version, under the torture load. No call fails,
// nobody is evicted, and connections speak the lower version until both ends are new.
func TestRollingRestart(t *testing.T) {
	needCluster(t)
	this, err := strakeBinary()
	must(t, err)
	older, newer, low := os.Getenv("STRAKE_SUITE_OLD_BIN"), this, wire.Version-1
	if older == "" {
		older, newer, low = this, linkNext(t, this), wire.Version
	}
	orders := [][]string{
		{"client", "oss0", "mds", "oss1", "client1"}, // every kind of connection has the newer build at either end once
		{"mds", "oss0", "oss1", "client", "client1"}, // as docs/maintenance.md advises
	}
	for _, order := range orders[:size(1, 2)] {
		t.Run(strings.Join(order, ","), func(t *testing.T) {
			c := newCluster(t, layoutProcesses, clusterOptions{clients: 2, binary: older})
			s := newShifts(t, c, 0)
			speak := func(version int) {
				for _, name := range []string{"mds", "oss0", "oss1"} {
					must(t, poll(startTimeout, func() error {
						if out := c.mustLctl(t, []string{name}, "get_param", "-n", "rpc.server.nodes"); !strings.Contains(out, fmt.Sprintf("protocol=%d ", version)) {
							return retry("%s should speak version %d: %s", name, version, out)
						}
						return nil
					}))
				}
			}
			s.workFor(size(0, 3*time.Second))
			for i, name := range order {
				if i == len(order)-1 {
					speak(low)
				}
				n := c.node(t, name)
				if n.mnt != "" {
					s.rest(slices.Index(s.at, n.mnt))
				}
				n.terminate(t)
				n.args[0] = newer
				n.again(t)
				must(t, c.waitMounted())
				s.workFor(size(0, 3*time.Second))
			}
			speak(low + 1)
			s.rest(0, 1)
			s.verifyEverywhere("at the end")
			for _, n := range c.nodes {
				if log, err := os.ReadFile(n.log); err != nil || strings.Contains(string(log), "evicted: ") || strings.Contains(string(log), "bad request") {
					t.Errorf("%s has evicted or refused somebody (%v):\n%s", n.name, err, log)
				}
			}
			ops, _ := s.operations()
			t.Logf("from version %d to %d: %d operations, the slowest took %v", low, low+1, ops, s.slowest().Round(time.Millisecond))
		})
	}
}
