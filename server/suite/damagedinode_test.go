package suite

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestDamagedInodes: through a kernel, a file whose inode fails its checksum gives EIO, is listed, and can be removed and replaced.
func TestDamagedInodes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{})
	shell(t, c.mnt, "mkdir -m 1777 d tree; for f in d/a d/b d/c tree/x; do echo DAMAGEHERE >$f; done; echo whole >d/whole; echo new >d/new")
	must(t, c.stop())
	db, err := os.OpenFile(filepath.Join(c.node(t, "mds").data[0], "meta.db"), os.O_RDWR, 0)
	must(t, err)
	b := make([]byte, 1<<20)
	n, _ := db.ReadAt(b, 0) // The file may be shorter.
	_, err = db.WriteAt(bytes.ReplaceAll(b[:n], []byte("DAMAGEHERE"), []byte("DAMAGEHERF")), 0)
	must(t, err)
	must(t, db.Close())
	c.restart(t)

	at := func(name string) string { return filepath.Join(c.mnt, "d", name) }
	var st unix.Stat_t
	for range 2 { // The second time the kernel has seen the stand-in.
		is(t, "stat", unix.Lstat(at("a"), &st), unix.EIO)
		is(t, "open", openClose(at("a"), unix.O_RDONLY), unix.EIO)
		is(t, "chmod", unix.Chmod(at("a"), 0o600), unix.EIO)
		is(t, "rename", unix.Rename(at("a"), at("z")), unix.EIO)
	}
	if out := shell(t, c.mnt, "ls d | xargs; cat d/whole; ls -l d 2>&1 | grep -c 'Input/output error'"); out != "a b c new whole\nwhole\n3\n" {
		t.Errorf("the directory shows %q", out)
	}
	if out, err := output("", c.toolBinary(t), "lfs", "find", filepath.Join(c.mnt, "d"), "-uid", "0"); err == nil || strings.Count(out, "nput/output error") != 3 {
		t.Errorf("lfs find: %v\n%s", err, out)
	}
	if out, err := output(c.mnt, "setpriv", "--reuid=1000", "--regid=1000", "--clear-groups", "rm", "-f", "d/a"); err == nil || !strings.Contains(out, "not permitted") {
		t.Errorf("another user in a sticky directory: %v\n%s", err, out)
	}
	must(t, unix.Rename(at("new"), at("b")))
	if out := shell(t, c.mnt, "rm d/a; rm -f d/c; rm -rf tree; cat d/b; ls . d | xargs"); out != "new\n.: d d: b whole\n" {
		t.Errorf("afterwards: %q", out)
	}
	must(t, c.stop())
	if out, err := c.inspect("--repair"); cmdStatus(err) != 2 { // The files' owners are still charged.
		t.Errorf("check --repair: %v\n%s", err, out)
	}
	c.restart(t)
}
