package suite

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/redundancy"
)

var registeredOST = regexp.MustCompile(`(strake-OST([0-9a-f]{4})): registered`)

// readPastCache reads a file from the OSTs.
func readPastCache(t testing.TB, path string) (b []byte) {
	within(t, tortureStall, "reading "+path, func() (err error) {
		b, err = readDirect(path)
		return err
	})
	return b
}

func readDirect(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECT, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(bufio.NewReaderSize(f, 1<<20))
}

// rebuildStatus is that of the MDT in a process, zero if it has none. It asks through lctl: a page fault of the load that waits for an OST
// stops the whole test process at its next garbage collection, and a deadline in this process would then blame the MDS.
func (c *cluster) rebuildStatus(t testing.TB, n *node) (s redundancy.Status) {
	out, err := c.lctlOf(t, []string{n.name}, "get_param", "-n", "lod.*.rebuild_status")
	if err == nil {
		must(t, json.Unmarshal([]byte(out), &s))
	} else if !strings.Contains(out, "param_path") {
		t.Fatalf("the rebuild's status on %s: %v: %s", n.name, err, out)
	}
	return s
}

// awaitHealed waits until every file has all its copies, and if asked until they are settled.
func awaitHealed(t testing.TB, mnt string, status func() redundancy.Status, settled bool) {
	t.Helper()
	must(t, poll(tortureStall, func() error {
		s := status()
		if s.Counted && s.DegradedFiles+s.LostFiles == 0 && len(s.Away) == 0 && (!settled || s.UnsettledFiles == 0) {
			return nil
		}
		time.Sleep(100 * time.Millisecond)
		return retry("the files of %s are not healed: %+v", mnt, s)
	}))
}

func verifyTree(t testing.TB, c *cluster, dir string) {
	run(t, "", "find", dir, "-type", "f", "-exec", c.toolBinary(t), "lfs", "mirror", "verify", "{}", "+")
}
