package suite

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/layout"
)

// roomLoad is the applications of the torture: workers with a model, fsx from both mounts in turn, files in a row, coded files, volumes, and a
// reader of files that are never written.
type roomLoad struct {
	*torture
	seed uint64
	// lasting are the files whose names stay: those of fsx, and the last two, which hold cold.
	lasting []string
	cold    []byte
	coded   *codedFiles
	volumes *roomVolumes

	pauseMu sync.Mutex
	pause   time.Duration // the longest step of fsx or read of the cold file; guarded by pauseMu
}

const coldCodedFile = codedDirectory + "/cold"

func newRoomLoad(t *testing.T, c *cluster, at []string, code layout.Code, seed uint64) *roomLoad {
	l := &roomLoad{
		torture: &torture{cluster: c, t: t, at: at}, seed: seed,
		lasting: []string{"fsx-striped", "fsx-default", "cold", coldCodedFile}, cold: make([]byte, 2<<20),
	}
	l.prepare(seed)
	rand.NewChaCha8([32]byte{}).Read(l.cold)
	c.setstripe(t, filepath.Join(at[0], "fsx-striped"), 2, "64K")
	c.setstripe(t, filepath.Join(at[0], "cold"), 6, "64K")
	must(t, os.WriteFile(filepath.Join(at[0], "cold"), l.cold, 0o644))
	l.prepareCoded(code)
	l.volumes = newRoomVolumes(t, l)
	return l
}

// startAll runs the workers and fsx until stop.
func (l *roomLoad) startAll() (stop func()) {
	stopWorkers := l.start(size(150*time.Millisecond, 20*time.Millisecond))
	var over atomic.Bool
	for i, name := range l.lasting[:2] {
		x := newExerciser(l.t, filepath.Join(l.at[0], name), l.seed+uint64(i))
		x.sync = true
		x.failovers = true
		l.wait.Go(func() {
			defer x.close()
			if err := l.exercise(x, name, &over); err != nil {
				l.fail(fmt.Errorf("%s: %w\n%s", name, err, strings.Join(x.trace, "\n")))
			}
		})
	}
	clients := slices.DeleteFunc(slices.Clone(l.nodes), func(n *node) bool { return !slices.Contains(l.at, n.mnt) })
	l.wait.Go(func() { l.watchCalls(clients, &over) })
	l.wait.Go(func() { l.runCoded(&over) })
	l.wait.Go(func() { l.volumes.run(&over) })
	l.wait.Go(func() {
		for round := 0; !over.Load(); round++ {
			if err := l.copyFiles(round); err != nil {
				l.fail(fmt.Errorf("files in a row: %w", err))
				return
			}
			time.Sleep(size(time.Second, 200*time.Millisecond))
		}
	})
	return func() {
		over.Store(true)
		stopWorkers()
	}
}

func (l *roomLoad) exercise(x *exerciser, name string, over *atomic.Bool) error {
	for !over.Load() {
		x.path = filepath.Join(l.at[x.rng.IntN(2)], name) // for appends, and from the next open on
		began := time.Now()
		if err := x.step(); err != nil {
			return err
		}
		l.notePause("fsx on "+name, began)
		time.Sleep(size(150*time.Millisecond, 30*time.Millisecond))
	}
	return x.verify()
}

// copyFiles writes a few large files in a row on the write-back mount. The other mount reads and removes them.
func (l *roomLoad) copyFiles(round int) error {
	const files = 3
	dir, content := fmt.Sprint("copies", round), l.cold[round%1000:][:100_000]
	err := os.Mkdir(filepath.Join(l.at[1], dir), 0o755)
	for i := 0; i < files && err == nil; i++ {
		err = os.WriteFile(filepath.Join(l.at[1], dir, fmt.Sprint(i)), content, 0o644)
	}
	for i := 0; i < files && err == nil; i++ {
		var got []byte
		if got, err = os.ReadFile(filepath.Join(l.at[0], dir, fmt.Sprint(i))); err == nil {
			err = differ(got, content, 0)
		}
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(l.at[0], dir))
}

func (l *roomLoad) notePause(what string, began time.Time) {
	if took := time.Since(began); took > pauseLimit {
		l.t.Logf("%s has taken %v, from %s", what, took, began.Format("15:04:05.000"))
	}
	l.pauseMu.Lock()
	defer l.pauseMu.Unlock()
	l.pause = max(l.pause, time.Since(began))
}

// takePause returns the longest call that has ended since the last time.
func (l *roomLoad) takePause() time.Duration {
	l.pauseMu.Lock()
	defer l.pauseMu.Unlock()
	longest := l.pause
	l.pause = 0
	for _, w := range l.workers {
		took := time.Duration(w.slowest.Swap(0))
		if took > pauseLimit {
			l.t.Logf("a call of worker %d has taken %v, %s", w.index, took, w.slowestCalls.Load())
		}
		longest = max(longest, took)
	}
	return longest.Round(time.Millisecond)
}

// goesOn waits until reads and writes have made progress on both mounts.
func (l *roomLoad) goesOn() {
	for _, at := range l.at {
		for _, name := range l.lasting[2:] {
			began := time.Now()
			must(l.t, differ(readPastCache(l.t, filepath.Join(at, name)), l.cold, 0))
			l.notePause("the read of "+name, began)
		}
	}
	l.progress(size[int64](8, 30))
}

// verifyCopies compares the copies of the lasting files. Its error asks poll for a retry.
func (l *roomLoad) verifyCopies() error {
	out, err := output(l.at[1], append([]string{l.toolBinary(l.t), "lfs", "mirror", "verify", "-v"}, l.lasting...)...)
	if err != nil {
		return retry("lfs mirror verify: %v: %s", err, out)
	}
	return nil
}

// recordHistory runs fault while both mounts work on the same files, and checks that what they saw is linearizable.
func (l *roomLoad) recordHistory(rnd *rand.Rand, fault func()) {
	w := newWorld(l.t, &mounts{cluster: l.cluster, at: l.at}, true)
	w.limit = tortureStall
	w.pause = size(150*time.Millisecond, 30*time.Millisecond)
	defer w.over.Store(true)
	var workers sync.WaitGroup
	for i, root := range w.roots {
		k := &worker{world: w, id: i, mount: i, root: root, rng: rand.New(rand.NewPCG(rnd.Uint64(), 0)), held: -1}
		workers.Go(func() { k.run(math.MaxInt) })
	}
	fault()
	w.over.Store(true)
	within(l.t, tortureStall, "the end of the history", func() error { workers.Wait(); return nil })
	w.verify()
}
