package suite

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// The file's writer has died, so that only its object knows its size, and that object is refused.
func TestDamagedFileWithoutASizeCanBeRemoved(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{})
	oss, client := c.node(t, "oss0"), c.node(t, "client")
	path := filepath.Join(c.mnt, "f")
	c.lfs(t, "setstripe", "-c", "1", "-i", "0", path)
	shell(t, c.mnt, "echo old >f; sync f")
	c.awaitBaseline(t)
	copied := snapshot(t, oss, oss.data[0])
	writer, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	must(t, err)
	_, err = writer.WriteString("new\n")
	must(t, err)
	must(t, writer.Sync())
	c.awaitBaseline(t)
	client.kill(t)
	_ = writer.Close() // Its mount is gone.
	client.again(t)
	oss.kill(t)
	putBack(t, copied, oss.data[0])
	oss.again(t)
	c.awaitHealthText(t, "mds", "outdated=accept")

	_, err = os.Stat(path)
	is(t, "stat", err, syscall.EIO)
	must(t, os.Link(path, path+".link"))
	must(t, os.Chmod(path, 0o600))
	must(t, os.Rename(path, path+".moved"))
	_, err = os.Stat(path + ".link")
	is(t, "stat after the changes", err, syscall.EIO)
	shell(t, c.mnt, "rm f.link f.moved")
	c.repairStopped(t) // The old directory has brought back the objects of removed files.
}
