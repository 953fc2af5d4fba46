package near

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestColdReadsGoPastTheCache(t *testing.T) {
	want := make([]byte, 2*directBytes+100)
	rand.Read(want)
	host, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	f := NewFile(host)
	defer f.Close()
	_, err = host.Write(want)
	if err = errors.Join(err, host.Sync(), unix.Fadvise(int(host.Fd()), 0, 0, unix.FADV_DONTNEED)); err != nil {
		t.Fatal(err)
	}
	cached := func() bool {
		var st unix.Cachestat_t
		return unix.Cachestat(uint(host.Fd()), &unix.CachestatRange{Len: directBytes}, &st, 0) != nil || st.Cache > 0
	}
	b, before := make([]byte, directBytes), cached() // So large a slice begins with a page.
	read := func(off int) {
		t.Helper()
		n, err := f.ReadAt(b, int64(off))
		if err != nil && err != io.EOF || !bytes.Equal(b[:n], want[off:min(len(want), off+len(b))]) {
			t.Errorf("%d bytes at %d are wrong: %v", n, off, err)
		}
	}
	if read(0); !before && cached() {
		t.Error("the read has filled the cache")
	}
	read(2 * directBytes)
	copy(want[9000:], "dirty")
	if _, err := host.WriteAt([]byte("dirty"), 9000); err != nil {
		t.Fatal(err)
	}
	read(0)
	read(1)
	f.Close()
	if _, err := f.ReadAt(b, 0); !errors.Is(err, os.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

func TestCachedReadEndsWithTheFile(t *testing.T) {
	host, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	f := NewFile(host)
	defer f.Close()
	if _, err := host.WriteString("cached"); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 10)
	n, err := f.ReadCachedAt(b, 1)
	if errors.Is(err, unix.EOPNOTSUPP) {
		t.Skip("needs RWF_NOWAIT")
	}
	if err != io.EOF || string(b[:n]) != "ached" {
		t.Errorf("read %q, %v", b[:n], err)
	}
	if n := testing.AllocsPerRun(10, func() { _, _ = f.ReadCachedAt(b, 0) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
