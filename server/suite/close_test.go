package suite

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// closeCopy closes a duplicate of f's descriptor. The file stays open, so nothing but that close writes it back.
func closeCopy(f *os.File) error {
	fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return unix.Close(fd)
}

// createOpen creates a file that stays open until the test ends.
func createOpen(t testing.TB, path string, flags int) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|flags, 0o644)
	must(t, err)
	t.Cleanup(func() { _ = f.Close() }) // Its mount may be dead.
	return f
}

// TestClosedBytesSurviveTheClient: what close has acknowledged is there after the client's death, with its size, however it was written.
func TestClosedBytesSurviveTheClient(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 1)
	write := func(f *os.File, b []byte) error { _, err := f.Write(b); return err }
	ways := map[string]struct {
		flags int
		write func(*os.File, []byte) error
	}{
		"write":  {os.O_WRONLY, write},
		"append": {os.O_WRONLY | os.O_APPEND, write},
		"mapping": {os.O_RDWR, func(f *os.File, b []byte) error {
			must(t, f.Truncate(int64(len(b))))
			pages, err := unix.Mmap(int(f.Fd()), 0, len(b), unix.PROT_WRITE, unix.MAP_SHARED)
			must(t, err)
			t.Cleanup(func() { _ = unix.Munmap(pages) })
			copy(pages, b)
			return nil
		}},
	}
	want := map[string][]byte{}
	for name, way := range ways {
		for _, size := range []int{100, 64 << 10, 1_000_000} {
			path := filepath.Join(m.mnt, name+strconv.Itoa(size))
			want[path] = bytes.Repeat([]byte("x"), size)
			f := createOpen(t, path+".new", way.flags)
			must(t, way.write(f, want[path]))
			must(t, closeCopy(f))
			must(t, os.Rename(path+".new", path))
		}
	}
	// A program that writes to an inherited descriptor and exits without closing it.
	path := filepath.Join(m.mnt, "inherited")
	child := exec.Command("sh", "-c", "printf text")
	child.Stdout, want[path] = createOpen(t, path, os.O_WRONLY), []byte("text")
	must(t, child.Run())

	m.killClient(t, 0)
	m.startClient(t, 0)
	for path, b := range want {
		if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, b) || sizeOf(t, path) != int64(len(b)) {
			t.Errorf("%s: %d of %d bytes, %d zeros: %v", filepath.Base(path), len(got), len(b), bytes.Count(got, []byte{0}), err)
		}
	}
}

// TestStreamLeavesFrontToBack: when an OST has bytes of a file that is written in order, the MDT has the bytes before them.
func TestStreamLeavesFrontToBack(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 1)
	const size = 5 << 20 // more than one RPC
	var paths []string
	for name, piece := range map[string]int{"across": 1 << 20, "aligned": 64 << 10, "append": 1 << 20} {
		flags, path := os.O_WRONLY, filepath.Join(m.mnt, name)
		if name == "append" {
			flags |= os.O_APPEND
		}
		f, before := createOpen(t, path, flags), m.requests(t, "write")
		for range size / piece {
			_, err := f.Write(bytes.Repeat([]byte("x"), piece))
			must(t, err)
		}
		must(t, poll(30*time.Second, func() error {
			if m.requests(t, "write") == before {
				return retry("no OST has a write of %s", name)
			}
			return nil
		}))
		paths = append(paths, path)
	}
	m.killClient(t, 0)
	m.startClient(t, 0)
	for _, path := range paths {
		got, err := os.ReadFile(path)
		must(t, err)
		if zeros := len(got) - len(bytes.TrimLeft(got, "\x00")); zeros > 0 {
			t.Errorf("%s: %d bytes survive, and the first %d are zeros", filepath.Base(path), len(got), zeros)
		}
	}
}

// TestCloseAndItsServers: what close does when the write-back fails or has to wait, and what it costs.
func TestCloseAndItsServers(t *testing.T) {
	t.Parallel()
	m := faulty(t, 1)
	// dirty returns a new file with cached bytes for the server of that name.
	dirty := func(t *testing.T, server string) *os.File {
		path := filepath.Join(m.mnt, filepath.Base(t.Name()))
		if server == "oss0" {
			m.onOST(t, path, 0)
		}
		f := createOpen(t, path, os.O_WRONLY)
		putAt(t, f, []byte("first"), 0) // An OST grants space with its first reply.
		must(t, f.Sync())
		return f
	}
	for server, op := range map[string]string{"mds": "report_sizes", "oss0": "write"} {
		t.Run("error of "+server, func(t *testing.T) {
			f := dirty(t, server)
			m.fail(t, server, "error_reply", "ENOSPC", "op:"+op)
			defer m.fail(t, server, "0", "0", "")
			putAt(t, f, []byte("second"), 0)
			run(t, "", "true") // The child's close must leave the error to this process.
			is(t, "close", f.Close(), unix.ENOSPC)
		})
		t.Run("error of "+server+" in a child", func(t *testing.T) {
			f := dirty(t, server)
			m.fail(t, server, "error_reply", "ENOSPC", "op:"+op)
			defer m.fail(t, server, "0", "0", "")
			child := exec.Command("sh", "-c", "printf child")
			child.Stdout = f
			must(t, child.Run()) // Its exit ignores the error.
			is(t, "the opener's close", f.Close(), unix.ENOSPC)
		})
		t.Run("waits for "+server, func(t *testing.T) {
			f := dirty(t, server)
			writer := exec.Command("sh", "-c", "printf child; echo >&2; exec sleep 600")
			writer.Stdout = f
			written, err := writer.StderrPipe()
			must(t, err)
			must(t, writer.Start())
			_, err = written.Read(make([]byte, 1))
			must(t, err)
			putAt(t, f, []byte("second"), 0)

			m.node(t, server).signal(t, syscall.SIGSTOP)
			defer m.node(t, server).signal(t, syscall.SIGCONT)
			within(t, 10*time.Second, "a child that inherits the descriptor", exec.Command("true").Run)
			within(t, 10*time.Second, "the end of a writer that is terminated", func() error {
				_ = writer.Process.Signal(syscall.SIGTERM)
				_ = writer.Wait() // It reports the signal.
				return nil
			})
			closed := make(chan error, 1)
			go func() { closed <- f.Close() }()
			select {
			case err := <-closed:
				t.Fatalf("close returned while the server stood still: %v", err)
			case <-time.After(300 * time.Millisecond):
			}
			m.node(t, server).signal(t, syscall.SIGCONT)
			within(t, 30*time.Second, "close", func() error { return <-closed })
			if got, err := os.ReadFile(f.Name()); err != nil || string(got) != "second" {
				t.Errorf("the file holds %q: %v", got, err)
			}
		})
	}
	t.Run("one request for a small file", func(t *testing.T) {
		const files = 200
		var open []*os.File
		for i := range files {
			open = append(open, createOpen(t, fmt.Sprintf("%s/small%d", m.mnt, i), os.O_WRONLY))
		}
		before := m.requests(t, "")
		for _, f := range open {
			putAt(t, f, make([]byte, 4096), 0)
			must(t, closeCopy(f))
			must(t, closeCopy(f))
		}
		if n := m.requests(t, "") - before; n < files || n > files+files/10 {
			t.Errorf("%d requests for the closes of %d files", n, files)
		}
	})
}
