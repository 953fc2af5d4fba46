package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantOnly holds that a directory has one entry: a regular file of mode 0600 with this content.
func wantOnly(t *testing.T, path, content string) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Dir(path))
	must(t, err)
	info, err := os.Lstat(path)
	must(t, err)
	got, err := os.ReadFile(path)
	must(t, err)
	if len(entries) != 1 || info.Mode() != 0o600 || string(got) != content {
		t.Errorf("entries %v, mode %v, content %q; want only %q", entries, info.Mode(), got, content)
	}
}

func TestFailureKeepsTheOldFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	must(t, Write(path, []byte("old")))
	failure := errors.New("no content")
	if err := Replace(path, func(*os.File) error { return failure }); !errors.Is(err, failure) {
		t.Errorf("got %v", err)
	}
	wantOnly(t, path, "old")
}

func TestLinksAreReplacedAndNotFollowed(t *testing.T) {
	other := filepath.Join(t.TempDir(), "other")
	must(t, Write(other, []byte("other")))
	dir := t.TempDir()
	path := filepath.Join(dir, "f")

	must(t, os.Symlink(other, path))
	must(t, Write(path, []byte("first")))
	wantOnly(t, path, "first")

	must(t, os.Symlink(other, path+".new"))
	must(t, WriteExclusive(dir, []byte("second"), "f"))
	wantOnly(t, path, "second")
	wantOnly(t, other, "other")
}
