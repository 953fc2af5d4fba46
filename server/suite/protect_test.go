package suite

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// protectedFile makes a file on the MDT and on an OST in the first of dirs, and returns its content. Its flags are cleared at the test's end.
func protectedFile(t *testing.T, dirs []string, name string) []byte {
	t.Helper()
	text := bytes.Repeat([]byte("line\n"), 30_000)
	must(t, os.WriteFile(dirs[0]+name, text, 0o644))
	t.Cleanup(func() { must(t, changeFlags(dirs[0]+name, 0, flagImmutable|flagAppend)) })
	return text
}

func holdsEverywhere(t *testing.T, dirs []string, name string, want []byte) {
	t.Helper()
	for _, dir := range dirs {
		if got, err := os.ReadFile(dir + name); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s has %d bytes that begin with %.12q, want %d and %.12q: %v", dir+name, len(got), got, len(want), want, err)
		}
	}
}

func TestFlagsHoldAgainstOpenHandles(t *testing.T) {
	t.Parallel()
	coherent(t, func(t *testing.T, m *mounts) {
		m.real(t)
		dirs := m.folders(t)[:2]
		must(t, os.WriteFile(dirs[0]+"/source", []byte("XXXX"), 0o644))
		for i := range 4 {
			flag, dir, name := []uint32{flagImmutable, flagAppend}[i%2], dirs[i/2], fmt.Sprint("/", i)
			text := protectedFile(t, dirs, name)
			var fds [2]int
			for j, flags := range []int{unix.O_RDWR, unix.O_WRONLY | unix.O_APPEND} {
				fd, err := unix.Open(dir+name, flags|unix.O_CLOEXEC, 0)
				must(t, err)
				defer unix.Close(fd)
				fds[j] = fd
			}
			fd, appender := fds[0], fds[1]
			pwrite := func(fd int, at int64) error { _, err := unix.Pwrite(fd, []byte("line"), at); return err }
			must(t, pwrite(fd, 0)) // The mount has learned that nothing forbids it.
			must(t, changeFlags(dirs[0]+name, flag, 0))
			appends := error(nil)
			if flag == flagImmutable {
				appends = unix.EPERM
			}
			what := fmt.Sprintf("flag %#x, mount %d: ", flag, i/2)
			is(t, what+"write at the start", pwrite(fd, 1), unix.EPERM)
			is(t, what+"write on an OST", pwrite(fd, 100_001), unix.EPERM)
			is(t, what+"ftruncate", unix.Ftruncate(fd, 0), unix.EPERM)
			is(t, what+"punch", unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 4096), unix.EPERM)
			is(t, what+"zero", unix.Fallocate(fd, unix.FALLOC_FL_ZERO_RANGE, 0, 4096), unix.EPERM)
			is(t, what+"reserve", unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, 0, 200_000), appends)
			is(t, what+"copy_file_range", withFd(dir+"/source", unix.O_RDONLY, func(from int) error {
				_, err := unix.CopyFileRange(from, nil, fd, new(int64), 4, 0)
				return err
			}), unix.EPERM)
			is(t, what+"append", pwrite(appender, 0), appends)
			if appends == nil {
				text = append(text, "line"...)
			} else {
				is(t, what+"another flag", changeFlags(dir+name, flagNoDump, 0), unix.EPERM)
			}
			_, err := unix.FcntlInt(uintptr(appender), unix.F_SETFL, 0)
			is(t, what+"write after O_APPEND was cleared", errors.Join(err, pwrite(appender, 1)), unix.EPERM)
			holdsEverywhere(t, dirs, name, text)
			must(t, changeFlags(dirs[0]+name, 0, flag))
			is(t, what+"write after the flag was cleared", pwrite(fd, 0), nil)
		}
	})
}

// TestFlagsHoldAgainstMappings: what was stored before the flag was set is kept, and what is stored afterwards is refused and not shown.
func TestFlagsHoldAgainstMappings(t *testing.T) {
	t.Parallel()
	coherent(t, func(t *testing.T, m *mounts) {
		m.real(t)
		dirs := m.folders(t)[:2]
		for i := range 4 {
			flag, dir, name := []uint32{flagImmutable, flagAppend}[i%2], dirs[i/2], fmt.Sprint("/", i)
			text := protectedFile(t, dirs, name)
			must(t, withFd(dir+name, unix.O_RDWR, func(fd int) error {
				mapped, err := unix.Mmap(fd, 0, len(text), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
				must(t, err)
				store := func(at int, word string) { copy(mapped[at:], word) }
				for _, at := range []int{0, 100_000} {
					store(at, "kept")
					copy(text[at:], "kept")
				}
				must(t, changeFlags(dirs[0]+name, flag, 0))
				store(0, "XXXX")
				store(100_000, "XXXX")
				is(t, "msync", unix.Msync(mapped, unix.MS_SYNC), unix.EPERM, unix.EIO)
				return unix.Munmap(mapped)
			}))
			holdsEverywhere(t, dirs, name, text)
		}
	})
}
