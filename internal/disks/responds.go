package disks

import (
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// respondPatience is how long a disk may take to list a directory.
const respondPatience = 3 * time.Second

// unanswered has the directories whose listing has outlasted respondPatience and still runs.
var unanswered sync.Map

// Responds reports whether a directory's disk answers reads, be it with an error. One that hangs costs the process one
// wait and one thread, however often it is asked about afterwards.
func Responds(dir string) bool {
	dir = Absolute(dir)
	if _, hangs := unanswered.Load(dir); hangs {
		return false
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = unix.Statfs(dir, new(unix.Statfs_t))
		_, _ = os.ReadDir(dir)
	}()
	const steps = 20 // A process that was stopped loses one step, and does not blame the disk.
	for range steps {
		select {
		case <-done:
			return true
		case <-time.After(respondPatience / steps):
		}
	}
	unanswered.Store(dir, nil)
	go func() {
		<-done
		unanswered.Delete(dir)
	}()
	return false
}
