package suite

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// pageOf fills a page with a text. Of a file that was just written, the kernel keeps only whole pages.
func pageOf(text string) string { return text + strings.Repeat(" ", os.Getpagesize()-len(text)) }

// openLocally returns a descriptor of the second mount that the MDT does not know. The report of a new file's close comes first.
func (m *mounts) openLocally(t *testing.T, name string) *os.File {
	t.Helper()
	path := filepath.Join(m.at[1], name)
	must(t, os.Mkdir(filepath.Dir(path), 0o755)) // In a directory whose new files others remove, a mount keeps no locks.
	must(t, os.WriteFile(path, []byte(pageOf(name)), 0o644))
	m.reportsDone(t)
	before := m.param(t, "client1", "llite.*.local_opens")
	f, err := os.Open(path)
	must(t, err)
	if m.param(t, "client1", "llite.*.local_opens") == before {
		t.Errorf("the open of %s has asked the MDT", name)
	}
	return f
}

// TestLocalOpensOfASquashedMount: such a mount needs the MDT's consent for each read, and a ticket to keep an open through a restart.
func TestLocalOpensOfASquashedMount(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2, clients: 2, tls: true})
	m := &mounts{cluster: c, at: c.dirs()}
	must(t, os.Chmod(m.mnt, 0o777))
	private := filepath.Join(m.at[1], "private")
	must(t, os.Mkdir(private, 0o700))
	m.nodemap(t, "add lab", "modify --name lab --property trusted --value 1", "add_range --name lab --range client1")
	must(t, poll(time.Minute, func() error { // The nodemap's change recalls the locks in the background.
		dir, err := os.Open(private)
		if err == nil {
			return retry("a squashed root opens root's directory; its close gives %v", dir.Close())
		}
		is(t, "the open of root's directory", err, unix.EACCES)
		return nil
	}))
	f := m.openLocally(t, "read/f")
	before := timesOf(t, filepath.Join(m.mnt, "read/f"))
	_, err := io.ReadAll(f)
	must(t, errors.Join(err, f.Close()))
	m.reportsDone(t)
	if got := timesOf(t, filepath.Join(m.mnt, "read/f")).moved(before); got != "a--" {
		t.Errorf("for the other mount a read has moved %s, want the access time", got)
	}
	for _, step := range []struct {
		name      string
		meanwhile func(path string)
	}{
		{"recall", func(string) {}},
		{"two crashes of the MDS", func(path string) {
			m.crash(t, "mds")
			must(t, os.Chmod(path, 0))
			m.crash(t, "mds")
		}},
		{"restart of the client", func(string) { run(t, "", m.toolBinary(t), "client", "restart", m.at[1]) }},
		{"migration by this mount", func(path string) { m.lfs(t, "migrate", "-c", "2", path) }},
	} {
		name := step.name + "/f"
		f := m.openLocally(t, name)
		step.meanwhile(filepath.Join(m.at[1], name))
		must(t, os.Chmod(filepath.Join(m.mnt, name), 0))
		must(t, os.Remove(filepath.Join(m.mnt, name)))
		must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		if got, err := io.ReadAll(f); err != nil || string(got) != pageOf(name) {
			t.Errorf("after the %s the file has %.30q: %v", step.name, got, err)
		}
		must(t, f.Close())
	}
}
