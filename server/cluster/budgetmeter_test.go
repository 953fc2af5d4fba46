//go:build !race

package cluster_test

import (
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/stats"
)

// mountMeter counts the requests, keys and flushes of steps on two mounts of a cluster.
type mountMeter struct {
	t                *testing.T
	run              func(step)
	clients, servers []*stats.Registry
}

func newMountMeter(t *testing.T) *mountMeter {
	c := newCluster(t, clusterOptions{domains: []string{"a", "b"}})
	m := &mountMeter{t: t, servers: []*stats.Registry{c.stats, c.osses[0].Stats, c.osses[1].Stats}}
	var dirs []string
	for range 2 {
		reg := stats.NewRegistry()
		mount := c.kernelMountWith(reg)
		t.Cleanup(func() { must(t, unmount(t, mount)) })
		m.clients = append(m.clients, reg)
		dirs = append(dirs, mount.Dir())
	}
	m.run = startSteps(t, dirs[0], dirs[1])
	return m
}

// lacking returns those of the kernel features that the mounts do not have.
func (m *mountMeter) lacking(features []string) []string {
	words := strings.Fields(strings.ReplaceAll(statsEntry(m.t, m.clients[0], "llite.*.kernel_features").Text(), ":", ""))
	return slices.DeleteFunc(features, func(feature string) bool {
		at := slices.Index(words, feature)
		if at < 0 {
			m.t.Errorf("no kernel feature is named %s", feature)
		}
		return words[at+1] == "yes"
	})
}

// sample runs one operation on a new file. Its keys and flushes include those of a sync after it, and its requests do not.
func (m *mountMeter) sample(b budget) tally {
	m.settle(nextFile)
	m.settle(b.before...)
	m.settle(syncBoth)
	// After a create or an unlink some kernels ask for the directory's mode again, and others keep it (fuse_dir_changed).
	// That GETATTR comes here, so that one table holds for both kinds.
	m.settle(searchDir)
	requests, writes := m.requests(), m.writes()
	m.settle(b.steps...)
	counts := m.requests().minus(requests)
	m.settle(syncBoth)
	for i, n := range m.writes().minus(writes) {
		counts[i] = n
	}
	return counts
}

// settle runs steps, each when the one before has no request left. Else the counts would depend on which requests overtake each other.
func (m *mountMeter) settle(steps ...step) {
	for _, s := range steps {
		m.run(s)
		until(m.t, "the end of a step's requests", m.idle)
	}
}

// idle reports whether the kernel has released every file, the MDT has heard of that, and no request is queued or under way.
func (m *mountMeter) idle() bool {
	r := m.requests()
	return r[item{"fuse", "close"}] == r[item{"fuse", "open"}]+r[item{"fuse", "create"}] &&
		m.sum(m.servers, "mdt.*.open_files") == m.sum(m.clients, "llite.*.cached_opens") &&
		m.sum(m.clients, "mdc.*.queued_reports", "mdc.*.rpcs_in_flight", "osc.*.rpcs_in_flight") == 0
}

func (m *mountMeter) requests() tally {
	all := tally{}
	for _, e := range m.entries(m.clients, "llite.*.stats") {
		for _, f := range e.Figures() {
			if op := f.Labels[0].Value; f.Name == "samples_total" && !strings.HasSuffix(op, "_bytes") {
				all[item{"fuse", op}] += int(f.Value)
			}
		}
	}
	// Timers send these. A cancel travels in another request if one leaves in time.
	timed := []string{"ping", "statfs", "prove", "report", "config", "ldlm_cancel"}
	for _, e := range m.entries(m.servers, "rpc.server.stats.*") {
		if h, _ := e.Histogram(); !slices.Contains(timed, lastElement(e.Path)) {
			all[item{"rpcs", lastElement(e.Path)}] += int(h.Count)
		}
	}
	for _, e := range m.entries(m.clients, "ldlm.namespaces.*.ldlm_*_callback") {
		n, _ := e.Value()
		all[item{"rpcs", lastElement(e.Path)}] += int(n)
	}
	return all
}

func (m *mountMeter) writes() tally {
	all := tally{}
	for column, patterns := range map[string][]string{
		"keys":    {"osd-strake.*.table_*.puts", "osd-strake.*.table_*.deletes"},
		"flushes": {"osd-strake.*.txg_commits", "osd-strake.*.flushes"},
	} {
		for _, e := range m.entries(m.servers, patterns...) {
			target, name, _ := strings.Cut(strings.TrimPrefix(e.Path, "osd-strake.strake-"), ".")
			if strings.HasPrefix(name, "table_reply_slots.") { // Requests that overlap take different slots.
				continue
			}
			n, _ := e.Value()
			all[item{column, target[:len("OST")] + " " + name}] += int(n) // Files go to the OSTs in turn.
		}
	}
	return all
}

func lastElement(statsPath string) string { return strings.TrimPrefix(path.Ext(statsPath), ".") }

// entries are the figures that match the patterns, each of which must match one at least.
func (m *mountMeter) entries(registries []*stats.Registry, patterns ...string) (found []stats.Entry) {
	for _, pattern := range patterns {
		before := len(found)
		for _, r := range registries {
			must(m.t, r.Walk(pattern, func(e stats.Entry) error {
				found = append(found, e)
				return nil
			}))
		}
		if len(found) == before {
			m.t.Fatalf("no figure is named %s", pattern)
		}
	}
	return found
}

func (m *mountMeter) sum(registries []*stats.Registry, patterns ...string) (sum int64) {
	for _, e := range m.entries(registries, patterns...) {
		n, _ := e.Value()
		sum += n
	}
	return sum
}
