package suite

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// This file is about what happens to a file while it is open for writing.

func TestWriteClearsSetuidThatAnotherMountHasSet(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		roots := m.folders(t)
		fd, err := unix.Open(roots[1]+"/f", unix.O_WRONLY|unix.O_CREAT|unix.O_CLOEXEC, 0o644)
		must(t, err)
		defer unix.Close(fd)
		for round := range 3 {
			must(t, unix.Chmod(roots[0]+"/f", 0o6777))
			as(t, 1001, 1001, nil, func() { err = pwrite(fd, "x", 0) })
			var st unix.Stat_t
			if must(t, errors.Join(err, unix.Stat(roots[0]+"/f", &st))); st.Mode&0o7777 != 0o777 {
				t.Errorf("round %d: mode %o after a user's write", round, st.Mode&0o7777)
			}
		}
	})
}

func TestTruncateToTheSameSizeHasOneTime(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		roots := m.folders(t)
		must(t, os.WriteFile(roots[0]+"/f", nil, 0o644))
		fd, err := unix.Open(roots[1]+"/f", unix.O_WRONLY|unix.O_TRUNC|unix.O_CLOEXEC, 0)
		must(t, err)
		defer unix.Close(fd)
		var own, other unix.Stat_t
		must(t, errors.Join(unix.Fstat(fd, &own), unix.Stat(roots[0]+"/f", &other)))
		if own.Mtim != other.Mtim || own.Ctim != other.Ctim {
			t.Errorf("mtime %v and ctime %v, on the other mount %v and %v", own.Mtim, own.Ctim, other.Mtim, other.Ctim)
		}
	})
}

func TestReaderDoesNotHideALossFromTheWriter(t *testing.T) {
	fsyncTellsOfALoss(t, func(path string, _ int) error { return openClose(path, unix.O_RDONLY) })
}

// TestFailedWriteDoesNotHideALossFromFsync: a program may take the error for that of the write itself, and try again.
func TestFailedWriteDoesNotHideALossFromFsync(t *testing.T) {
	fsyncTellsOfALoss(t, func(_ string, writer int) error { return pwrite(writer, "next", 4) })
}

// TestClosedCopyDoesNotHideALossFromFsync: a child closes what it has inherited.
func TestClosedCopyDoesNotHideALossFromFsync(t *testing.T) {
	fsyncTellsOfALoss(t, func(_ string, writer int) error {
		other, err := unix.FcntlInt(uintptr(writer), unix.F_DUPFD_CLOEXEC, 0)
		must(t, err)
		return unix.Close(other)
	})
}

// fsyncTellsOfALoss lets a mount lose written bytes, and the file's next call take the error. The writer's fsync fails too, once.
func fsyncTellsOfALoss(t *testing.T, next func(path string, writer int) error) {
	m := newMounts(t, 2)
	m.setParam(t, "ldlm.namespaces.filter-*.lock_timeout=2")
	dirs := m.folders(t)
	m.setstripe(t, dirs[0]+"/f", 1, "1M")
	var fds [2]int
	for i := range fds {
		fd, err := unix.Open(dirs[i]+"/f", unix.O_WRONLY|unix.O_CLOEXEC, 0)
		must(t, err)
		defer unix.Close(fd)
		fds[i] = fd
	}
	must(t, pwrite(fds[1], "lost", 0))
	sleeper := m.client(t, 1)
	sleeper.signal(t, syscall.SIGSTOP)
	err := errors.Join(pwrite(fds[0], "kept", 0), unix.Fsync(fds[0]))
	sleeper.signal(t, syscall.SIGCONT)
	must(t, err)
	must(t, poll(30*time.Second, func() error {
		if !errors.Is(next(dirs[1]+"/f", fds[1]), unix.EIO) {
			return retry("no call has heard of the loss")
		}
		return nil
	}))
	is(t, "the writer's fsync", unix.Fsync(fds[1]), unix.EIO)
	must(t, unix.Fsync(fds[1]))
}

// TestOpensInAContendedFolder: the kernel's checks of permission cost no request while another mount creates there, and yet follow a chmod at once.
func TestOpensInAContendedFolder(t *testing.T) {
	m := newMounts(t, 2)
	dirs := m.folders(t)
	for _, dir := range []string{filepath.Dir(dirs[0]), dirs[0]} {
		must(t, os.Chmod(dir, 0o755))
	}
	must(t, os.WriteFile(dirs[0]+"/f", nil, 0o644))
	folder, err := unix.Open(dirs[0], unix.O_PATH|unix.O_CLOEXEC, 0)
	must(t, err)
	defer unix.Close(folder)
	open := func() (err error) {
		as(t, 1001, 1001, nil, func() {
			var fd int
			if fd, err = unix.Openat(folder, "f", unix.O_PATH|unix.O_CLOEXEC, 0); err == nil { // Only the kernel decides this one.
				err = unix.Close(fd)
			}
		})
		return err
	}
	const rounds, opens = 5, 40
	before := m.requestKinds(t)["getattr"]
	for round := range rounds {
		must(t, os.Mkdir(fmt.Sprint(dirs[1], "/", round), 0o755))
		for range opens {
			must(t, open())
		}
		var st unix.Stat_t
		if must(t, unix.Fstat(folder, &st)); int(st.Nlink) != 3+round {
			t.Errorf("round %d: the folder has %d links", round, st.Nlink)
		}
		must(t, os.Chmod(dirs[1], 0o700))
		is(t, "open in a folder that another mount has closed", open(), unix.EACCES)
		must(t, os.Chmod(dirs[1], 0o755))
	}
	if n := m.requestKinds(t)["getattr"] - before; n >= rounds*opens {
		t.Errorf("%d getattrs for %d opens", n, rounds*opens)
	} else {
		t.Logf("%d getattrs", n)
	}
}
