package suite

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// forgetful starts a cluster for one test whose servers' data lies on disks that lose what was not flushed.
func forgetful(t testing.TB, clients int) *mounts {
	t.Helper()
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2, clients: clients, disks: true})
	c.raisesNoAlarm(t)
	return &mounts{cluster: c, at: c.dirs()}
}

// raisesNoAlarm fails the test if a target has reported a damaged file by its end. The check of the stopped cluster reads all data too.
func (c *cluster) raisesNoAlarm(t testing.TB) {
	t.Cleanup(func() {
		if lines := c.logged(t, `"msg":"damaged file`); len(lines) > 0 {
			t.Errorf("%d false alarms, the first: %s", len(lines), lines[0])
		}
	})
}

// checkOSTs fails the test if strake check finds anything on the OSTs, which are down. No replay has covered up a torn block yet.
func (c *cluster) checkOSTs(t testing.TB, when string) {
	t.Helper()
	args := []string{c.toolBinary(t), "check"}
	for _, dir := range slices.Concat(c.node(t, "oss0").data, c.node(t, "oss1").data) {
		args = append(args, "--data", dir)
	}
	if out, err := output("", args...); err != nil {
		t.Fatalf("%s: strake check: %v\n%s", when, err, out)
	}
}

// fsyncPath flushes a file or folder.
func fsyncPath(path string) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fsync(fd), unix.Close(fd))
}

// pattern is n bytes that tell their place and what they belong to.
func pattern(mark string, n int) []byte {
	b := make([]byte, 0, n+32)
	for len(b) < n {
		b = fmt.Appendf(b, "%s@%d ", mark, len(b))
	}
	return b[:n]
}

// TestWorkOnAFileOfALostClientIsKept: one client makes a file, another opens, writes and flushes it, and the MDS loses its
// power together with the first. The file and its data are there.
func TestWorkOnAFileOfALostClientIsKept(t *testing.T) {
	m := forgetful(t, 2)
	rnd := rand.New(rand.NewPCG(seed(t), 0))
	for round := range 3 {
		name := fmt.Sprintf("f%d", round)
		data := pattern(name, 200_000)
		must(t, os.WriteFile(filepath.Join(m.at[0], name), nil, 0o640))
		fd, err := unix.Open(filepath.Join(m.at[1], name), unix.O_WRONLY|unix.O_CLOEXEC, 0)
		must(t, err)
		must(t, pwrite(fd, string(data), 0))
		must(t, unix.Fsync(fd))
		m.powerCut(t, rnd, "mds")
		m.killClient(t, 0)
		must(t, m.startServers("mds"))
		m.startClient(t, 0)
		must(t, pwrite(fd, "more", int64(len(data)))) // the handle lives on
		must(t, unix.Close(fd))
		for i, at := range m.at {
			got, err := os.ReadFile(filepath.Join(at, name))
			if err != nil || !bytes.Equal(got, append(bytes.Clone(data), "more"...)) {
				t.Errorf("round %d, M%d: %d bytes, %v", round, i, len(got), err)
			}
		}
	}
}

// TestFlushedFilesSurviveALossOfAllPower: what was flushed is there after everything has lost its power: name, size and data,
// of new files, of files that had an older valid size, and of names that a folder's fsync covers.
func TestFlushedFilesSurviveALossOfAllPower(t *testing.T) {
	m := forgetful(t, 1)
	rnd := rand.New(rand.NewPCG(seed(t), 0))
	dir := filepath.Join(m.at[0], "d")
	must(t, os.Mkdir(dir, 0o755))
	m.lfs(t, "setstripe", "-c", "2", "-S", "64K", dir)
	want := map[string][]byte{}
	write := func(name string, flags int, data []byte, off int64) {
		t.Helper()
		fd, err := unix.Open(filepath.Join(dir, name), unix.O_WRONLY|unix.O_CLOEXEC|flags, 0o644)
		must(t, err)
		must(t, pwrite(fd, string(data), off))
		must(t, unix.Fsync(fd))
		must(t, unix.Close(fd))
	}
	// An older size, valid on the MDT and on its disk.
	for _, name := range []string{"longer", "shorter", "same"} {
		write(name, unix.O_CREAT, pattern("old", 300_000), 0)
	}
	<-time.After(2 * time.Second) // the size is reported when the file is closed, and committed
	for _, d := range m.disks {
		must(t, d.Sync())
	}
	write("longer", 0, pattern("new", 400_000), 100_000)
	want["longer"] = append(pattern("old", 100_000), pattern("new", 400_000)...)
	must(t, os.Truncate(filepath.Join(dir, "shorter"), 70_000))
	must(t, fsyncPath(filepath.Join(dir, "shorter")))
	want["shorter"] = pattern("old", 300_000)[:70_000]
	write("same", 0, pattern("mid", 1000), 150_000)
	want["same"] = append(append(pattern("old", 150_000), pattern("mid", 1000)...), pattern("old", 300_000)[151_000:]...)
	write("new", unix.O_CREAT|unix.O_EXCL, pattern("new", 123_456), 0)
	want["new"] = pattern("new", 123_456)
	must(t, os.MkdirAll(filepath.Join(dir, "sub/sub"), 0o755))
	write("sub/sub/deep", unix.O_CREAT, pattern("deep", 10), 0)
	want["sub/sub/deep"] = pattern("deep", 10)
	write("before", unix.O_CREAT, pattern("moved", 1000), 0)
	must(t, os.Rename(filepath.Join(dir, "before"), filepath.Join(dir, "after")))
	must(t, fsyncPath(dir))
	want["after"] = pattern("moved", 1000)

	what := m.powerCut(t, rnd, "mds", "oss0", "oss1")
	m.killClient(t, 0)
	must(t, m.startServers("mds", "oss0", "oss1"))
	m.startClient(t, 0)
	for name, data := range want {
		st, err := os.Stat(filepath.Join(dir, name))
		must(t, err)
		if st.Size() != int64(len(data)) {
			t.Errorf("%s: stat tells %d bytes, expected %d (%s)", name, st.Size(), len(data), what)
		}
		got, err := os.ReadFile(filepath.Join(dir, name))
		must(t, err)
		if !bytes.Equal(got, data) {
			t.Errorf("%s: %v (%s)", name, differ(got, data, 0), what)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "before")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the old name of a renamed file: %v", err)
	}
}

// TestNoAnsweredWriteIsLostWhenAllOSTsLosePower: two clients write, truncate and punch, seldom with a flush, while all OSSs lose their power at once,
// again and again. Every write that was answered is there, and nothing is ever taken for damage.
func TestNoAnsweredWriteIsLostWhenAllOSTsLosePower(t *testing.T) {
	m := forgetful(t, 2)
	rnd := rand.New(rand.NewPCG(seed(t), 0))
	dirs := m.folders(t)
	m.lfs(t, "setstripe", "-c", "2", "-S", "64K", dirs[0])
	stop := make(chan struct{})
	var wait sync.WaitGroup
	var passes atomic.Int64
	const files, fileBytes, block = 4, 2 << 20, 48 << 10
	shadows := make([][]byte, len(dirs)*files)
	errs := make([]error, len(shadows))
	for i := range shadows {
		shadows[i] = make([]byte, fileBytes)
		wait.Go(func() {
			path := filepath.Join(dirs[i%len(dirs)], fmt.Sprintf("f%d", i))
			errs[i] = overwrite(path, shadows[i], block, uint64(i), stop, &passes)
		})
	}
	rounds := size(3, 100)
	for range rounds {
		from := passes.Load()
		must(t, poll(time.Minute, func() error {
			if n := passes.Load() - from; n < 100 {
				return retry("%d writes", n)
			}
			return nil
		}))
		m.checkOSTs(t, m.powerCut(t, rnd, "oss0", "oss1"))
		must(t, m.startServers("oss0", "oss1"))
	}
	close(stop)
	within(t, 2*time.Minute, "the end of the writers", func() error { wait.Wait(); return nil })
	t.Logf("%d writes", passes.Load())
	for i, want := range shadows {
		must(t, errs[i])
		for k, dir := range dirs {
			got, err := os.ReadFile(filepath.Join(dir, fmt.Sprintf("f%d", i)))
			must(t, err)
			if !bytes.Equal(got, want[:len(got)]) || !bytes.Equal(want[len(got):], make([]byte, len(want)-len(got))) {
				t.Errorf("file %d on M%d: %d bytes, %v", i, k, len(got), differ(got, want[:len(got)], 0))
			}
		}
	}
}

// overwrite writes blocks at random places, and now and then does something else, until stop is closed, into a file and its shadow.
func overwrite(path string, shadow []byte, block int, number uint64, stop <-chan struct{}, passes *atomic.Int64) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	rnd := rand.New(rand.NewPCG(number, 7))
	for n := 0; ; n++ {
		select {
		case <-stop:
			return nil
		default:
		}
		off := rnd.IntN(len(shadow) - block)
		data := pattern(fmt.Sprintf("%d.%d", number, n), block)
		if _, err := f.WriteAt(data, int64(off)); err != nil {
			return fmt.Errorf("write %d: %w", n, err)
		}
		copy(shadow[off:], data)
		if err := disturb(f, shadow, rnd); err != nil {
			return fmt.Errorf("after write %d: %w", n, err)
		}
		passes.Add(1)
	}
}

// disturb seldom syncs, cuts, punches, allocates or reads a file, whose shadow is zeros behind its end.
func disturb(f *os.File, shadow []byte, rnd *rand.Rand) error {
	off := rnd.IntN(len(shadow))
	part := shadow[off:min(off+1+rnd.IntN(100_000), len(shadow))]
	switch rnd.IntN(40) {
	case 0, 1:
		return f.Sync()
	case 2:
		clear(shadow[off:])
		return f.Truncate(int64(off))
	case 3:
		clear(part)
		return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(off), int64(len(part)))
	case 4:
		return unix.Fallocate(int(f.Fd()), 0, int64(off), int64(len(part)))
	case 5, 6:
		got := make([]byte, len(part))
		if _, err := f.ReadAt(got, int64(off)); err != nil && err != io.EOF {
			return err
		}
		if !bytes.Equal(got, part) {
			return differ(got, part, off)
		}
	}
	return nil
}

// TestSyncOptionsNeedNoFlush: what was written with O_SYNC or O_DSYNC, through a mount with -o sync, or below chattr +S, and names made
// through a mount with -o dirsync or in a folder with chattr +D, are there after everything has lost its power, without any fsync.
func TestSyncOptionsNeedNoFlush(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{
		osts: 2, clients: 3, disks: true, extra: map[string]string{"client1": "-o sync", "client2": "-o dirsync"},
	})
	m := &mounts{cluster: c, at: c.dirs()}
	rnd := rand.New(rand.NewPCG(seed(t), 0))
	dirs := m.folders(t)
	for _, d := range []string{"D", "S"} {
		must(t, os.Mkdir(dirs[0]+"/"+d, 0o755))
		run(t, "", "chattr", "+"+d, dirs[0]+"/"+d)
	}
	must(t, fsyncPath(dirs[0]))
	must(t, fsyncPath(m.at[0]))
	data := pattern("synced", 100_000)
	files, names := map[string][]byte{}, []string{}
	write := func(dir, name string, flags int) {
		t.Helper()
		fd, err := unix.Open(dir+"/"+name, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC|flags, 0o644)
		must(t, err)
		t.Cleanup(func() { _ = unix.Close(fd) }) // not before the power is gone
		must(t, pwrite(fd, string(data), 0))
		files[name] = data
	}
	for round := range size(1, 5) {
		clear(files)
		mark := func(name string) string { return fmt.Sprintf("%s%d", name, round) }
		write(dirs[0], mark("o_sync"), unix.O_SYNC)
		write(dirs[0], mark("o_dsync"), unix.O_DSYNC)
		write(dirs[1], mark("mount"), 0)
		write(dirs[0], mark("S/flag"), 0)
		names = append(names[:0], mark("mkdir"), mark("renamed"), mark("link"), mark("symlink"), mark("D/mkdir"), mark("D/renamed"))
		must(t, touch(dirs[2]+"/"+mark("old")))
		must(t, os.Link(dirs[2]+"/"+mark("old"), dirs[2]+"/"+mark("link")))
		must(t, os.Symlink("there", dirs[2]+"/"+mark("symlink")))
		must(t, os.Mkdir(dirs[2]+"/"+mark("mkdir"), 0o755))
		must(t, os.Mkdir(dirs[0]+"/"+mark("D/mkdir"), 0o755))
		must(t, touch(dirs[0]+"/"+mark("D/old")))
		must(t, os.Rename(dirs[0]+"/"+mark("D/old"), dirs[0]+"/"+mark("D/renamed")))
		must(t, os.Rename(dirs[2]+"/"+mark("old"), dirs[2]+"/"+mark("renamed"))) // the last call: nothing flushes it by the way
		what := m.powerCut(t, rnd, "mds", "oss0", "oss1")
		for i := range m.at {
			m.killClient(t, i)
		}
		must(t, m.startServers("mds", "oss0", "oss1"))
		for i := range m.at { // all at once: the MDS waits for those that are missing
			must(t, m.client(t, i).start())
		}
		must(t, m.waitMounted())
		for name, want := range files {
			got, err := os.ReadFile(dirs[0] + "/" + name)
			if err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s: %d bytes of %d, %v (%s)", name, len(got), len(want), err, what)
			}
		}
		for _, name := range names {
			if _, err := os.Lstat(dirs[0] + "/" + name); err != nil {
				t.Errorf("%v (%s)", err, what)
			}
		}
		for _, name := range []string{"old", "D/old"} {
			if err := absent(dirs[0] + "/" + mark(name)); err != nil {
				t.Errorf("%v (%s)", err, what)
			}
		}
	}
}

// After lfs sync nothing that the mount has written is lost with the power, of closed files and of open ones.
func TestSyncOfAMountSurvivesALossOfAllPower(t *testing.T) {
	m := forgetful(t, 1)
	want := map[string][]byte{"small": pattern("s", 1000), "large": pattern("l", 300_000)}
	for name, data := range want {
		must(t, os.WriteFile(filepath.Join(m.at[0], name), data, 0o644))
		putAt(t, openForBoth(t, filepath.Join(m.at[0], name+".open"), 0), data, 0)
	}
	m.lfs(t, "sync", m.at[0])
	m.killClient(t, 0)
	what := m.powerCut(t, rand.New(rand.NewPCG(seed(t), 0)), "mds", "oss0", "oss1")
	must(t, m.startServers("mds", "oss0", "oss1"))
	m.startClient(t, 0)
	for name, data := range want {
		readsAs(t, openForBoth(t, filepath.Join(m.at[0], name), 0), data, what)
		readsAs(t, openForBoth(t, filepath.Join(m.at[0], name+".open"), 0), data, what)
	}
}
