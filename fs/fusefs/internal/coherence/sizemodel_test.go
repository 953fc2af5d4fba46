package coherence

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"
)

// explore visits every interleaving of a workload. It returns the faults that it finds, and the number of states.
func explore(d design, work workload) (found map[fault]bool, states int) {
	found = map[fault]bool{}
	worlds := []world{newWorld(d, work)}
	index := map[world]int{worlds[0]: 0}
	predecessors := [][]int{nil}
	var ends []int
	for i := 0; i < len(worlds); i++ {
		w := worlds[i]
		if w.fault != "" {
			found[w.fault] = true
		}
		if w.fault != "" || w.ended() {
			ends = append(ends, i)
			continue
		}
		for _, next := range w.successors() {
			j, seen := index[next]
			if !seen {
				j = len(worlds)
				index[next] = j
				worlds = append(worlds, next)
				predecessors = append(predecessors, nil)
			}
			predecessors[j] = append(predecessors[j], i)
		}
	}
	if countReaching(ends, predecessors) < len(worlds) { // A READ that waits goes in circles, so being stuck is no dead end.
		found[stuck] = true
	}
	return found, len(worlds)
}

// countReaching counts the states from which one of the goals can be reached.
func countReaching(goals []int, predecessors [][]int) (count int) {
	seen := make([]bool, len(predecessors))
	for len(goals) > 0 {
		state := goals[0]
		goals = goals[1:]
		if !seen[state] {
			seen[state] = true
			count++
			goals = append(goals, predecessors[state]...)
		}
	}
	return count
}

func randomWorkload(rng *rand.Rand) workload {
	size := func() int { return rng.IntN(modelSize + 1) }
	start := rng.IntN(modelSize)
	return workload{
		size: size(), readPage: rng.IntN(modelSize / modelPage), writeStart: start, writeEnd: start + 1 + rng.IntN(modelSize-start),
		ownTruncate: size(), otherTruncates: [2]int{size(), size()}, cached: rng.IntN(2) == 0,
	}
}

func TestModelOfTheRuleForTruncates(t *testing.T) {
	seed, err := strconv.ParseUint(os.Getenv("STRAKE_SEED"), 10, 64)
	if err != nil {
		seed = uint64(time.Now().UnixNano())
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	total := 0
	for range pick(testing.Short(), 10, 1000) {
		work := randomWorkload(rng)
		found, states := explore(design{}, work)
		if len(found) > 0 {
			t.Fatalf("STRAKE_SEED=%d: %+v: %v", seed, work, found)
		}
		total += states
	}
	t.Logf("STRAKE_SEED=%d: %d states", seed, total)
}

// TestModelFindsTheFaultsOfOtherDesigns shows that each part of the rules is needed.
func TestModelFindsTheFaultsOfOtherDesigns(t *testing.T) {
	extends := workload{size: 3, writeEnd: 4, ownTruncate: 3}
	overwrites := workload{size: 4, writeEnd: 2, ownTruncate: 4, otherTruncates: [2]int{1, 1}}
	grows := workload{size: 1, writeEnd: 2, ownTruncate: 1, otherTruncates: [2]int{1, 1}, cached: true}
	for name, c := range map[string]struct {
		design design
		work   workload
		want   fault
	}{
		"no pause, and the READ waits":               {design{noNotice: true}, extends, stuck},
		"no pause, and the READ is answered":         {design{noNotice: true, padsRead: true}, extends, falseZero},
		"no pause, and a cut without the lock":       {design{noNotice: true, cutsUnlocked: true}, overwrites, zeroedData},
		"a recall waits for a READ that waits":       {design{recallWaitsForRead: true}, extends, stuck},
		"a queued truncate is waited for":            {design{queuedIsNotReady: true}, extends, stuck},
		"the size grows while a reader has its page": {design{growsUnderReader: true}, grows, falseZero},
	} {
		if found, _ := explore(c.design, c.work); !found[c.want] {
			t.Errorf("%s: found %v, want %q", name, found, c.want)
		}
		if found, _ := explore(design{}, c.work); len(found) > 0 {
			t.Errorf("%s: with the product's design found %v", name, found)
		}
	}
}
