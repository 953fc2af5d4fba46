package suite

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// logged lists the lines of all nodes' logs that hold a text.
func (c *cluster) logged(t testing.TB, text string) (lines []string) {
	t.Helper()
	for _, n := range c.nodes {
		log, _ := os.ReadFile(n.log) // A node that was never started has none.
		for line := range strings.Lines(string(log)) {
			if strings.Contains(line, text) {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

// objectHolding finds the object file that holds some bytes, and where.
func (c *cluster) objectHolding(t testing.TB, needle []byte) (path string, off int64) {
	t.Helper()
	for _, n := range c.nodes {
		for _, dir := range n.data {
			all, _ := filepath.Glob(dir + "/O/*/*/*")
			for _, path := range all {
				b, _ := os.ReadFile(path) // A spare one may go meanwhile.
				if i := bytes.Index(b, needle); i >= 0 {
					return path, int64(i)
				}
			}
		}
	}
	t.Fatalf("no object holds %q", needle)
	return "", 0
}

// TestDamagedBlockCostsThatBlockAlone: through a mount, over the network and from the OST's own files, whatever the kernel reads ahead. Writes
// beside it and into it succeed, and an overwrite heals it.
func TestDamagedBlockCostsThatBlockAlone(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2, clients: 2})
	m := &mounts{cluster: c, at: c.dirs()}
	const page, bad = 4096, 300 * 4096
	for round, near := range []string{"1", "0"} {
		name := "/f" + near
		data := pattern(name, 3<<20)
		m.lctlOn(t, "client1", "set_param", "osc.*.near_reads="+near)
		must(t, os.WriteFile(m.at[0]+name, data, 0o644))
		must(t, fsyncPath(m.at[0]+name))
		path, off := c.objectHolding(t, data[bad+100:][:40])
		object := int(openForBoth(t, path, 0).Fd())
		must(t, pwrite(object, "X", off))

		fd, got := int(openForBoth(t, m.at[1]+name, 0).Fd()), make([]byte, page)
		readPages := func(damaged bool) {
			t.Helper()
			for at := 0; at < len(data); at += page {
				n, err := unix.Pread(fd, got, int64(at))
				if at == bad && damaged {
					is(t, "the damaged block", err, unix.EIO)
				} else if err != nil || !bytes.Equal(got[:n], data[at:at+page]) {
					t.Fatalf("near_reads=%s: the block at %d: %d bytes, %v", near, at, n, err)
				}
			}
		}
		readPages(true)
		_, err := os.ReadFile(m.at[1] + name)
		is(t, "the whole file", err, unix.EIO)
		if out := m.lctlOn(t, "client1", "get_param", "-n", "osc.*.near_read_bytes"); strings.Trim(out, "0\n") == "" {
			t.Error("nothing was read from the OST's files")
		}

		writer := int(openForBoth(t, m.at[0]+name, 0).Fd())
		for _, at := range []int{bad - 3, bad + 2000, bad + page - 3} {
			must(t, pwrite(writer, string(data[at:at+copy(data[at:], "patch")]), int64(at)))
		}
		must(t, unix.Fsync(writer))
		readPages(true)
		must(t, pwrite(writer, string(data[bad:bad+page]), bad))
		must(t, unix.Fsync(writer))
		readPages(false)
		if lines := c.logged(t, `"msg":"damaged file`); len(lines) != round+1 {
			t.Errorf("the logs say %q", lines)
		}
	}
}
