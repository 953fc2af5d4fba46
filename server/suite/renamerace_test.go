package suite

import (
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestRacingRenamesLeaveNoStaleName: a kernel moves its cached names after a rename, also when another mount has changed what they lead to.
func TestRacingRenamesLeaveNoStaleName(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		roots, r := m.folders(t), rand.New(rand.NewPCG(seed(t), 0))
		for began, round := time.Now(), 0; !t.Failed() && time.Since(began) < size(3*time.Second, 2*time.Minute); round++ {
			dir := fmt.Sprint("/", round, "/") // In a directory that has lost names, a mount caches none for a while.
			raceRenames(t, r, []string{roots[0] + dir, roots[1] + dir}, roots[2]+dir, round%2 == 1)
		}
	})
}

// raceRenames makes a directory, renames its files through all racers at once, and compares what they see then with what the witness sees.
func raceRenames(t *testing.T, r *rand.Rand, racers []string, witness string, linked bool) {
	names, maker := []string{"a", "b", "c"}, racers[0]
	must(t, os.Mkdir(maker, 0o755))
	for _, n := range names {
		if must(t, os.WriteFile(maker+n, nil, 0o644)); linked {
			must(t, os.Link(maker+n, maker+n+"2"))
		}
	}
	inodes := func(dir string) (list [6]uint64) {
		for i, n := range append(names, "a2", "b2", "c2") {
			var st unix.Stat_t
			if err := unix.Lstat(dir+n, &st); err != unix.ENOENT {
				must(t, err)
			}
			list[i] = st.Ino
		}
		return list
	}
	for _, dir := range racers {
		inodes(dir)
	}
	var g sync.WaitGroup
	var calls []string
	for _, dir := range racers {
		order, flags := r.Perm(len(names)), []uint{0, unix.RENAME_EXCHANGE, unix.RENAME_EXCHANGE}[r.IntN(3)]
		from, to := dir+names[order[0]], dir+names[order[1]]
		calls = append(calls, fmt.Sprintf("%s to %s with flags %d", names[order[0]], names[order[1]], flags))
		g.Go(func() {
			if err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, flags); err != nil && err != unix.ENOENT {
				t.Errorf("rename %s to %s: %v", from, to, err)
			}
		})
	}
	g.Wait()
	for _, dir := range racers {
		if got, want := inodes(dir), inodes(witness); got != want {
			t.Errorf("after %q, %s has the inodes %x, and a third mount %x", calls, dir, got, want)
		}
	}
}
