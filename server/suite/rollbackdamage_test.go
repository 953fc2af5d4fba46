package suite

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// replaceInFile replaces a text by another of the same length, wherever the first MiBs of a file have it.
func replaceInFile(t *testing.T, path, from, to string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	defer f.Close()
	b := make([]byte, 4<<20)
	n, _ := f.ReadAt(b, 0) // The file may be shorter.
	if !bytes.Contains(b[:n], []byte(from)) {
		t.Fatalf("%s does not have %q", path, from)
	}
	_, err = f.WriteAt(bytes.ReplaceAll(b[:n], []byte(from), []byte(to)), 0)
	must(t, err)
}

// TestRollbackWaitsForDamagedInodes: the MDT cannot tell whether a file with a damaged inode has changed since an OST's snapshot.
func TestRollbackWaitsForDamagedInodes(t *testing.T) {
	for _, fate := range []string{"is removed", "is repaired"} {
		t.Run(fate, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, layoutProcesses, clusterOptions{})
			oss, mds := c.node(t, "oss0"), c.node(t, "mds")
			changed := filepath.Join(c.mnt, "changed")
			c.lfs(t, "setstripe", "-c", "1", "-i", "0", c.mnt)
			shell(t, c.mnt, "mkdir $(seq 100)") // Few inodes would lie in the database's root page, which has a second copy.
			files := versions{t: t, dir: c.mnt, last: map[string][]byte{}}
			files.write("same", "changed")
			must(t, os.Chown(changed, 0x44414d41, 0x47454421)) // Its inode then has the bytes "DAMAGED!".
			c.awaitBaseline(t)
			old := snapshot(t, oss, oss.data[0])
			files.write("changed")
			must(t, c.stop())
			putBack(t, old, oss.data[0])
			database := filepath.Join(mds.data[0], "meta.db")
			replaceInFile(t, database, "DAMAGED!", "DAMAGED?")
			must(t, c.startServers("oss0", "oss1", "mds"))
			mds.said(t, "until the MDT's damaged files are removed", 1)
			c.awaitHealthText(t, "oss0", "while inodes are damaged")

			if fate == "is repaired" {
				must(t, c.stop())
				if out, _ := c.inspect("--repair"); !strings.Contains(out, "its inode is lost") { // Its status tells of the loss.
					t.Errorf("strake check --repair does not name the damaged file:\n%s", out)
				}
				c.restart(t)
				mds.said(t, "was outdated, and serves again", 1)
			} else {
				must(t, c.node(t, "client").start())
				must(t, c.waitMounted())
			}
			_, err := os.ReadFile(changed)
			is(t, "reading the changed file", err, syscall.EIO)
			run(t, "", "rm", "-f", changed)
			files.verify("same")
			c.repairStopped(t)
		})
	}
}
