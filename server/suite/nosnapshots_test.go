package suite

import (
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// openThroughHandle takes the file handle of a path, and opens it on another mount.
func openThroughHandle(t *testing.T, path, mount string) error {
	t.Helper()
	handle, _, err := unix.NameToHandleAt(unix.AT_FDCWD, path, 0)
	must(t, err)
	top, err := unix.Open(mount, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	must(t, err)
	defer unix.Close(top)
	fd, err := unix.OpenByHandleAt(top, handle, unix.O_RDONLY|unix.O_CLOEXEC)
	if err != nil {
		return err
	}
	return unix.Close(fd)
}

func TestMountHidesSnapshots(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2, extra: map[string]string{"client1": "-o nosnapshots"}})
	hiding := c.dirs()[1]
	shell(t, c.mnt, "mkdir -p d/sub real/.snapshots; echo text | tee d/deleted d/live >real/.snapshots/f")
	c.makeSnapshot(t, "old")
	shell(t, c.mnt, "rm d/deleted")
	c.makeSnapshot(t, "new")

	hidden := func(t *testing.T) {
		for _, path := range []string{
			"/.snapshots", "/.snapshots/old", "/.snapshots/old/d/deleted", "/d/.snapshots", "/d/.snapshots/old/sub",
		} {
			is(t, path, unix.Access(hiding+path, unix.F_OK), unix.ENOENT)
			is(t, "the handle of "+path, openThroughHandle(t, c.mnt+path, hiding), unix.ESTALE)
		}
		must(t, openThroughHandle(t, c.mnt+"/d/live", hiding))
		wantOutput(t, hiding, "cat real/.snapshots/f", "text")
		out, err := output(hiding, c.toolBinary(t), "lfs", "snapshot", "diff", "old", "new")
		if err == nil || !strings.Contains(out, "nosnapshots") {
			t.Errorf("lfs snapshot diff: %v: %s", err, out)
		}
	}
	t.Run("at first", hidden)
	mustRestartClient(t, hiding)
	t.Run("after a restart", hidden)

	t.Run("the name is reserved", func(t *testing.T) {
		name := hiding + "/d/.snapshots"
		is(t, "mkdir", os.Mkdir(name, 0o755), unix.EPERM)
		is(t, "create", os.WriteFile(name, nil, 0o644), unix.EPERM)
		is(t, "symlink", os.Symlink("sub", name), unix.EPERM)
		is(t, "link", os.Link(hiding+"/d/live", name), unix.EPERM)
		is(t, "rename", os.Rename(hiding+"/d/sub", name), unix.EPERM)
		for at, want := range map[string]string{hiding: "not permitted", c.mnt: "exists"} {
			out, err := output(at, c.toolBinary(t), "lfs", "mkdir", "-i", "0", "d/.snapshots")
			if err == nil || !strings.Contains(out, want) {
				t.Errorf("lfs mkdir on %s: %v: %s", at, err, out)
			}
		}
		wantOutput(t, c.mnt, "cat d/.snapshots/old/deleted", "text")
	})

	t.Run("a mounted snapshot shows itself alone", func(t *testing.T) {
		n := c.node(t, "client1")
		n.terminate(t)
		options := slices.Index(n.args, "nosnapshots")
		n.args[options] = "nosnapshots,fileset=/.snapshots"
		out, err := output("", n.args...)
		if err == nil || !strings.Contains(out, "name one snapshot") {
			t.Errorf("a mount of all snapshots: %v: %s", err, out)
		}
		n.args[options] = "nosnapshots,fileset=/.snapshots/new"
		n.again(t)
		must(t, c.waitMounted())
		must(t, openThroughHandle(t, inSnapshot(c.mnt, "new", "d/live"), hiding))
		wantOutput(t, hiding, "cat d/live", "text")
		is(t, "another snapshot", openThroughHandle(t, inSnapshot(c.mnt, "old", "d/live"), hiding), unix.ESTALE)
	})
}
