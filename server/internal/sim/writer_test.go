package sim

import (
	"sync"
	"syscall"
	"time"

	"github.com/strakefs/strake/server/internal/sim/model"
)

// plannedWrite is one write of a task that runs beside a step.
type plannedWrite struct {
	pause  time.Duration
	offset int
	data   []byte
}

// mayKeepWriting may start a task that writes to a file through one descriptor, while the servers copy or move the file's objects.
// The function that it returns waits for the task, and tells the model. The inode may be nil.
func (r *run) mayKeepWriting(at string, i *model.Inode) (wait func()) {
	const writes = 16
	if i == nil || !r.writable(i) || r.ambush != nil || !r.untroubled() || !r.chance(60) {
		return func() {}
	}
	m := r.anyMount()
	plan := make([]plannedWrite, writes)
	for n := range plan {
		plan[n].pause = r.upTo(100*r.shape.Latency + 10*r.shape.DiskLatency)
		plan[n].offset, plan[n].data = r.drawWrite(i)
	}
	done := r.bounded("writing beside the step")
	r.note("%v: keeps writing to %s", m, at)
	f, err := m.open(background, i.Owner, at, syscall.O_WRONLY)
	r.succeed("open", err)
	var task sync.WaitGroup
	if r.chance(50) {
		task.Go(r.stallLinksToOSTs(m))
	}
	task.Go(func() {
		for _, w := range plan {
			time.Sleep(w.pause)
			_, err := f.write(w.offset, w.data)
			r.succeed("write", err)
			r.succeed("fsync", f.fsync())
		}
		r.succeed("close", f.close())
	})
	return func() {
		task.Wait()
		done()
		for _, w := range plan {
			r.model.Change(i, i.Content.Write(w.offset, w.data))
		}
		r.checkFile(r.otherMount(m), at, i)
	}
}

// stallLinksToOSTs holds back what a mount sends to all hosts but the leader, so that its requests arrive with an outdated layout.
// The function that it returns ends the stall before any timeout can notice it.
func (r *run) stallLinksToOSTs(m *mount) (end func()) {
	r.note("  its requests to the OSTs are delayed")
	leader := r.leader()
	for _, h := range r.hosts {
		if h != leader {
			r.network.Cut(m.address, h.address)
		}
	}
	return func() {
		time.Sleep(time.Second)
		r.network.Heal(m.address)
	}
}
