package suite

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	costRounds = 5
	costFiles  = 5000
	costMiB    = 256
	costWrites = 200
	// costNewMiB is for a new stream. One of a second is too short to tell its rate from the disk's noise.
	costNewMiB = 1024
)

// costSide is one of two equal clusters, of which the second has 24 snapshots.
type costSide struct {
	*cluster
	b         *testing.B
	snapshots []string
	rates     map[string][]float64
}

// time notes the rate of some work, with the sync that ends it.
func (s *costSide) time(name string, amount float64, work func()) {
	s.lfs(s.b, "sync", s.mnt)
	began := time.Now()
	work()
	s.lfs(s.b, "sync", s.mnt)
	s.rates[name] = append(s.rates[name], amount/time.Since(began).Seconds())
}

// next makes a snapshot, if this side has any, and returns the root that has what is there now.
func (s *costSide) next() string {
	if s.snapshots == nil {
		return s.mnt
	}
	name := fmt.Sprint(len(s.snapshots))
	s.makeSnapshot(s.b, name)
	s.snapshots = append(s.snapshots, name)
	return inSnapshot(s.mnt, name)
}

func (s *costSide) round(n int) {
	b, dir := s.b, fmt.Sprint("round", n)
	live := filepath.Join(s.mnt, dir)
	must(b, os.Mkdir(live, 0o755))
	s.next() // The directory is in a snapshot, so its new entries leave images.
	each := func(root string, do func(path string) error) {
		for k := range costFiles {
			must(b, do(fmt.Sprint(root, "/", dir, "/file", k)))
		}
	}
	content := pattern(dir, 1<<20)
	s.time("creates", costFiles, func() { each(s.mnt, func(path string) error { return os.WriteFile(path, content[:4096], 0o644) }) })
	stream := func(path string, mib int) {
		f, err := os.Create(path)
		for i := 0; i < mib && err == nil; i++ {
			_, err = f.Write(content)
		}
		must(b, errors.Join(err, f.Close()))
	}
	stream(live+"/stream", costMiB)
	s.time("stream", costNewMiB, func() { stream(live+"/new", costNewMiB) })
	must(b, os.Remove(live+"/new"))

	root := s.next()
	s.node(b, "client").terminate(b)
	s.node(b, "client").again(b)
	must(b, s.waitMounted())
	s.time("read-stream", costMiB, func() {
		f, err := os.Open(filepath.Join(root, dir, "stream"))
		must(b, err)
		_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{f}, make([]byte, 1<<20))
		must(b, errors.Join(err, f.Close()))
	})
	s.time("read-files", costFiles, func() { run(b, root, "sh", "-c", "tar -cf - "+dir+" --exclude stream | cat >/dev/null") })

	s.time("unlinks", costFiles, func() { each(s.mnt, unix.Unlink) })
	s.time("creates-empty", costFiles, func() { each(s.mnt, func(path string) error { return os.WriteFile(path, nil, 0o644) }) })
	s.next()
	s.time("unlinks-empty", costFiles, func() { each(s.mnt, unix.Unlink) })

	f, err := os.OpenFile(live+"/stream", os.O_WRONLY|syscall.O_DSYNC, 0)
	must(b, err)
	s.time("overwrite-4K", costWrites, func() {
		for _, block := range rand.Perm(costMiB << 8)[:costWrites] {
			_, err := f.WriteAt(content[:4096], int64(block)<<12)
			must(b, err)
		}
	})
	must(b, f.Close())
	s.time("overwrite-stream", costMiB, func() {
		run(b, live, "dd", "if=/dev/zero", "of=stream", "bs=1M", fmt.Sprint("count=", costMiB), "conv=notrunc", "status=none")
	})
}

// BenchmarkSnapshotCosts compares the rates with 24 snapshots or more to those without, in rounds that take turns.
func BenchmarkSnapshotCosts(b *testing.B) {
	var sides [2]*costSide
	for i := range sides {
		sides[i] = &costSide{cluster: newCluster(b, layoutProcesses, clusterOptions{tls: true}), b: b, rates: map[string][]float64{}}
		sides[i].mustLctl(b, []string{"mds"}, "set_param", "-P", "osc.*.near_reads=0")
	}
	sides[1].snapshots = []string{}
	for range 23 {
		sides[1].next()
	}
	for i := range 2 * costRounds {
		sides[(i+i/2)%2].round(i / 2)
	}
	for name, without := range sides[0].rates {
		with := sides[1].rates[name]
		b.Logf("%s: without %.0f, with %.0f", name, without, with)
		b.ReportMetric(medianOf(with)/medianOf(without), name+"-ratio")
	}
}

// BenchmarkSnapshotPause measures how long a snapshot takes, and the longest call of an application meanwhile. The file system has a
// million files, and three hosts with two copies. The load creates small files, streams, and overwrites a large file.
func BenchmarkSnapshotPause(b *testing.B) {
	g := newThreeHosts(b, clusterOptions{}, "")
	g.fill(envCount(b, "STRAKE_SUITE_FILES", 1_000_000))
	content := pattern("load", 1<<20)
	stream, err := os.Create(g.mnt + "/stream")
	must(b, err)
	table, err := os.OpenFile(g.mnt+"/table", os.O_CREATE|os.O_WRONLY|syscall.O_DSYNC, 0o644)
	must(b, errors.Join(err, table.Truncate(256<<20)))
	var over atomic.Bool
	var longest atomic.Int64
	var load sync.WaitGroup
	for _, step := range []func(i int) error{
		func(i int) error { return os.WriteFile(fmt.Sprint(g.mnt, "/small", i), content[:4096], 0o644) },
		func(int) error { _, err := stream.Write(content); time.Sleep(20 * time.Millisecond); return err },
		func(int) error { _, err := table.WriteAt(content[:8192], rand.Int64N(32<<10)<<13); return err },
	} {
		load.Go(func() {
			for i := 0; !over.Load(); i++ {
				began := time.Now()
				if err := step(i); err != nil {
					b.Error(err)
					return
				}
				longest.Store(max(longest.Load(), int64(time.Since(began))))
			}
		})
	}
	var took, paused, usual []float64
	leader := g.leader()
	for i := range 10 {
		longest.Store(0)
		time.Sleep(2 * time.Second)
		usual = append(usual, time.Duration(longest.Swap(0)).Seconds())
		began := time.Now()
		g.ctl(leader, "snapshot_create", "-n", fmt.Sprint(i))
		took = append(took, time.Since(began).Seconds())
		time.Sleep(time.Second)
		paused = append(paused, time.Duration(longest.Load()).Seconds())
	}
	over.Store(true)
	load.Wait()
	must(b, errors.Join(stream.Close(), table.Close()))
	b.Logf("took %.2f s; longest calls %.2f s, and between snapshots %.2f s", took, paused, usual)
	b.ReportMetric(slices.Max(took), "s/snapshot")
	b.ReportMetric(slices.Max(paused), "s/pause")
}
