package suite

import (
	"bytes"
	"errors"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// This file is about streams, which go past the kernel's pages.

const streamBytes = 4 << 20

// smallStreams runs f on one thread, with mounts for which streamBytes are a stream.
// ours is false on a local file system, which caches all.
func smallStreams(t *testing.T, f func(t *testing.T, roots []string, ours bool)) {
	coherent(t, func(t *testing.T, m *mounts) {
		if !m.plain {
			first := m.client(t, 0).name
			m.set(t, first, "llite.*.write_cache_max_mb=2")
			defer m.set(t, first, "llite.*.write_cache_max_mb=64")
		}
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		f(t, m.folders(t), !m.plain)
	})
}

// reserve makes a file with so much space, and writes first into it.
func reserve(t *testing.T, path string, size int64, first string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	must(t, err)
	must(t, unix.Fallocate(int(f.Fd()), 0, 0, size))
	_, err = f.WriteString(first)
	must(t, errors.Join(err, f.Close()))
}

// writesPast writes size bytes, and reports whether the kernel has none of them.
func writesPast(t *testing.T, path string, flags, size int) bool {
	t.Helper()
	f, err := os.OpenFile(path, flags|os.O_CREATE, 0o644)
	must(t, err)
	defer f.Close()
	return goesPast(t, f, size)
}

// goesPast is writesPast for a file that is open.
func goesPast(t *testing.T, f *os.File, size int) bool {
	t.Helper()
	_, err := f.Write(bytes.Repeat([]byte{'s'}, size))
	must(t, err)
	var s unix.Cachestat_t
	must(t, unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &s, 0))
	return s.Cache == 0
}

// readWithoutAtime reads a file and leaves its inode alone. A new access time would reach the MDT after close(2) has returned, and recall the
// inode's lock from a mount that is opening the file. That mount would rightly take the file for shared, and write past the pages.
func readWithoutAtime(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOATIME, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

func TestOnlyStreamsGoPastThePages(t *testing.T) {
	smallStreams(t, func(t *testing.T, roots []string, ours bool) {
		at := roots[0] + "/"
		reserve(t, at+"reserved", streamBytes, "")
		reserve(t, at+"small", 1<<20, "")
		reserve(t, at+"begun", streamBytes, "header")
		for _, step := range []struct {
			why, name   string
			flags, size int
			past        bool
		}{
			{"little was reserved", "small", os.O_RDWR, 1 << 20, false},
			{"it has been written", "begun", os.O_RDWR, 1 << 20, false},
			{"much was reserved", "reserved", os.O_RDWR, 1 << 20, true},
			{"it is opened again", "reserved", os.O_RDWR, 1 << 20, false},
			{"the thread's first stream", "a", os.O_WRONLY, streamBytes, false},
			{"it may be read", "b", os.O_RDWR, 1 << 20, false},
			{"its second stream", "c", os.O_WRONLY, streamBytes, true},
			{"what follows a stream", "d", os.O_WRONLY, 1 << 20, true},
			{"what follows a short file", "e", os.O_WRONLY, 1 << 20, false},
		} {
			if past := writesPast(t, at+step.name, step.flags, step.size); past != (step.past && ours) {
				t.Errorf("%s: past the pages is %v", step.why, past)
			}
			got, err := readWithoutAtime(roots[1] + "/" + step.name)
			if err != nil || !bytes.HasPrefix(got, bytes.Repeat([]byte{'s'}, step.size)) {
				t.Errorf("%s: another mount reads other bytes (%v)", step.why, err)
			}
		}
	})
}

// TestUpdateOfANewFileGoesPastThePages: the first of the tasks that share a file often runs on the mount that has just made it.
func TestUpdateOfANewFileGoesPastThePages(t *testing.T) {
	smallStreams(t, func(t *testing.T, roots []string, ours bool) {
		must(t, os.Mkdir(roots[0]+"/new", 0o755))
		for name, size := range map[string]int{"/new/small": 100, "/new/large": 1 << 20} {
			must(t, os.WriteFile(roots[0]+name, []byte("header"), 0o644))
			f, err := os.OpenFile(roots[0]+name, os.O_WRONLY, 0)
			must(t, err)
			_, err = f.Seek(int64(len("header")), io.SeekStart)
			must(t, err)
			if past := goesPast(t, f, size); past != ours {
				t.Errorf("%s: past the pages is %v", name, past)
			}
			must(t, f.Close())
		}
		for _, root := range roots {
			got, err := os.ReadFile(root + "/new/small")
			if err != nil || string(got) != "header"+strings.Repeat("s", 100) {
				t.Errorf("%s reads %q (%v)", root, got, err)
			}
		}
	})
}

// TestStreamIsCoherentWithPages: a mapping and a reader of the writer's own mount have pages of what it writes past them.
func TestStreamIsCoherentWithPages(t *testing.T) {
	smallStreams(t, func(t *testing.T, roots []string, ours bool) {
		path := roots[0] + "/f"
		reserve(t, path, streamBytes, "")
		w, err := os.OpenFile(path, os.O_RDWR, 0)
		must(t, err)
		defer w.Close()
		if past := goesPast(t, w, 4096); past != ours {
			t.Fatalf("past the pages is %v", past)
		}
		r, err := os.Open(path)
		must(t, err)
		defer r.Close()
		b, err := unix.Mmap(int(w.Fd()), farByte, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		must(t, err)
		defer unix.Munmap(b)
		wantFarIn(t, r, "\x00\x00", "at first")
		for _, text := range []string{"a", "b", "c"} {
			b[1] = text[0]
			_, err = w.WriteAt([]byte(text), farByte)
			must(t, err)
			if string(b[:2]) != text+text {
				t.Errorf("the mapping has %q after %s was stored and written", b[:2], text)
			}
			wantFarIn(t, r, text+text, "stored and written")
			wantFarIn(t, w, text+text, "stored and written")
			wantFar(t, roots[1]+"/f", text+text, "stored and written")
		}
	})
}
