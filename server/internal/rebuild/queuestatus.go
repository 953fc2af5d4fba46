package rebuild

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/server/internal/heal"
)

// This file has what other parts can learn about jobs.

// inspect returns a copy of a job, its situation without the file, and a channel that is closed when a requested job
// has been reviewed. All are of one moment, so a caller that waits for the channel misses no review.
func (q *jobQueue) inspect(j *job) (job, situation, <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	x := q.situationLocked(j)
	return *j, x, q.reviewed
}

// addStatus enters the unrepairable files.
func (q *jobQueue) addStatus(s *redundancy.Status) {
	q.mu.Lock()
	defer q.mu.Unlock()
	maps.DeleteFunc(q.unrepairable, func(j *job, _ step) bool { return q.jobs[j.fid] != j })
	s.UnrepairableFiles = uint64(len(q.unrepairable))
	for j := range q.unrepairable {
		if j.counted {
			s.StuckFiles++
		}
		s.Unrepairable = append(s.Unrepairable, j.name)
		slices.Sort(s.Unrepairable)
		s.Unrepairable = s.Unrepairable[:min(len(s.Unrepairable), namedMax)]
	}
}

// thawsListed bounds the thaws of a status.
const thawsListed = 100

// thaws lists the files that writers wait for, by name.
func (q *jobQueue) thaws() (list []redundancy.Thaw) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for j := range q.thawing {
		if t := j.thaw; q.jobs[j.fid] != j || len(t.wanted(time.Now())) == 0 {
			delete(q.thawing, j)
		} else if len(list) < thawsListed {
			seconds := int64(time.Since(t.began).Seconds())
			list = append(list, redundancy.Thaw{File: t.name, BytesDone: t.bytesDone, BytesLeft: t.bytesLeft, Seconds: seconds})
		}
	}
	slices.SortFunc(list, func(a, b redundancy.Thaw) int { return cmp.Compare(a.File, b.File) })
	return list
}

// unrepairableFiles implements Healer.Unrepairable.
func (q *jobQueue) unrepairableFiles() (files []fid.FID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for j := range q.unrepairable {
		if q.jobs[j.fid] == j {
			files = append(files, j.fid)
		}
	}
	return files
}

// awaitingRepair lists the damaged files, but for those that no copy can repair.
func (q *jobQueue) awaitingRepair() (files []fid.FID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for f, j := range q.jobs {
		if _, hopeless := q.unrepairable[j]; j.damaged && !hopeless {
			files = append(files, f)
		}
	}
	return files
}

// writerWaitsFor reports whether a writer waits for the thaw of a file, and so for all work on it.
func (q *jobQueue) writerWaitsFor(f fid.FID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	j := q.jobs[f]
	return j != nil && len(j.thaw.wanted(time.Now())) > 0
}

// aboutToCompare reports whether the healer is going to make the copies equal. What a dead writer has left in them is
// no fault until then.
func (q *jobQueue) aboutToCompare(file *heal.File) bool {
	p := situation{view: q.view(), file: file}.plan()
	q.mu.Lock()
	defer q.mu.Unlock()
	j := q.jobs[file.FID]
	return file.Layout.Unsettled && (p.needs[stepCompare] || p.needs[stepTidy]) &&
		(j == nil || j.retry[stepCompare].count+j.retry[stepTidy].count < giveUpAfter)
}

// codingJobs counts the files that are being coded, or wait for a worker to do it.
func (q *jobQueue) codingJobs() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.working[laneEncode] + len(q.lanes[laneEncode])
}
