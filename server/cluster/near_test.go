package cluster_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
)

// objectFiles is how many files below the OSTs' folders this process has open for reading only.
func objectFiles(t *testing.T, s *dataServer) (n int) {
	t.Helper()
	list, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range list {
		to, err := os.Readlink(fd)
		if err != nil || !strings.HasPrefix(to, s.cluster.ostDir(0)+"/") {
			continue
		}
		if st, err := os.Stat(fd); err != nil || !st.Mode().IsRegular() {
			continue
		}
		info, err := os.ReadFile(strings.Replace(fd, "/fd/", "/fdinfo/", 1))
		if err != nil {
			continue
		}
		_, text, _ := strings.Cut(string(info), "flags:\t")
		text, _, _ = strings.Cut(text, "\n")
		flags, err := strconv.ParseUint(text, 8, 64)
		if err == nil && flags&unix.O_ACCMODE == 0 {
			n++
		}
	}
	return n
}

// awaitFiles waits until that are so many: an OST closes its own copy when it has handed a file out.
func awaitFiles(t *testing.T, s *dataServer, want int, when string) {
	t.Helper()
	n := objectFiles(t, s)
	for end := time.Now().Add(5 * time.Second); n != want && time.Now().Before(end); n = objectFiles(t, s) {
		runtime.Gosched()
	}
	if n != want {
		t.Errorf("%s: %d files open, want %d", when, n, want)
	}
}

// TestNearReads: a client of the OST's host reads from its files, always what the newest write of any client has left, also after the OST was started
// again; it closes a file when the lock on it is called back, so that a destroyed object takes no space.
func TestNearReads(t *testing.T) {
	reg := stats.NewRegistry()
	d := newData(t, overPipe, 1, osc.Options{})
	a, b := d.newClient(t, d.oss.tr, 1, osc.Options{Stats: reg}), d.newClient(t, d.oss.tr, 2, osc.Options{})
	near := reg.Counter("osc.strake-OST0000-osc.near_read_bytes", "")
	const size = 300_000
	got := make([]byte, size)
	check := func(what string, f *lov.File, want byte) {
		t.Helper()
		for range 3 {
			if n, err := f.ReadAt(bg, got, 0); n != size || err != nil || !bytes.Equal(got, bytes.Repeat([]byte{want}, size)) {
				t.Fatalf("%s: %d bytes, %v, first %d, want %d", what, n, err, got[0], want)
			}
		}
	}
	fa, fb := a.open(t, 1, 1, layout.MinStripeSize), b.open(t, 1, 1, layout.MinStripeSize)
	put := func(f *lov.File, with byte) {
		t.Helper()
		var h lov.How
		if _, err := f.Write(bg, [][]byte{bytes.Repeat([]byte{with}, size)}, 0, now(), &h); err != nil {
			t.Fatal(err)
		}
	}
	put(fb, 1)
	check("first", fa, 1)
	if near.Load() == 0 {
		t.Error("all over the network")
	}
	awaitFiles(t, d.oss, 1, "while it is read")
	put(fb, 2)
	awaitFiles(t, d.oss, 0, "after the lock went back")
	check("written by another", fa, 2)
	d.oss.restart()
	before := near.Load()
	check("after a restart", fa, 2)
	put(fb, 3)
	check("written after it", fa, 3)
	if near.Load() == before {
		t.Error("all over the network since the restart")
	}
	if err := a.close(bg); err != nil {
		t.Error(err)
	}
	awaitFiles(t, d.oss, 0, "after the client's end")
}

// TestNearReadsAreVerified: damage gives EIO for its block alone, also where the client has cached that the block was a hole.
func TestNearReadsAreVerified(t *testing.T) {
	reg := stats.NewRegistry()
	d := newData(t, overPipe, 1, osc.Options{})
	f := d.newClient(t, d.oss.tr, 1, osc.Options{Stats: reg}).open(t, 1, 1, layout.MinStripeSize)
	near := reg.Counter("osc.strake-OST0000-osc.near_read_bytes", "")
	const page, size = 4096, 10*4096 + 7
	want := make([]byte, size)
	put := func(off, n int) {
		t.Helper()
		copy(want[off:], bytes.Repeat([]byte{9}, n))
		_, err := f.Write(bg, [][]byte{want[off : off+n]}, uint64(off), now(), &lov.How{})
		must(t, errors.Join(err, f.Sync(bg)))
	}
	read := func(off, n int) error {
		got := make([]byte, n)
		k, err := f.ReadAt(bg, got, uint64(off))
		if err == nil && !bytes.Equal(got[:k], want[off:off+n]) {
			t.Fatalf("wrong bytes at %d", off)
		}
		return err
	}
	put(0, 2*page)
	put(size-page, page)
	must(t, errors.Join(read(0, size), read(0, size)))
	object, err := os.OpenFile(d.oss.cluster.ostDir(0)+"/O/0/d1/1", os.O_WRONLY, 0)
	must(t, err)
	defer object.Close()
	for _, c := range []struct {
		name   string
		off    int
		before func()
		with   []byte
	}{
		{"a lost write", 6 * page, func() { put(6*page, page) }, make([]byte, page)},
		{"data", page + 5, func() {}, []byte{8}}, {"a hole", 4*page + 5, func() {}, []byte{1}}, {"the last block", size - 1, func() {}, []byte{8}},
	} {
		c.before()
		_, err := object.WriteAt(c.with, int64(c.off))
		must(t, err)
		if err := read(c.off, 1); status.Of(err) != status.IO {
			t.Errorf("%s: %v", c.name, err)
		}
		before := near.Load()
		if err := read(c.off/page*page-100, 100); err != nil || near.Load() != before+100 {
			t.Errorf("%s: the bytes before it: %v, %d of them near", c.name, err, near.Load()-before)
		}
	}
	must(t, object.Truncate(8*page))
	if err := read(9*page, page); status.Of(err) != status.IO {
		t.Errorf("a short file: %v", err)
	}
}
