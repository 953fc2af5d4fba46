package suite

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"
)

var readdirRow = regexp.MustCompile(`readdir +\d+`)

// rewindAndList returns the names of an open directory in order, and looks at each as ls -l does.
func rewindAndList(t *testing.T, dir *os.File) (names []string) {
	t.Helper()
	_, err := dir.Seek(0, io.SeekStart)
	must(t, err)
	entries, err := dir.Readdir(0)
	must(t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	slices.Sort(names)
	return names
}

// openListedByKernel makes a directory of some pages, and returns a descriptor of the second mount that the kernel lists by itself.
func (m *mounts) openListedByKernel(t *testing.T, name string) (dir *os.File) {
	t.Helper()
	path := filepath.Join(m.at[1], name)
	must(t, os.Mkdir(filepath.Join(m.mnt, name), 0o755))
	for i := range 60 {
		must(t, os.WriteFile(filepath.Join(m.mnt, name, fmt.Sprintf("%0200d", i)), nil, 0o644))
	}
	readdirs := func() string { return readdirRow.FindString(m.param(t, "client1", "llite.*.stats")) }
	must(t, poll(time.Minute, func() (err error) { // The first listing moves the access time.
		dir, err = os.Open(path)
		must(t, err)
		rewindAndList(t, dir)
		before := readdirs()
		rewindAndList(t, dir)
		if before == "" || readdirs() != before {
			return retry("a repeated listing reaches the client; its close gives %v", dir.Close())
		}
		return nil
	}))
	return dir
}

func TestKernelListsOnlyUnchangedDirectories(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2, clients: 2, tls: true})
	m := &mounts{cluster: c, at: c.dirs()}
	for _, step := range []struct {
		name    string
		creator int
		before  func(dir *os.File)
	}{
		{"another mount", 0, func(*os.File) {}},
		{"this mount", 1, func(*os.File) {}},
		{"crash of the MDS", 0, func(*os.File) { m.crash(t, "mds") }},
		{"restart of the client", 0, func(*os.File) { run(t, "", m.toolBinary(t), "client", "restart", m.at[1]) }},
	} {
		dir := m.openListedByKernel(t, step.name)
		want := rewindAndList(t, dir)
		step.before(dir)
		for round := range 4 { // Later rounds fill the kernel's cache without a lock, or begin to before the change.
			if round == 3 {
				_, err := dir.Seek(0, io.SeekStart)
				must(t, err)
				_, err = dir.Readdirnames(1)
				must(t, err)
			}
			createKeepingTimes(t, filepath.Join(m.at[step.creator], step.name), fmt.Sprint("new", round))
			want = append(want, fmt.Sprint("new", round))
			_, err := dir.Readdirnames(0)
			must(t, err)
			if got := rewindAndList(t, dir); !slices.Equal(got, want) {
				t.Errorf("%s, round %d: %d names are listed, want %d", step.name, round, len(got), len(want))
			}
		}
		must(t, dir.Close())
	}
}

// createKeepingTimes makes a file, and sets its directory's mtime back, by which the kernel could notice the change.
func createKeepingTimes(t *testing.T, dir, name string) {
	t.Helper()
	before, err := os.Stat(dir)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o644))
	must(t, os.Chtimes(dir, time.Time{}, before.ModTime()))
}
