package rebuild

import (
	"cmp"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/heal"
)

// settleEvery is the pause between two rounds of settling, each of which makes the OSTs commit.
const settleEvery = time.Second

// settle settles the files of its lane, with one request to each of their OSTs.
func (h *Healer) settle() {
	var jobs []*job
	h.mu.Lock()
	for j := h.takeLocked(laneSettle); j != nil; j = h.takeLocked(laneSettle) {
		jobs = append(jobs, j)
	}
	var files []*heal.File
	for _, j := range jobs { // A slow commit must not hold up their other steps. Settle notices what happens meanwhile.
		j.busy, h.waiting[j] = false, time.Now().Add(settleEvery)
	}
	h.mu.Unlock()
	commits := map[layout.OSTIndex]error{}
	for _, j := range jobs {
		if file, err := h.o.Files.File(j.fid); err == nil && !file.Writers && h.maySettle(file) {
			files = append(files, file)
			for c := range writableObjects(&file.Layout) {
				if inSync(c) || c.State == layout.Syncing && h.view.Load().osts[c.OST].ready { // It may be in sync by the end.
					commits[c.OST] = nil
				}
			}
		}
	}
	h.commitAll(commits)
	for _, file := range files {
		var err error
		for c := range writableObjects(&file.Layout) {
			if c.State != layout.Stale {
				err = cmp.Or(err, commits[c.OST])
			}
		}
		// The replies have told of restarts and evictions. A file that stays unsettled is still waiting, and comes again.
		if err == nil && h.maySettle(file) && h.settling.TryRLock() {
			if settled, _ := h.o.Files.Settle(h.ctx, file); settled {
				h.counters.settled.Inc()
			}
			h.settling.RUnlock()
		}
	}
}

func (h *Healer) maySettle(file *heal.File) bool {
	return situation{view: h.view.Load(), file: file}.plan().needs[stepSettle]
}
