package suite

import (
	"os/exec"
	"testing"
	"time"
)

// TestChangeOfAKilledCallerIsSeen: the request is carried out after its caller has gone, and after the mount has cached what was before. The MDT calls back
// no lock of the mount that makes a change.
func TestChangeOfAKilledCallerIsSeen(t *testing.T) {
	const look = `stat -c '%n %a %h %y' . * || true; getfacl * || true`
	for _, c := range []struct{ op, command string }{
		{"setattr", "chmod 600 f"}, {"setxattr", "setfacl -m u:7:rwx f"},
		{"create", "mkdir d"}, {"link", "ln f third"}, {"unlink", "rm f"}, {"rename", "mv g f"},
		{"rename", "mv g new"}, {"rename", "mv g h"}, {"unlink", "rm g"}, {"setattr", "chmod 600 g"}, // Write-back still holds these.
	} {
		t.Run(c.command, func(t *testing.T) {
			t.Parallel()
			m := faulty(t, 2)
			dirs := m.folders(t)
			shell(t, dirs[0], "touch f g h; ln f second")
			before := shell(t, dirs[0], look)
			m.fail(t, "mds", "delay_request", "2000", "op:batch|"+c.op+"+times:1")
			caller := exec.Command("sh", "-c", "exec "+c.command)
			caller.Dir = dirs[0]
			must(t, caller.Start())
			m.waitFailed(t, "mds", 0)
			must(t, caller.Process.Kill())
			_ = caller.Wait() // It was killed.
			must(t, poll(20*time.Second, func() error {
				if here, there := shell(t, dirs[0], look), shell(t, dirs[1], look); there == before || here != there {
					return retry("before:\n%s\nthe caller's mount:\n%s\nanother:\n%s", before, here, there)
				}
				return nil
			}))
		})
	}
}
