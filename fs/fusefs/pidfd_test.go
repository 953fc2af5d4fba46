package fusefs

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestIDsOfAThreadAreThoseOfTheMoment(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root")
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer unix.Setfsuid(0)
	for _, noPidfd := range []bool{false, true} {
		var c callers
		c.init(&Options{})
		c.noPidfd.Store(noPidfd)
		for _, want := range []int{4001, 4002, 0} {
			if err := unix.Setfsuid(want); err != nil {
				t.Fatal(err)
			}
			if uid, _ := c.idsOf(uint32(unix.Gettid())); int(uid) != want {
				t.Errorf("without pidfd %v: uid %d, want %d", noPidfd, uid, want)
			}
		}
		if uid, _ := c.idsOf(1 << 30); uid != nobody {
			t.Errorf("a thread that does not exist is user %d", uid)
		}
		c.close()
	}
}
