package suite

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// rewrittenMost is the longest write of the tests in this file.
var rewrittenMost = 5 * os.Getpagesize()

// rewrite writes a random number of x from offset 0 on. A file that is only rewritten and emptied never has a zero.
func rewrite(f *os.File, rng *rand.Rand) error {
	_, err := f.WriteAt(bytes.Repeat([]byte("x"), 1+rng.IntN(rewrittenMost)), 0)
	return err
}

func readsNoZero(f *os.File, rng *rand.Rand) error {
	b := make([]byte, 1+rng.IntN(rewrittenMost))
	n, err := unix.Pread(int(f.Fd()), b, 0)
	if err != nil {
		return fmt.Errorf("read of %s: %w", f.Name(), err)
	}
	if at := bytes.IndexByte(b[:n], 0); at >= 0 {
		return fmt.Errorf("%s: byte %d of %d is a zero that nobody has written", f.Name(), at, n)
	}
	return nil
}

// rewritesBesideTruncates: the first mount reads and extends a file through the page cache, while both mounts empty it.
func rewritesBesideTruncates(t *testing.T, m *mounts, a, b string) {
	cached := openFile(t, filepath.Join(a, "f"), unix.O_RDWR|unix.O_CREAT)
	other := openFile(t, filepath.Join(b, "f"), unix.O_RDWR)
	var tasks []func() error
	s := seed(t)
	add := func(pause time.Duration, call func(*rand.Rand) error) {
		rng := rand.New(rand.NewPCG(s, uint64(len(tasks))))
		tasks = append(tasks, until(3*raceRun, func(int) error {
			time.Sleep(time.Duration(rng.Int64N(int64(pause) + 1))) // Without pauses the file would always be empty.
			return call(rng)
		}))
	}
	for range 2 {
		add(0, func(rng *rand.Rand) error { return readsNoZero(cached, rng) })
		add(time.Millisecond, func(rng *rand.Rand) error { return rewrite(cached, rng) })
	}
	add(20*time.Millisecond, func(*rand.Rand) error { return cached.Truncate(0) })
	add(2*time.Millisecond, func(*rand.Rand) error { return other.Truncate(0) })
	add(10*time.Millisecond, func(*rand.Rand) error { return openClose(other.Name(), unix.O_WRONLY|unix.O_TRUNC) })
	m.unpunished(t, func() { together(t, 3*raceRun+3*callLimit, tasks...) })
}

// preemptedReadersOfARewrittenFile: a truncate takes the last page from under its readers, and the file then grows beyond its old end.
func preemptedReadersOfARewrittenFile(t *testing.T, _ *mounts, a, b string) {
	const readers = 48
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(readers + 2)) // The kernel has to choose among the readers, not the runtime.
	record := bytes.Repeat([]byte("x"), 100)
	read := func(fd int, buf []byte, offset int64, _ [2]int) (int, error) { return unix.Pread(fd, buf, offset) }
	truncates := []func(here, there *os.File) error{
		func(here, _ *os.File) error { return here.Truncate(0) },
		func(here, _ *os.File) error { return openClose(here.Name(), unix.O_WRONLY|unix.O_TRUNC) },
		func(_, there *os.File) error { return there.Truncate(0) },
	}
	for round, began := 0, time.Now(); round < len(truncates) || time.Since(began) < raceRun; round++ {
		name := fmt.Sprint("/", round)
		must(t, os.WriteFile(a+name, record, 0o644))
		here := openFile(t, a+name, unix.O_RDWR)
		there := openFile(t, b+name, unix.O_RDWR)
		var rewritten atomic.Bool
		var started sync.WaitGroup
		var tasks errgroup.Group
		for range readers {
			started.Add(1)
			tasks.Go(func() error { return readUntil(int(here.Fd()), read, started.Done, &rewritten) })
		}
		started.Wait()
		truncated := truncates[round%len(truncates)](here, there)
		_, wrote := here.WriteAt(bytes.Repeat(record, 2), 0)
		rewritten.Store(true)
		must(t, errors.Join(truncated, wrote, tasks.Wait()))
	}
}

// TestReadsAndStoresBesideTruncates: a truncate holds back a mapped page that a recall waits for, while a short READ waits for that truncate.
// The stores may be refused (docs/design-kernel.md, "Stores during a truncate"), but every call ends.
func TestReadsAndStoresBesideTruncates(t *testing.T) {
	if !soak() {
		t.Skip("the three calls take many seconds to meet: make soak")
	}
	m := newMounts(t, 2)
	defer m.quitAfterFailure(t)
	dirs := m.folders(t)
	must(t, os.WriteFile(filepath.Join(dirs[0], "f"), make([]byte, rewrittenMost), 0o644))
	cached := openFile(t, filepath.Join(dirs[0], "f"), unix.O_RDWR)
	other := openFile(t, filepath.Join(dirs[1], "f"), unix.O_RDWR)
	zeros := openFile(t, "/dev/zero", unix.O_RDONLY)
	page, err := unix.Mmap(int(cached.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	defer func() { must(t, unix.Munmap(page)) }()
	const duration = time.Minute
	// The kernel makes the store, since a goroutine that waits in a page fault would stop the garbage collector.
	store := func(int) error {
		_, err := zeros.Read(page[:1])
		return err
	}
	read := func(int) error {
		_, err := unix.Pread(int(cached.Fd()), make([]byte, rewrittenMost), 4096)
		return err
	}
	m.unpunished(t, func() {
		together(t, duration+3*callLimit, until(duration, store), until(duration, read), until(duration, read),
			until(duration, func(int) error { return cached.Truncate(int64(rewrittenMost)) }),
			until(duration, func(int) error { return other.Truncate(4096) }))
	})
}

// appendsBesideTruncatingOpens is ": >f" beside ">>f" and a reader, on one mount.
func appendsBesideTruncatingOpens(t *testing.T, _ *mounts, a, _ string) {
	appender := openFile(t, filepath.Join(a, "f"), unix.O_WRONLY|unix.O_APPEND|unix.O_CREAT)
	reader := openFile(t, appender.Name(), unix.O_RDONLY)
	rng := rand.New(rand.NewPCG(seed(t), 0))
	record := bytes.Repeat([]byte("x"), 300)
	together(t, raceRun+3*callLimit,
		until(raceRun, func(int) error { return readsNoZero(reader, rng) }),
		until(raceRun, func(int) error {
			_, err := appender.Write(record)
			return err
		}),
		until(raceRun, func(int) error {
			time.Sleep(time.Millisecond) // Without a pause the file would always be empty.
			return openClose(appender.Name(), unix.O_WRONLY|unix.O_TRUNC)
		}))
}
