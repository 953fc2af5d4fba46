package suite

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// The cases of this file belong to runKernelCases.

// mappedByte reads one byte of a mapping by a system call, which fails with EFAULT where a load would raise SIGBUS.
func mappedByte(mapping []byte, at int) (byte, error) {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return 0, err
	}
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	if _, err := unix.Write(pipe[1], mapping[at:at+1]); err != nil {
		return 0, err
	}
	got := []byte{0}
	_, err := unix.Read(pipe[0], got)
	return got[0], err
}

// growthWitness is a call that could tell an application that another mount has extended a file and changed its first byte.
type growthWitness struct {
	name string
	call func(fd int, mapping []byte) error
}

func growthWitnesses() []growthWitness {
	return []growthWitness{
		{"a page fault", func(_ int, mapping []byte) error {
			_, err := mappedByte(mapping, 0)
			return err
		}},
		{"pread", func(fd int, _ []byte) error {
			_, err := unix.Pread(fd, make([]byte, 1), 0)
			return err
		}},
		{"flock", func(fd int, _ []byte) error {
			return errors.Join(unix.Flock(fd, unix.LOCK_SH), unix.Flock(fd, unix.LOCK_UN))
		}},
		{"F_SETLK", func(fd int, _ []byte) error {
			return unix.FcntlFlock(uintptr(fd), unix.F_SETLK, &unix.Flock_t{Type: unix.F_RDLCK})
		}},
		{"F_GETLK", func(fd int, _ []byte) error {
			return unix.FcntlFlock(uintptr(fd), unix.F_GETLK, &unix.Flock_t{Type: unix.F_RDLCK})
		}},
		{"SEEK_HOLE", func(fd int, _ []byte) error {
			_, err := unix.Seek(fd, 0, unix.SEEK_HOLE)
			return err
		}},
		{"fstat", func(fd int, _ []byte) error { return unix.Fstat(fd, new(unix.Stat_t)) }},
	}
}

// growthReachesMappings: one mount maps more than a file has, as LMDB does, and the other one extends the file. After any call that could tell of
// that, the new bytes are in the mapping.
func growthReachesMappings(t *testing.T, _ *mounts, a, b string) {
	const step = 24 << 10
	witnesses := growthWitnesses()
	for name, flags := range map[string]int{"/read": unix.O_RDONLY, "/write": unix.O_RDWR, "/direct": unix.O_RDONLY | unix.O_DIRECT} {
		must(t, os.WriteFile(a+name, make([]byte, step), 0o644))
		reader := openFile(t, b+name, flags)
		mapping := mapShared(t, reader, (len(witnesses)+1)*step, unix.PROT_READ)
		writer := openFile(t, a+name, unix.O_WRONLY)
		for i, witness := range witnesses {
			mark := []byte{byte(i + 1)}
			end := (i + 2) * step
			_, err := writer.WriteAt(bytes.Repeat(mark, step), int64(end-step))
			must(t, err)
			_, err = writer.WriteAt(mark, 0)
			must(t, err)
			must(t, witness.call(int(reader.Fd()), mapping))
			if got, err := mappedByte(mapping, end-1); err != nil || got != mark[0] {
				t.Errorf("%s, after %s: the last byte of the mapping is %d (%v), want %d", name, witness.name, got, err, mark[0])
			}
		}
	}
}

// statOutlastsTheWaitForReaders: a stat that tells of a growth extends the mappings, however long the readers of the old last page are waited for.
// That takes 2 s where the page is mapped and their threads cannot be seen.
func statOutlastsTheWaitForReaders(t *testing.T, _ *mounts, a, b string) {
	end := 3 * os.Getpagesize()
	must(t, os.WriteFile(a+"/f", []byte("x"), 0o644))
	reader := openFile(t, a+"/f", unix.O_RDONLY)
	mapping := mapShared(t, reader, end, unix.PROT_READ)
	_, err := mappedByte(mapping, 0)
	must(t, err)
	_, err = openFile(t, b+"/f", unix.O_WRONLY).WriteAt(bytes.Repeat([]byte("x"), end-1), 1)
	must(t, err)
	info, err := reader.Stat()
	must(t, err)
	if got, err := mappedByte(mapping, end-1); err != nil || got != 'x' {
		t.Errorf("fstat shows a size of %d, and byte %d of the mapping is %d (%v)", info.Size(), end-1, got, err)
	}
}

// tailOfALocalWriter: a file grows past the page cache, while a reader of the same mount follows it through the page cache, as tail -f does.
func tailOfALocalWriter(t *testing.T, _ *mounts, a, _ string) {
	line := bytes.Repeat([]byte("x"), 100)
	must(t, os.WriteFile(a+"/line", line, 0o644))
	source := openFile(t, a+"/line", unix.O_RDONLY)
	write := func(fd int) (int, error) { return unix.Write(fd, line) }
	copyLine := func(fd int) (int, error) {
		return unix.CopyFileRange(int(source.Fd()), new(int64), fd, nil, len(line), 0)
	}
	var steps []func() error
	for _, way := range []struct {
		name   string
		flags  int
		extend func(fd int) (int, error)
	}{{"append", unix.O_APPEND, write}, {"direct", unix.O_DIRECT, write}, {"copy", 0, copyLine}} {
		path := a + "/" + way.name
		for range size(1, 4) {
			steps = append(steps, follower(t, path))
		}
		writer := openFile(t, path, unix.O_WRONLY|way.flags)
		steps = append(steps, func() error {
			_, err := way.extend(int(writer.Fd()))
			return err
		})
	}
	sideBySide(t, steps...)
}

// follower returns a step that reads on in a file without zeros.
func follower(t *testing.T, path string) func() error {
	reader := openFile(t, path, unix.O_RDONLY|unix.O_CREAT)
	buf := make([]byte, 8192)
	return func() error {
		n, err := reader.Read(buf)
		if err := noZeros(buf, n, err); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		return nil
	}
}

// preemptedReadersOfAGrowingFile: threads read a cached last page in a tight loop and send no request, until one mount or the other appends. Only
// a kernel that preempts its own code stops a reader between finding that page and reading the size, so .ci/kernels boots with preempt=full.
func preemptedReadersOfAGrowingFile(t *testing.T, _ *mounts, a, b string) {
	growBesideReaders(t, a, b, 1, func(fd int, buf []byte, offset int64, _ [2]int) (int, error) { return unix.Pread(fd, buf, offset) })
}

// preemptedSplicesOfAGrowingFile is the same for splice(2) and sendfile(2), which send no request after the first growth either.
func preemptedSplicesOfAGrowingFile(t *testing.T, _ *mounts, a, b string) {
	growBesideReaders(t, a, b, 3, readBySplice)
}

func readBySplice(fd int, buf []byte, offset int64, pipe [2]int) (int, error) {
	if _, err := unix.Splice(fd, &offset, pipe[1], nil, len(buf), 0); err != nil {
		return 0, err
	}
	return unix.Read(pipe[0], buf)
}

// starvedSplicesBesideAppends: the readers get hardly any processor time during an append of their own mount, and begin no further read. So nobody
// reads the last page again, which the kernel has removed by itself before the WRITE.
func starvedSplicesBesideAppends(t *testing.T, _ *mounts, a, _ string) {
	const readers, appends = 48, 6
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(readers + runtime.NumCPU() + 2))
	record := bytes.Repeat([]byte("x"), 100)
	must(t, os.WriteFile(a+"/f", record, 0o644))
	file, appender := openFile(t, a+"/f", unix.O_RDONLY), openFile(t, a+"/f", unix.O_WRONLY|unix.O_APPEND)
	for range appends {
		_, err := file.ReadAt(make([]byte, 1), 0)
		must(t, err)
		var stop, appended atomic.Bool
		var started sync.WaitGroup
		var tasks errgroup.Group
		for range readers {
			started.Add(1)
			tasks.Go(func() error { return readUntil(int(file.Fd()), readBySplice, started.Done, &stop) })
		}
		started.Wait()
		for range runtime.NumCPU() {
			tasks.Go(func() error {
				for !appended.Load() {
				}
				return nil
			})
		}
		stop.Store(true)
		_, wrote := appender.Write(record)
		appended.Store(true)
		must(t, errors.Join(wrote, tasks.Wait()))
	}
}

// readCall reads a file at an offset, and may use an empty pipe for that.
type readCall func(fd int, buf []byte, offset int64, pipe [2]int) (int, error)

// growBesideReaders appends so many times to each of some files, each time beside new threads that read the cached last page.
func growBesideReaders(t *testing.T, a, b string, appends int, read readCall) {
	const readers = 48
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(readers + 2)) // The kernel has to choose among the readers, not the runtime.
	record := bytes.Repeat([]byte("x"), 100)
	for round, began := 0, time.Now(); round < 2 || time.Since(began) < raceRun; round++ {
		name := fmt.Sprint("/", round)
		must(t, os.WriteFile(a+name, record, 0o644))
		file := openFile(t, a+name, unix.O_RDONLY)
		for range appends {
			_, err := file.ReadAt(make([]byte, 1), 0)
			must(t, err)
			var appended atomic.Bool
			var started sync.WaitGroup
			var tasks errgroup.Group
			for range readers {
				started.Add(1)
				tasks.Go(func() error { return readUntil(int(file.Fd()), read, started.Done, &appended) })
			}
			started.Wait()
			appender := openFile(t, []string{a, b}[round%2]+name, unix.O_WRONLY|unix.O_APPEND)
			_, wrote := appender.Write(record)
			_, sought := file.Seek(0, io.SeekEnd) // It gives the kernel the size after the other mount's append.
			appended.Store(true)
			must(t, errors.Join(wrote, sought, tasks.Wait(), appender.Close()))
		}
		must(t, file.Close())
	}
}

// readUntil reads a file without zeros again and again, on a thread of the lowest priority. It calls started after the first read.
func readUntil(fd int, read readCall, started func(), stop *atomic.Bool) error {
	runtime.LockOSThread() // The thread ends with the goroutine, and its priority with it.
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		started()
		return err
	}
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	err := unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), 19)
	buf := make([]byte, 4096)
	readOnce := func() error {
		n, err := read(fd, buf, 90, pipe)
		return noZeros(buf, n, err)
	}
	err = errors.Join(err, readOnce())
	started()
	for err == nil && !stop.Load() {
		err = readOnce()
	}
	return err
}

// writeFollowsAStoreIntoAHole: a mount stores into a component that has no objects, and the other one then writes the same
// bytes. The page is read before the file is opened for writing, or after.
func writeFollowsAStoreIntoAHole(t *testing.T, m *mounts, a, b string) {
	const length, at = 3 << 20, 1<<20 + 10
	for name, readFirst := range map[string]bool{"/fault": false, "/read": true} {
		m.lfs(t, "setstripe", "-E", "1M", "-c", "1", "-E", "2M", "-E", "-1", a+name)
		must(t, os.Truncate(a+name, length))
		if readFirst {
			_, err := openFile(t, a+name, unix.O_RDONLY).ReadAt(make([]byte, 1), at)
			must(t, err)
		}
		mapping := mapShared(t, openFile(t, a+name, unix.O_RDWR), length, unix.PROT_READ|unix.PROT_WRITE)
		writer := openFile(t, b+name, unix.O_RDWR)
		copy(mapping[at:], "old")
		_, err := writer.WriteAt([]byte("n\x00"), at)
		must(t, err)
		must(t, unix.Msync(mapping, unix.MS_SYNC))
		got := make([]byte, 3)
		_, err = writer.ReadAt(got, at)
		must(t, err)
		if want := "n\x00d"; string(got) != want {
			t.Errorf("%s: the file has %q, want %q", name, got, want)
		}
	}
}

// TestExactAppendWaitsForUnseenSplices reads a file that its mount has just created, and whose open could be deferred.
// splice(2) uses the page cache even through a handle that bypasses it.
func TestExactAppendWaitsForUnseenSplices(t *testing.T) {
	m := confinedMounts(t, "container")
	path := m.folders(t)[0] + "/f"
	must(t, os.WriteFile(path, []byte("x"), 0o644))
	file := openFile(t, path, unix.O_RDONLY)
	var pipe [2]int
	must(t, unix.Pipe2(pipe[:], unix.O_CLOEXEC))
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	_, err := unix.Splice(int(file.Fd()), nil, pipe[1], nil, 1, 0) // The pipe keeps the page, as a preempted reader does.
	must(t, err)
	var pages unix.Cachestat_t
	if unix.Cachestat(uint(file.Fd()), &unix.CachestatRange{}, &pages, 0) == nil && pages.Cache == 0 {
		t.Skip("this kernel splices past the page cache")
	}
	must(t, appendTo(path, "x", 0))
	if !regexp.MustCompile(`"thread_not_run".*} [1-9]`).MatchString(scrape(t, m.client(t, 0).http)) {
		t.Error("the append has not waited for the reader")
	}
}
