package rebuild

import (
	"cmp"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/heal"
)

// settleEvery is the pause between two rounds of markInSync, each of which makes the OSTs commit.
const settleEvery = time.Second

// markInSync is the step settle. It takes all files of its lane, with one request to each of their OSTs.
func (mr *mirrorer) markInSync() {
	var files []*heal.File
	commits := map[layout.OSTIndex]error{}
	for _, f := range mr.queue.takeSettleLane() {
		if file, err := mr.files.File(f); err == nil && !file.Writers && mr.mayMarkInSync(file) {
			files = append(files, file)
			for c := range writableObjects(&file.Layout) {
				isBeingFilled := c.State == layout.Syncing && mr.osts.view.Load().osts[c.OST].ready
				if inSync(c) || isBeingFilled { // It may be in sync by the end.
					commits[c.OST] = nil
				}
			}
		}
	}
	mr.osts.commitAll(commits)
	for _, file := range files {
		var err error
		for c := range writableObjects(&file.Layout) {
			if c.State != layout.Stale {
				err = cmp.Or(err, commits[c.OST])
			}
		}
		// The replies have reported restarts and evictions. A file that stays write-pending is still waiting, and comes
		// again.
		if err == nil && mr.mayMarkInSync(file) && mr.marking.TryRLock() {
			if settled, _ := mr.files.Settle(mr.ctx, file); settled {
				mr.counters.settled.Inc()
			}
			mr.marking.RUnlock()
		}
	}
}

func (mr *mirrorer) mayMarkInSync(file *heal.File) bool {
	return situation{view: mr.osts.view.Load(), file: file}.plan().needs[stepSettle]
}

// pauseSettling implements Healer.PauseSettling.
func (mr *mirrorer) pauseSettling() (resume func()) {
	mr.marking.Lock()
	return mr.marking.Unlock
}
