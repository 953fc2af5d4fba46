package rebuild

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
)

const (
	// jobsMax bounds the jobs, of about 400 bytes each. Further files are left to a later sweep: see
	// jobQueue.admitsLocked.
	jobsMax = 1 << 18
	// firstBackoff doubles with each failure of a step, up to backoffMax; up to damageBackoffMax for damage, which
	// rarely goes away.
	firstBackoff     = 250 * time.Millisecond
	backoffMax       = 30 * time.Second
	damageBackoffMax = 10 * time.Minute
	// giveUpAfter is how many failures in a row end a command or a RESYNC, and are worth a line in the log.
	giveUpAfter = 4
	// settleAfter is how long a file stays write-pending without a writer. One that is opened again by then saves a
	// commit.
	settleAfter = 2 * time.Second
	// reportTime is how long a comparison leaves the writers of a file, after an OST's restart or eviction, to report a
	// copy as failed. It would turn that report into an error for the application.
	reportTime = 10 * time.Second
)

// lane is a queue of jobs. The last three share their workers, and an earlier one goes first.
type lane uint8

const (
	laneNone lane = iota
	laneTidy
	laneAlign
	laneRepair
	laneThaw
	laneCompare
	laneEncode
	laneSettle
	laneRequested
	laneLastCopy
	laneRebuild
	laneMove
	laneCount
)

// stepLanes has the lane of each step. A transfer that is more than a move takes an earlier one.
var stepLanes = [stepCount]lane{
	stepTidy: laneTidy, stepAlign: laneAlign, stepRepair: laneRepair, stepThaw: laneThaw, stepCompare: laneCompare,
	stepReconstruct: laneMove, stepCopy: laneMove, stepEncode: laneEncode, stepSettle: laneSettle,
}

// pool returns the lane whose workers serve l, and their number. Workers mostly wait for commits, which they share;
// pacers bound their I/O.
func (l lane) pool() (lane, int) {
	if l >= laneLastCopy {
		return laneLastCopy, 128
	}
	return l, 32
}

// backoff delays one step of a job.
type backoff struct {
	count int
	until time.Time
}

func (b *backoff) extend(now time.Time, most time.Duration) {
	b.until = now.Add(min(firstBackoff<<min(b.count, 16), most))
	b.count++
}

// job is a file with steps left. It is guarded by jobQueue.mu.
type job struct {
	fid fid.FID
	// damaged and fence are as in situation. requested says that a user waits for the file.
	damaged, requested bool
	fence              uint32
	move               *moveCommand
	align              *alignment
	thaw               *thawCommand
	// codeUntil is how long a user's request to code the file lasts. thawed and heldBack are as in coding.
	codeUntil time.Time
	thawed    bool
	heldBack  []uint32
	// snapshots are those for which heldBack was found.
	snapshots snapshotSet
	// watchedUntil is how long the job lasts for heldBack alone. A writer that waits for coding would otherwise queue
	// the same fruitless step with each of its requests, and wait for that.
	watchedUntil time.Time

	// A job is busy, or in a lane, or among jobQueue.waiting. Whoever has made it busy looks at the file again if it is
	// dirty by the end.
	busy, dirty bool
	lane        lane
	step        step
	cancel      context.CancelFunc
	retry       [stepCount]backoff
	// relapse delays the resync of a copy that a client keeps failing.
	relapse backoff
	err     error
	// name is set for an unrepairable file. Status cannot look it up, since it must not wait for the disk.
	name string
	// The file has had no writer since quiet, and writer is its HealToken.Writer of then.
	writer uint64
	quiet  time.Time
	// counted says that the rebuild's progress includes the file, with bytesLeft. copied says that a copy step has just
	// succeeded.
	counted, copied      bool
	bytesDone, bytesLeft uint64
}

// choose sets j.step and returns its lane, or else the time of the next look. Both are zero if there is nothing to wait
// for.
func (j *job) choose(x situation, p plan, now time.Time) (_ lane, due time.Time) {
	hasThaw := j.thaw != nil && now.Before(j.thaw.until)
	if j.move != nil || hasThaw { // Its writers have yet to learn of a failure.
		due = now.Add(idleTick)
	} else if len(j.heldBack) > 0 && now.Before(j.watchedUntil) {
		due = j.watchedUntil
	}
	for s := range stepCount {
		if !p.needs[s] {
			continue
		}
		at, to := j.retry[s].until, stepLanes[s]
		switch s {
		case stepCompare:
			if x.file.Writers && !x.file.Compare {
				at = later(at, x.lastUpset().Add(reportTime))
			}
		case stepCopy, stepReconstruct:
			for _, t := range p.transfers {
				if t.target.State == layout.Stale && x.file.Writers {
					at = later(at, j.relapse.until)
				}
				if j.requested {
					to = laneRequested
				} else if !t.onlyMoves {
					to = min(to, laneLastCopy+lane(min(t.sources-1, 1)))
				}
			}
		case stepSettle:
			if x.file.Writers || x.file.Token.Writer != j.writer {
				j.writer = x.file.Token.Writer
				j.quiet = now
				if repair := &j.retry[stepRepair]; repair.count > 0 { // The writer may overwrite the damage.
					repair.until = earlier(repair.until, now.Add(2*settleAfter))
				}
			}
			at = later(at, j.quiet.Add(settleAfter))
		}
		// The writer waits for this step too, which must not queue behind those of other files.
		if s < stepThaw && x.toThaw() != nil {
			to = laneThaw
		}
		if !at.After(now) {
			j.step = s
			return to, time.Time{}
		}
		if due.IsZero() || at.Before(due) {
			due = at
		}
	}
	return laneNone, due
}
