package disks

import (
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// respondPatience is how long a disk may take to list a directory.
const respondPatience = 3 * time.Second

// Prober finds disks that hang. Each costs it one wait and one thread, however often it is asked. The zero value is ready,
// and nil remembers nothing.
type Prober struct {
	unanswered sync.Map // the directories whose listing has outlasted respondPatience and still runs
}

// Forget makes the next question about a directory reach the disk, which may be another one by now.
func (p *Prober) Forget(dir string) { p.unanswered.Delete(Absolute(dir)) }

// Responds reports whether a directory's disk answers reads, be it with an error.
func (p *Prober) Responds(dir string) bool {
	if p == nil {
		p = new(Prober)
	}
	dir = Absolute(dir)
	if _, hangs := p.unanswered.Load(dir); hangs {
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
	p.unanswered.Store(dir, nil)
	go func() {
		<-done
		p.unanswered.Delete(dir)
	}()
	return false
}
