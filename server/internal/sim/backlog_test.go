package sim

import (
	"slices"
	"time"
)

// writeBehindRepairs overwrites coded files while the healer has many more to repair. Their writer has to wait for the work on its own file alone.
func (r *run) writeBehindRepairs() {
	const (
		files = 200 // Several times as many as the healer has workers for repairs.
		// slowdownMax allows for the repair that comes before a thaw.
		slowdownMax = 3
	)
	paths := r.putFiles(files, twoPlusOne())
	h := r.hosts[1]
	image, err := h.oss.running.disk.Image()
	r.must(err)
	r.codeFiles(paths)
	r.takeSnapshot()
	timeOverwrite := func(at string) time.Duration {
		began := time.Now()
		r.overwrite(at)
		r.note("overwriting %s has taken %v", at, time.Since(began))
		return time.Since(began)
	}
	usual := timeOverwrite(paths[0])
	r.rollBackTo(h, image)
	r.overwrite(paths[0]) // It waits until the OST serves again.
	for _, at := range slices.Backward(paths[files-12:]) {
		took := timeOverwrite(at)
		r.expect(took < slowdownMax*usual, "overwriting %s has taken %v, and %v without repairs", at, took, usual)
	}
}
