package suite

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// fileTimes are the three times of an inode.
type fileTimes struct{ atime, mtime, ctime unix.Timespec }

func timesOf(t testing.TB, path string) fileTimes {
	t.Helper()
	var st unix.Stat_t
	must(t, unix.Lstat(path, &st))
	return fileTimes{st.Atim, st.Mtim, st.Ctim}
}

// moved names the times that differ from those of before, as "amc" with a dash for each that has stayed.
func (now fileTimes) moved(before fileTimes) string {
	text := []byte("---")
	for i, differs := range []bool{now.atime != before.atime, now.mtime != before.mtime, now.ctime != before.ctime} {
		if differs {
			text[i] = "amc"[i]
		}
	}
	return string(text)
}

// backdate sets atime and mtime to three days ago, so that relatime moves the first at the next read.
func backdate(t testing.TB, path string) {
	t.Helper()
	old := unix.NsecToTimespec(time.Now().Add(-72 * time.Hour).UnixNano())
	must(t, unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{old, old}, unix.AT_SYMLINK_NOFOLLOW))
}

// reportsDone waits until the MDT has all closes, and with them the times that they carry.
func (m *mounts) reportsDone(t testing.TB) {
	t.Helper()
	must(t, poll(30*time.Second, func() error { return m.allClosed(t) }))
}

// allClosed is for poll: it returns nil when the MDT has no opens but those that these nodes cache, and no file has a report on its way.
func (c *cluster) allClosed(t testing.TB) error {
	for _, name := range []string{"strake_mdc_unregistered_opens", "strake_mdc_queued_reports"} { // A close leads from the first to the second.
		if n, known := c.gauge(t, name); n != 0 || !known {
			return retry("%s is %v (known: %v)", name, n, known)
		}
	}
	used, found := c.gauge(t, "strake_llite_inodes")
	cached, _ := c.gauge(t, "strake_llite_cached_opens")
	if open, _ := c.gauge(t, "strake_mdt_open_files"); open != cached || used != 0 || !found {
		return retry("%v files are open, %v opens cached, %v files in use (known: %v)", open, cached, used, found)
	}
	return nil
}

// setNoDump is chattr +d.
func setNoDump(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	const noDump = 0x40
	return errors.Join(unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, noDump), f.Close())
}

// TestTimesOnBothMounts: each kind of change moves the times that it moves on ext4, and two mounts agree on them while the file is open and afterwards.
func TestTimesOnBothMounts(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 2)
	want := map[string]fileTimes{}
	agree := func(t *testing.T, name, when string) {
		t.Helper()
		for i, dir := range m.at {
			if differ := timesOf(t, dir+name).moved(want[name]); differ != "---" {
				t.Errorf("%s %s: mount %d has other times: %s", name, when, i, differ)
			}
		}
	}
	// change makes a file, opens it on the first mount, and checks which times do moves.
	change := func(name string, size int, prepare, do func(f *os.File) error, moves string) {
		name = fmt.Sprintf("/%s-%d", strings.ReplaceAll(name, " ", "-"), size)
		must(t, os.WriteFile(m.at[0]+name, bytes.Repeat([]byte("a"), size), 0o644))
		backdate(t, m.at[0]+name)
		f := createOpen(t, m.at[0]+name, os.O_WRONLY)
		must(t, prepare(f))
		want[name] = timesOf(t, m.at[0]+name)
		agree(t, name, "before")
		must(t, do(f))
		after := timesOf(t, m.at[0]+name)
		if got := after.moved(want[name]); got != moves {
			t.Errorf("%s moves %s, want %s", name, got, moves)
		}
		want[name] = after
		agree(t, name, "while it is open")
		must(t, f.Close())
	}
	nothing := func(*os.File) error { return nil }
	write := func(f *os.File) error {
		_, err := f.WriteAt([]byte("b"), sizeOf(t, f.Name())-1)
		return err
	}
	for _, size := range []int{100, 200_000} { // on the MDT, and on an OST
		for name, do := range map[string]func(path string) error{
			"chmod":  func(p string) error { return os.Chmod(p, 0o600) },
			"chown":  func(p string) error { return os.Chown(p, 1, 1) },
			"rename": func(p string) error { return errors.Join(os.Rename(p, p+".1"), os.Rename(p+".1", p)) },
			"link":   func(p string) error { return errors.Join(os.Link(p, p+".1"), os.Remove(p+".1")) },
			"xattr":  func(p string) error { return unix.Setxattr(p, "user.a", []byte("b"), 0) },
			"chattr": setNoDump,
		} {
			for i, dir := range m.at {
				change(fmt.Sprint(name, " on ", i), size, write, func(f *os.File) error { return do(dir + strings.TrimPrefix(f.Name(), m.at[0])) }, "--c")
			}
		}
		change("write", size, nothing, write, "-mc")
		change("truncate", size, nothing, func(f *os.File) error { return f.Truncate(10) }, "-mc")
		change("fallocate", size, nothing, func(f *os.File) error { return unix.Fallocate(int(f.Fd()), 0, 0, int64(2*size)) }, "-mc")
		change("punch", size, nothing, func(f *os.File) error {
			return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, int64(size))
		}, "-mc")
		backdateElsewhere := func(f *os.File) error {
			backdate(t, m.at[1]+strings.TrimPrefix(f.Name(), m.at[0]))
			return nil
		}
		change("write after utimes elsewhere", size, backdateElsewhere, write, "-mc")
		change("utimes elsewhere after write", size, write, backdateElsewhere, "amc")
		change("chmod after utimes elsewhere", size, func(f *os.File) error { return errors.Join(write(f), backdateElsewhere(f)) },
			func(f *os.File) error { return f.Chmod(0o600) }, "--c")
	}
	m.reportsDone(t)
	for name := range want {
		agree(t, name, "after the close")
	}

	// The writer dies before it has reported.
	f := createOpen(t, m.at[0]+"/write-200000", os.O_WRONLY)
	must(t, errors.Join(write(f), closeCopy(f), f.Chmod(0o600)))
	want["/write-200000"] = timesOf(t, f.Name())
	m.killClient(t, 0)
	m.startClient(t, 0)
	agree(t, "/write-200000", "after its writer's death")
}

// TestAccessTimeOfEveryKindOfRead: reads from the page cache, listings and readlink move atime as relatime says, on both mounts.
func TestAccessTimeOfEveryKindOfRead(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 2)
	readFile := func(path string) error { _, err := os.ReadFile(path); return err }
	readDir := func(path string) error { _, err := os.ReadDir(path); return err }
	makeFile := func(path string) error { return errors.Join(os.WriteFile(path, []byte("text"), 0o644), readFile(path)) }
	makeDir := func(path string) error { return os.Mkdir(path, 0o755) }
	for name, c := range map[string]struct {
		make, read func(path string) error
		moves      string
	}{
		"cached":    {makeFile, readFile, "a--"},
		"empty":     {func(p string) error { return os.WriteFile(p, nil, 0o644) }, readFile, "a--"},
		"directory": {makeDir, readDir, "a--"},
		"symlink":   {func(p string) error { return os.Symlink("x", p) }, func(p string) error { _, err := os.Readlink(p); return err }, "a--"},
		"O_NOATIME": {makeFile, func(p string) error { return createOpen(t, p, os.O_RDONLY|unix.O_NOATIME).Close() }, "---"},
		"unlisted": {makeDir, func(p string) error {
			f, err := os.Open(p)
			return errors.Join(err, f.Close())
		}, "---"},
	} {
		here, there := m.at[0]+"/"+name, m.at[1]+"/"+name
		must(t, c.make(here))
		backdate(t, here)
		m.reportsDone(t)
		cachedThere := name != "directory" && name != "symlink" // Their access time is dropped while another mount caches them.
		if cachedThere {
			timesOf(t, there)
		}
		before := timesOf(t, here) // The kernel has them now.
		must(t, c.read(here))
		after := timesOf(t, here)
		if got := after.moved(before); got != c.moves {
			t.Errorf("%s: a read moves %s, want %s", name, got, c.moves)
		}
		if !cachedThere {
			m.reportsDone(t)
		}
		must(t, poll(10*time.Second, func() error {
			if differ := timesOf(t, there).moved(after); differ != "---" {
				return retry("%s: the other mount has other times: %s", name, differ)
			}
			return nil
		}))
		must(t, c.read(here))
		if got := timesOf(t, here).moved(after); got != "---" {
			t.Errorf("%s: a second read moves %s", name, got)
		}
	}

	// Archivers put the time back, through the descriptor that has read or right after a listing.
	for name, read := range map[string]func(string) error{"/cached": readFile, "/directory": readDir} {
		backdate(t, m.at[0]+name)
		f, err := os.Open(m.at[0] + name)
		must(t, errors.Join(err, read(f.Name())))
		backdate(t, f.Name())
		set := timesOf(t, f.Name())
		must(t, f.Close())
		m.reportsDone(t)
		for i, dir := range m.at {
			if got := timesOf(t, dir+name).moved(set); got != "---" {
				t.Errorf("%s: mount %d has moved %s after utimes", name, i, got)
			}
		}
	}
}

// TestListingWaitsForNoOtherClient: a client that hangs while it caches a directory does not hold up the closes of a mount that lists it.
func TestListingWaitsForNoOtherClient(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 2)
	dir, file := m.at[0]+"/d", m.at[0]+"/f"
	must(t, errors.Join(os.Mkdir(dir, 0o755), touch(file)))
	backdate(t, dir)
	backdate(t, file)
	m.reportsDone(t)
	timesOf(t, m.at[1]+"/d")
	m.client(t, 1).signal(t, unix.SIGSTOP)
	defer m.client(t, 1).signal(t, unix.SIGCONT)
	_, err := os.ReadDir(dir)
	must(t, err)
	_, err = os.ReadFile(file) // Its access time needs UPDATE, in the same batch.
	must(t, err)
	must(t, poll(5*time.Second, func() error { // reportsDone would ask the client that hangs too.
		return only(m.node(t, "mds"), m.client(t, 0)).allClosed(t)
	}))
}

// TestStrictatimeAndNodiratime: every cached read moves a file's access time, and no listing a directory's.
func TestStrictatimeAndNodiratime(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutAll, clusterOptions{mount: "strictatime,nodiratime"})
	path := c.mnt + "/f"
	must(t, os.WriteFile(path, []byte("text"), 0o644))
	for i := range 3 {
		file, dir := timesOf(t, path), timesOf(t, c.mnt)
		_, err := os.ReadFile(path)
		must(t, err)
		_, err = os.ReadDir(c.mnt)
		must(t, err)
		if f, d := timesOf(t, path).moved(file), timesOf(t, c.mnt).moved(dir); f != "a--" || d != "---" {
			t.Errorf("read %d moves %s of the file and %s of the directory", i, f, d)
		}
	}
}
