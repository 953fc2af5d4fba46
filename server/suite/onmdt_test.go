package suite

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// onMDT makes a folder whose files have their bytes up to end on the MDT, and returns its path on every mount.
func (m *mounts) onMDT(t testing.TB, end string) []string {
	t.Helper()
	m.real(t)
	dirs := m.folders(t)
	m.lfs(t, "setstripe", "-E", end, "-L", "mdt", "-E", "-1", "-c", "2", "-S", "64K", dirs[0])
	return dirs
}

func openForBoth(t testing.TB, path string, flags int) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|flags, 0o644)
	must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func putAt(t testing.TB, f *os.File, b []byte, off int) {
	t.Helper()
	_, err := f.WriteAt(b, int64(off))
	must(t, err)
}

func readsAs(t testing.TB, f *os.File, want []byte, when string) {
	t.Helper()
	got, err := readAll(int(f.Fd()))
	must(t, err)
	if !bytes.Equal(got, want) {
		t.Fatalf("%s: %s has %d bytes (%.20q), want %d (%.20q)", when, f.Name(), len(got), got, len(want), want)
	}
}

// A small file waits for two requests to the MDT when it is made, for one when it is read, and for none to an OST. Those that are gathered, and
// giving the locks back, add one more at most.
func TestSmallFilesCostTwoRequests(t *testing.T) {
	const files = 500
	m := newMounts(t, 2)
	dirs, content := m.onMDT(t, "64K"), bytes.Repeat([]byte("data"), 1024)
	toOSTs := func() (n int64) {
		for _, op := range []string{"read", "write", "glimpse", "punch", "object_sync"} {
			n += m.requests(t, op)
		}
		return n
	}
	costs := func(what string, client int, before func(), each func(path string)) {
		least, most := 1.0/64, 2.0 // One request opens up to 64 files ahead.
		if client == 0 {           // The writer's close waits for a request of its own.
			least, most = 1, 3
		}
		all, _ := m.gauge(t, "strake_mdt_op_seconds_count")
		osts := toOSTs()
		before()
		for i := range files {
			each(filepath.Join(dirs[client], "d", fmt.Sprint(i)))
		}
		m.reportsDone(t)
		m.set(t, m.client(t, client).name, "ldlm.namespaces.*.lru_size=clear")
		must(t, poll(10*time.Second, func() error { // They go back in the background.
			if n := m.number(t, "mds", "ldlm.namespaces.mdt-*.lock_count"); n > 10 {
				return retry("%d locks are held", n)
			}
			return nil
		}))
		m.waitCommitted(t)
		now, _ := m.gauge(t, "strake_mdt_op_seconds_count")
		per := (now - all) / files
		t.Logf("%s: %.3f requests to the MDT a file", what, per)
		if per < least || per > most || toOSTs() != osts {
			t.Errorf("%s: %.3f requests to the MDT a file, %d to OSTs in all; since the start:\n%s", what, per, toOSTs()-osts,
				strings.Join(regexp.MustCompile(`(?m)^strake_mdt_op_seconds_count.* [1-9].*`).FindAllString(scrape(t, m.node(t, "mds").http), -1), "\n"))
		}
	}
	costs("create, write, close", 0, func() { must(t, os.Mkdir(filepath.Join(dirs[0], "d"), 0o755)) },
		func(path string) { must(t, os.WriteFile(path, content, 0o644)) })
	// The root's lock was called back when the test's folder was made, and for a while the reader asks about it with every path.
	must(t, poll(time.Minute, func() error {
		before, _ := m.gauge(t, "strake_mdt_op_seconds_count")
		_, err := os.Stat(dirs[1])
		if now, _ := m.gauge(t, "strake_mdt_op_seconds_count"); err == nil && now > before {
			return retry("the way to the folder costs %v requests", now-before)
		}
		return err
	}))
	costs("open, read, close", 1, func() {}, func(path string) {
		if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, content) {
			t.Fatalf("%s: %d bytes (%v)", path, len(got), err)
		}
	})
	if got := objectsOf(t, filepath.Join(dirs[1], "d", "0")); got != "0,0" {
		t.Errorf("a small file has objects %s", got)
	}
}

// Mounts that keep a file open change it in turn around the end of its component on the MDT: each sees what the other did.
func TestCallsAcrossTheEndOfTheMDTsComponent(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		for _, end := range []int{64 << 10, 1 << 20} {
			dirs, rng := m.onMDT(t, fmt.Sprint(end)), rand.New(rand.NewPCG(seed(t), 0))
			var plain, appending []*os.File
			for _, dir := range dirs[:2] {
				plain = append(plain, openForBoth(t, filepath.Join(dir, "f"), 0))
				appending = append(appending, openForBoth(t, filepath.Join(dir, "f"), os.O_APPEND))
			}
			var want []byte
			reach := func(n int) { want = append(want, make([]byte, max(0, n-len(want)))...) }
			for step := range size(120, 5000) {
				who, kind, off, n := rng.IntN(2), rng.IntN(7), rng.IntN(end+end/4), 1+rng.IntN(end/2)>>rng.IntN(8)
				f, b := plain[who], bytes.Repeat([]byte{byte(1 + step%255)}, n)
				switch kind {
				case 0, 1:
					putAt(t, f, b, off)
					reach(off + n)
					copy(want[off:], b)
				case 2:
					_, err := appending[who].Write(b)
					must(t, err)
					want = append(want, b...)
				case 3:
					must(t, f.Truncate(int64(off)))
					reach(off)
					want = want[:off]
				case 4:
					must(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(off), int64(n)))
					clear(want[min(off, len(want)):min(off+n, len(want))])
				case 5:
					must(t, unix.Fallocate(int(f.Fd()), 0, int64(off), int64(n)))
					reach(off + n)
				case 6:
					if off >= len(want) {
						continue
					}
					_, err := f.Stat() // A fault does not make the kernel ask for the size.
					must(t, err)
					mapped, err := unix.Mmap(int(f.Fd()), 0, len(want), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
					must(t, err)
					copy(mapped[off:], b)
					copy(want[off:], b)
					must(t, unix.Msync(mapped, unix.MS_SYNC))
					must(t, unix.Munmap(mapped))
				}
				if reader := rng.IntN(3); reader < 2 {
					readsAs(t, plain[reader], want, fmt.Sprintf("step %d, of kind %d by %d, %d bytes at %d", step, kind, who, n, off))
				}
			}
		}
	})
}

// Bytes that were answered, bytes that are gathered and pages of closed files are all right after the MDS has lost what it had not committed.
func TestBytesOnTheMDTOutliveItsCrash(t *testing.T) {
	m := faulty(t, 2)
	dirs := m.onMDT(t, "64K")
	path := func(i int, name string) string { return filepath.Join(dirs[i], name) }
	old, fresh := bytes.Repeat([]byte("o"), 8192), bytes.Repeat([]byte("n"), 8192)
	must(t, os.WriteFile(path(0, "closed"), old, 0o644))
	answered, gathered := openForBoth(t, path(0, "answered"), 0), openForBoth(t, path(0, "gathered"), 0)
	reader := openForBoth(t, path(1, "answered"), 0)
	m.pauseCommits(t)
	putAt(t, answered, old, 0)
	readsAs(t, reader, old, "before the crash")
	putAt(t, gathered, fresh, 0)
	m.crash(t, "mds")

	readsAs(t, openForBoth(t, path(1, "gathered"), 0), fresh, "gathered before the crash")
	putAt(t, answered, fresh[:100], 0)
	readsAs(t, reader, append(fresh[:100:100], old[100:]...), "cached before the crash")
	putAt(t, openForBoth(t, path(1, "closed"), 0), fresh, 0)
	readsAs(t, openForBoth(t, path(0, "closed"), 0), fresh, "closed before the crash")
	must(t, gathered.Sync())
}

// What an evicted mount had gathered never reaches a file that another one has written since.
func TestGatheredBytesOfAnEvictedMountAreDropped(t *testing.T) {
	m := newMounts(t, 2)
	m.setParam(t, fmt.Sprintf("ldlm.lock_timeout=%d", int(shortTimeout.Seconds())))
	dirs := m.onMDT(t, "64K")
	stale, fresh := bytes.Repeat([]byte("s"), 8192), bytes.Repeat([]byte("n"), 8192)
	sleeper := openForBoth(t, filepath.Join(dirs[0], "f"), 0)
	other := openForBoth(t, filepath.Join(dirs[1], "f"), 0)
	putAt(t, sleeper, stale, 0)
	m.client(t, 0).signal(t, syscall.SIGSTOP)
	_, err := other.WriteAt(fresh, 0)
	m.client(t, 0).signal(t, syscall.SIGCONT)
	must(t, err)
	must(t, other.Sync())
	is(t, "fsync on the evicted mount", sleeper.Sync(), unix.EIO)
	again := openForBoth(t, filepath.Join(dirs[0], "f"), 0)
	readsAs(t, again, fresh, "opened again")
	_ = again.Sync() // It may be the one that is told of the loss.
	readsAs(t, other, fresh, "in the end")
}

// Dirty pages of a mapping lie under a read lock. Calls that need that lock back, while the kernel or the client holds those pages up, come to an end.
func TestDirtyMappedPagesHoldNoCallUp(t *testing.T) {
	m := newMounts(t, 2)
	defer m.quitAfterFailure(t)
	dirs := m.onMDT(t, "64K")
	m.setstripe(t, filepath.Join(dirs[1], "truncate on an OST"), 1, "1M")
	truncate := func(f *os.File, _ []byte) error { return f.Truncate(6000) }
	for name, call := range map[string]func(*os.File, []byte) error{
		"truncate": truncate, "truncate on an OST": truncate,
		"msync with O_SYNC": func(_ *os.File, mapped []byte) error { return unix.Msync(mapped, unix.MS_SYNC) },
	} {
		other := openForBoth(t, filepath.Join(dirs[1], name), 0)
		putAt(t, other, make([]byte, 8192), 0)
		f := openForBoth(t, filepath.Join(dirs[0], name), os.O_SYNC)
		mapped, err := unix.Mmap(int(f.Fd()), 0, 8192, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		must(t, err)
		mapped[0] = 'm'
		within(t, 15*time.Second, name, func() error { return call(f, mapped) })
		must(t, unix.Munmap(mapped))
		must(t, f.Sync())
		if got, err := readAll(int(other.Fd())); err != nil || got[0] != 'm' {
			t.Errorf("%s: the other mount reads %.1q (%v)", name, got, err)
		}
	}
}

// An fsync that waits for an MDS which comes back without the bytes, and without this mount, fails.
func TestFsyncFailsWhenTheMDTHasLostTheBytes(t *testing.T) {
	m := faulty(t, 1)
	path := filepath.Join(m.onMDT(t, "64K")[0], "f")
	// In another process: a child of this one would close the file, and wait for the stopped mount.
	dd := exec.Command("dd", "of="+path, "bs=4096", "oflag=direct", "conv=fsync")
	var said bytes.Buffer
	dd.Stderr, dd.Env = &said, append(os.Environ(), "LC_ALL=C")
	in, err := dd.StdinPipe()
	must(t, errors.Join(err, dd.Start()))
	reaches := func(size int64) {
		must(t, poll(10*time.Second, func() error {
			if st, err := os.Stat(path); err != nil || st.Size() != size {
				return retry("not %d bytes yet (%v)", size, err)
			}
			return nil
		}))
	}
	reaches(0)
	m.pauseCommits(t)
	_, err = in.Write(make([]byte, 4096))
	must(t, err)
	reaches(4096)
	m.node(t, "mds").kill(t)
	synced := make(chan error, 1)
	go func() { synced <- errors.Join(in.Close(), dd.Wait()) }()
	select {
	case err := <-synced:
		t.Fatalf("fsync without an MDS: %v", err)
	case <-time.After(300 * time.Millisecond):
	}
	m.client(t, 0).signal(t, syscall.SIGSTOP)
	m.node(t, "mds").again(t)
	must(t, poll(20*time.Second, func() error {
		if state := m.recovery(t, "mds", "status"); state != "COMPLETE" {
			_, _ = m.lctl("--sock", m.node(t, "mds").sock(t), "set_param", "mdt.*.abort_recovery=1")
			return retry("the MDT is %s", state)
		}
		return nil
	}))
	m.client(t, 0).signal(t, syscall.SIGCONT)
	if err := <-synced; !strings.Contains(said.String(), "fsync failed") {
		t.Errorf("dd: %v: %s", err, &said)
	}
}
