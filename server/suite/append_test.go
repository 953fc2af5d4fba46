package suite

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// openFile opens path until the test ends.
func openFile(t testing.TB, path string, flags int) *os.File {
	t.Helper()
	fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o644)
	must(t, err)
	f := os.NewFile(uintptr(fd), path)
	t.Cleanup(func() { f.Close() })
	return f
}

// setFlags replaces the status flags of an open file, as fcntl(F_SETFL) does.
func setFlags(t testing.TB, f *os.File, flags int) {
	t.Helper()
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETFL, flags)
	must(t, err)
}

// holdsOnAll checks a file's content through every root.
func holdsOnAll(t testing.TB, roots []string, name, want string) {
	t.Helper()
	for i, root := range roots {
		if got, err := os.ReadFile(filepath.Join(root, name)); err != nil || string(got) != want {
			t.Errorf("%s on mount %d: %.80q, %v; want %.80q", name, i, got, err, want)
		}
	}
}

// TestWritesFollowTheFlagsOfTheCall: pwritev2(2) overrules O_APPEND for one call.
func TestWritesFollowTheFlagsOfTheCall(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		roots := m.folders(t)[:2]
		write := func(f *os.File, text string, flags int) {
			t.Helper()
			_, err := unix.Pwritev2(int(f.Fd()), [][]byte{[]byte(text)}, 0, flags)
			if err == unix.EOPNOTSUPP {
				t.Skip("this kernel has no RWF_NOAPPEND")
			}
			must(t, err)
		}
		plain := openFile(t, roots[0]+"/f", unix.O_WRONLY|unix.O_CREAT)
		write(plain, "start ", 0)
		other, long := openFile(t, roots[1]+"/f", unix.O_WRONLY|unix.O_APPEND), strings.Repeat("a", 3<<20)
		write(other, "other ", 0)
		write(plain, long, unix.RWF_APPEND)
		holdsOnAll(t, roots, "f", "start other "+long)
		write(other, "START", unix.RWF_NOAPPEND)
		holdsOnAll(t, roots, "f", "START other "+long)

		lone := openFile(t, roots[0]+"/lone", unix.O_WRONLY|unix.O_CREAT|unix.O_APPEND)
		write(lone, "xxx", 0)
		write(lone, "N", unix.RWF_NOAPPEND)
		holdsOnAll(t, roots, "lone", "Nxx")
	})
}

// TestWritesFollowTheAppendFlagOfTheMoment: fcntl(F_SETFL) sets and clears O_APPEND on an open file.
func TestWritesFollowTheAppendFlagOfTheMoment(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		roots := m.folders(t)[:2]
		f := openFile(t, filepath.Join(roots[0], "cleared"), unix.O_RDWR|unix.O_CREAT|unix.O_APPEND)
		_, err := f.WriteString("....body")
		must(t, err)
		setFlags(t, f, 0)
		_, err = unix.Pwrite(int(f.Fd()), []byte("HEAD"), 0)
		must(t, err)
		holdsOnAll(t, roots, "cleared", "HEADbody")

		var files []*os.File
		for _, root := range roots {
			files = append(files, openFile(t, filepath.Join(root, "set"), unix.O_WRONLY|unix.O_CREAT))
			setFlags(t, files[len(files)-1], unix.O_APPEND)
		}
		want := ""
		for i, word := range []string{"A0 ", "B0 ", "A1 ", "B1 ", "A2 ", "B2 "} {
			_, err := files[i%2].WriteString(word)
			must(t, err)
			want += word
			holdsOnAll(t, roots, "set", want)
		}
	})
}
