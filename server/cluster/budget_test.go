//go:build !race

package cluster_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// budget is exactly what one operation costs, on both clients and all servers together. CONTRIBUTING.md says what each column counts.
type budget struct {
	name                              string
	fuse, rpcs, allocs, keys, flushes int
	before, steps                     []step
}

// budgets is the table. A count that has fallen is lowered here in the same commit, so that it cannot rise again unseen.
func budgets() []budget {
	return []budget{
		{name: "create", fuse: 4, rpcs: 1, allocs: 3, keys: 5, flushes: 1, steps: []step{createEmpty}},
		{name: "open", fuse: 3, rpcs: 0, allocs: 1, keys: 0, flushes: 0, before: []step{createEmpty}, steps: []step{openAndClose}},
		{name: "unlink", fuse: 1, rpcs: 1, allocs: 0, keys: 4, flushes: 1, before: []step{createEmpty}, steps: []step{unlinkHere}},
		{name: "hand-over", fuse: 13, rpcs: 6, allocs: 17, keys: 6, flushes: 1, steps: []step{write4KiB, readThere, unlinkThere}},
		{name: "1 MiB file", fuse: 6, rpcs: 6, allocs: 31, keys: 35, flushes: 3, steps: []step{write1MiB}},
	}
}

// budgetFeatures are the kernel features that the columns fuse and rpcs assume: what the kernel may not cache, it asks the client for.
func budgetFeatures() []string {
	return []string{"expire_only", "direct_mmap", "writeback_wait", "prune", "file_handles", "caller_syscall"}
}

// step is some system calls on one file, which two clients see: here and there.
type step byte

const (
	createEmpty  step = iota // create and close
	write4KiB                // create, write and close
	write1MiB                // the same, in one write
	openAndClose             // for reading and writing, as mdtest does
	readThere                // open, read and close
	unlinkHere
	unlinkThere
	nextDir   // makes a directory for the next files; clients learn how one is used
	nextFile  // chooses a new name
	searchDir // checks the permission to search the directory here
	syncBoth
)

func TestBudgetsOfRequestsAndWrites(t *testing.T) {
	m := newMountMeter(t)
	for _, b := range budgets() {
		m.settle(nextDir)
		counts := leastOf(15, func() tally { return m.sample(b) })
		t.Run(b.name, func(t *testing.T) {
			checkBudget(t, counts, "keys", b.keys)
			checkBudget(t, counts, "flushes", b.flushes)
			t.Run("requests", func(t *testing.T) {
				if lacking := m.lacking(budgetFeatures()); len(lacking) > 0 {
					t.Skip("the mount lacks", lacking)
				}
				checkBudget(t, counts, "fuse", b.fuse)
				checkBudget(t, counts, "rpcs", b.rpcs)
			})
		})
	}
}

func TestBudgetsOfAllocations(t *testing.T) {
	m := newAllocMeter(t)
	for _, b := range budgets() {
		m.run(nextDir)
		counts := leastOf(21, func() tally { return m.sample(b) })
		t.Run(b.name, func(t *testing.T) { checkBudget(t, counts, "allocs", b.allocs) })
	}
}

// item is one thing that is counted in a column, such as one kind of request.
type item struct{ column, name string }

type tally map[item]int

func (t tally) minus(earlier tally) tally {
	difference := tally{}
	for i, n := range t {
		if n != earlier[i] {
			difference[i] = n - earlier[i]
		}
	}
	return difference
}

// leastOf gives each item its third lowest count in so many samples. Timers and cold caches add to a sample, and on a loaded host to most
// samples, but what the operation itself needs is in all. The two lowest are left out because a race can spare a sample something.
func leastOf(samples int, sample func() tally) tally {
	counts := map[item][]int{}
	for n := range samples {
		for i, count := range sample() {
			if counts[i] == nil {
				counts[i] = make([]int, samples)
			}
			counts[i][n] = count
		}
	}
	least := tally{}
	for i, list := range counts {
		slices.Sort(list)
		least[i] = list[2]
	}
	maps.DeleteFunc(least, func(_ item, n int) bool { return n == 0 })
	return least
}

// column sums one column, and lists its parts.
func (t tally) column(name string) (sum int, parts string) {
	var lines []string
	for i, n := range t {
		if i.column == name {
			sum += n
			lines = append(lines, fmt.Sprintf("%s: %d", i.name, n))
		}
	}
	slices.Sort(lines)
	return sum, strings.Join(lines, ", ")
}

func checkBudget(t *testing.T, counts tally, column string, want int) {
	t.Helper()
	got, parts := counts.column(column)
	switch {
	case got > want:
		t.Errorf("%s: %d is over the budget of %d", column, got, want)
	case got < want:
		t.Errorf("%s: %d is below the budget of %d: lower that in budget_test.go", column, got, want)
	}
	t.Logf("%s: %s", column, parts)
}
