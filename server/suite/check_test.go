package suite

import (
	"os"
	"strings"
	"testing"
)

// A file system of one process listens on no port. It is checked by its mount all the same, with more targets than lctl has connections.
func TestCheckByTheMountOfOneProcess(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{osts: 17})
	bin, err := strakeBinary()
	must(t, err)
	must(t, os.Mkdir(c.mnt+"/d", 0o755))
	if out := run(t, "", bin, "check", "--mount", c.mnt, "--repair"); !strings.Contains(out, "2 inodes, 0 files, 0 objects on 18 targets: nothing found") {
		t.Error(out)
	}
}

// An OST is put back from an older copy. Files that have lost a stripe are named as lost by a repair, on stopped or on running targets. They
// cannot be read until they are rewritten; then du and quota agree again.
func TestRepairAfterAnOSTWentBack(t *testing.T) {
	for _, how := range []string{"stopped", "running"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, layoutAll, clusterOptions{osts: 2})
			bin, err := strakeBinary()
			must(t, err)
			c.lfs(t, "setstripe", "-c", "2", "-i", "0", "-S", "64K", c.mnt)
			must(t, os.WriteFile(c.mnt+"/old", make([]byte, 128<<10), 0o644))
			must(t, c.stop())
			shell(t, c.base, "cp -a data/ost0 copy")
			c.restart(t)
			must(t, os.Remove(c.mnt+"/old"))
			must(t, os.WriteFile(c.mnt+"/new", make([]byte, 128<<10), 0o644)) // Its size does not depend on the first stripe.
			must(t, c.stop())
			shell(t, c.base, "rm -r data/ost0; mv copy data/ost0")
			var out string
			if how == "stopped" {
				out, err = c.inspect("--repair")
			}
			c.restart(t)
			if how == "running" {
				must(t, touch(c.mnt+"/later")) // when the OST has made objects again
				if _, err := os.ReadFile(c.mnt + "/new"); err == nil {
					t.Error("a file reads as if it had lost nothing")
				}
				out, err = output("", bin, "check", "--mount", c.mnt, "--repair")
			}
			if cmdStatus(err) != 1 || !strings.Contains(out, "/new: stripe 0 is not there [repaired") || strings.Count(out, "[lost]") != 1 {
				t.Fatalf("%v\n%s", err, out)
			}
			if _, err := os.ReadFile(c.mnt + "/new"); err == nil {
				t.Error("after the repair a file reads as if it had lost nothing")
			}
			must(t, os.WriteFile(c.mnt+"/new", make([]byte, 128<<10), 0o644))
			if how == "stopped" { // The repair has put the removed file's object into lost+found before the OST was found outdated.
				c.mustLctl(t, []string{"all"}, "set_param", "obdfilter.strake-OST0000.outdated=accept")
			}
			c.sameUsage(t)
		})
	}
}

// An OST that is deactivated for good does not keep the rest from being checked, and who asks for it is told why it cannot be had.
func TestWorkBesideADeactivatedOST(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2})
	bin, err := strakeBinary()
	must(t, err)
	c.onOST(t, c.mnt+"/f", 1)
	c.node(t, "oss1").terminate(t)
	c.mustLctl(t, []string{"mds"}, "deactivate", "-P", "strake-OST0001")
	if out := run(t, "", bin, "check", "--mount", c.mnt, "--repair"); !strings.Contains(out, "nothing found\nnot looked at: strake-OST0001") {
		t.Error(out)
	}
	if out, err := output("", bin, "lfs", "setstripe", "-i", "1", c.mnt+"/g"); err == nil || !strings.Contains(out, "deactivated") {
		t.Errorf("%v: %s", err, out)
	}
}
