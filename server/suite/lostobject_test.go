package suite

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// wantNoArchive fails if tar, which trusts a file's size and blocks, archives a file without an error.
func wantNoArchive(t *testing.T, when, path string) {
	t.Helper()
	if _, err := output("", "tar", "--sparse", "-cf", t.TempDir()+"/archive", path); err == nil {
		t.Errorf("%s: tar has archived %s", when, run(t, "", "stat", "-c", "%s bytes in %b blocks", path))
	}
}

// A file whose object is lost together with the OST's database is not taken for a hole.
func TestLostObjectIsNoHole(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{osts: 1})
	file, data := c.mnt+"/f", pattern("lost", 200_000)
	c.lfs(t, "setstripe", "-c", "1", file)
	must(t, errors.Join(os.WriteFile(file, data, 0o644), c.stop()))
	shell(t, c.base, "rm data/ost0/meta.db $(grep -rl lost@ data/ost0/O)")
	if out, err := c.inspect("--repair"); cmdStatus(err) != 1 {
		t.Fatalf("repair: %v\n%s", err, out)
	}
	c.restart(t)
	wantNoArchive(t, "after the repair", file)
	must(t, os.Truncate(file, int64(len(data)-1)))
	wantNoArchive(t, "after a truncate", file)
	if lines := c.logged(t, `"msg":"request failed"`); len(lines) != 1 {
		t.Errorf("the log says %q", lines)
	}
	must(t, os.Remove(file))
}

// An MDT that has lost commits says so. A file that it has back, although its object was destroyed, is not shortened to its first bytes.
func TestFileWithoutItsObjectKeepsItsSize(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{osts: 1})
	file, data := c.mnt+"/f", pattern("gone", 300_000)
	must(t, errors.Join(os.WriteFile(file, data, 0o644), c.stop()))
	shell(t, c.base, "cp data/mdt0/meta.db older")
	c.restart(t)
	must(t, os.Remove(file))
	must(t, poll(time.Minute, func() error {
		if out, _ := output(c.base, "grep", "-rls", "gone@", "data/ost0/O"); out != "" {
			return retry("not destroyed: %s", out)
		}
		return nil
	}))
	must(t, c.stop())
	shell(t, c.base, "cp older data/mdt0/meta.db")
	c.restart(t)
	var st unix.Stat_t
	if must(t, unix.Stat(file, &st)); st.Size != int64(len(data)) {
		t.Errorf("%d of %d bytes", st.Size, len(data))
	}
	wantNoArchive(t, "after the fall back", file)
	c.awaitHealthText(t, "all", "lacks an object")
	must(t, poll(time.Minute, func() error {
		if out := c.mustLctl(t, []string{"all"}, "get_param", "events"); !strings.Contains(out, "fallen back to an earlier commit") {
			return retry("events: %s", out)
		}
		return nil
	}))
	if out, err := output("", c.toolBinary(t), "check", "--mount", c.mnt, "--repair"); cmdStatus(err) != 1 {
		t.Errorf("repair: %v\n%s", err, out)
	}
	must(t, poll(time.Minute, func() error { // The OST learns the object's file when the MDT has committed the repair.
		if out, err := output("", c.toolBinary(t), "lfs", "find", c.mnt, "--damaged"); err != nil || strings.TrimSpace(out) != file {
			return retry("lfs find --damaged: %v\n%s", err, out)
		}
		return nil
	}))
	must(t, os.Remove(file))
}

func TestUnreadableSparseFileIsNeitherHoleNorEnd(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{mount: "io_timeout=1s"})
	c.script(t, `for f in punched removed away; do
			lfs setstripe -c 1 -i 0 $f
			for at in 0 4 8; do yes $f@ | head -c 64K | dd of=$f bs=1M seek=$at conv=notrunc status=none; done
		done`)
	must(t, c.stop())
	oss := c.node(t, "oss0")
	shell(t, oss.data[0], "fallocate -p -o 4M -l 1M $(grep -rl punched@ O); rm $(grep -rl removed@ O)")
	c.restart(t)
	wantErrors := func(name string) {
		within(t, time.Minute, "copying the file "+name, func() error {
			wantNoArchive(t, name, c.mnt+"/"+name)
			if _, err := output(c.mnt, "cp", name, c.base+"/copy"); err == nil {
				return errors.New("cp reports no error")
			}
			return nil
		})
	}
	wantErrors("punched")
	wantErrors("removed")
	oss.terminate(t)
	wantErrors("away")
	oss.again(t)
	shell(t, c.mnt, "rm punched removed")
	must(t, poll(startTimeout, func() error {
		if out, _ := output(oss.data[0], "grep", "-rls", "punched@", "O"); out != "" {
			return retry("not destroyed: %s", out)
		}
		return nil
	}))
}
