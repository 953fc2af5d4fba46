package rebuild

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/heal"
)

const (
	// jobsMax bounds the jobs, of about 400 bytes each. Further files are left to a later sweep: see Healer.admitsLocked.
	jobsMax = 1 << 18
	// firstBackoff doubles with each failure of a step, up to backoffMax; up to damageBackoffMax for damage, which rarely goes away.
	firstBackoff     = 250 * time.Millisecond
	backoffMax       = 30 * time.Second
	damageBackoffMax = 10 * time.Minute
	// giveUpAfter is how many failures in a row end an order or a RESYNC, and are worth a line in the log.
	giveUpAfter = 4
	// settleAfter is how long a file stays unsettled without a writer. One that is opened again by then saves a commit.
	settleAfter = 2 * time.Second
	// reportTime is how long a comparison leaves the writers of a file, after an OST's restart or eviction, to report a copy as failed. It
	// would turn that report into an error for the application.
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

// pool returns the lane whose workers serve l, and their number. Workers mostly wait for commits, which they share; pacers bound their I/O.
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

// job is a file with steps left. It is guarded by Healer.mu.
type job struct {
	fid fid.FID
	// damaged and fence are as in situation. requested says that a user waits for the file.
	damaged, requested bool
	fence              uint32
	move               *moveOrder
	align              *alignment
	thaw               *thawOrder
	// codeUntil is how long a user's request to code the file lasts. thawed and heldBack are as in coding.
	codeUntil time.Time
	thawed    bool
	heldBack  []uint32
	// snapshots are those for which heldBack was found.
	snapshots snapshotSet
	// watchedUntil is how long the job lasts for heldBack alone. A writer that waits for coding would otherwise queue the same
	// fruitless step with each of its requests, and wait for that.
	watchedUntil time.Time

	// A job is busy, or in a lane, or among Healer.waiting. Whoever has made it busy looks at the file again if it is dirty by the end.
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
	// counted says that the rebuild's progress includes the file, with bytesLeft. copied says that a copy step has just succeeded.
	counted, copied      bool
	bytesDone, bytesLeft uint64
}

// consider looks at a file and schedules its next step. update, if not nil, first changes the file's job.
func (h *Healer) consider(f fid.FID, update func(*job)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	j := h.jobs[f]
	if j == nil {
		j = &job{fid: f}
		h.jobs[f] = j
	}
	if update != nil {
		update(j)
	}
	j.dirty = true
	if !j.busy {
		h.reviewLocked(j)
	}
}

func (h *Healer) situationLocked(j *job) situation {
	x := situation{view: h.view.Load(), damaged: j.damaged, fence: j.fence, align: j.align, coding: h.coder.codingLocked(j)}
	if j.move != nil {
		x.order = j.move.order
	}
	return x
}

// reviewLocked reads a job's file, and queues the job, lets it wait or ends it. It releases mu meanwhile.
// Precondition: nobody else has made the job busy.
func (h *Healer) reviewLocked(j *job) {
	var x situation
	var p plan
	var err error
	for j.busy, j.dirty = true, true; j.dirty; {
		x, p, j.dirty = h.situationLocked(j), plan{}, false
		h.mu.Unlock()
		if x.file, err = h.o.Files.File(j.fid); err == nil { // The scrub reports an inode that cannot be read.
			p = x.plan()
		}
		h.mu.Lock()
		j.dirty = j.dirty || x.view != h.view.Load()
		if err != nil && x.align == j.align {
			j.endAlignment(ignoreGone(err))
		}
		if !j.dirty && j.move != nil && !p.needs[stepTidy] && !p.needs[stepCopy] && !p.needs[stepReconstruct] && !x.expectsOST() {
			j.endMove(nil)
			j.dirty = true // What the order has begun may have to be undone.
		}
	}
	j.busy = false
	delete(h.waiting, j)
	if err == nil {
		j.thaw.forgetOpen(&x.file.Layout)
	}
	if !p.needs[stepTidy] {
		h.countLocked(j, p)
	}
	j.damaged = p.needs[stepRepair]
	switch to, due := j.choose(x, p, time.Now()); {
	case to == laneNone && due.IsZero(), !h.admitsLocked(j, to):
		j.lane = laneNone
		delete(h.jobs, j.fid)
		delete(h.coder.thawing, j)
	case to == laneNone:
		j.lane, h.waiting[j] = laneNone, due
	case to != j.lane:
		j.lane, h.lanes[to] = to, append(h.lanes[to], j)
		h.dispatchLocked()
	}
	if j.requested {
		close(h.reviewed)
		h.reviewed = make(chan struct{})
	}
}

// choose sets j.step and returns its lane, or else the time of the next look. Both are zero if there is nothing to wait for.
func (j *job) choose(x situation, p plan, now time.Time) (_ lane, due time.Time) {
	if j.move != nil || j.thaw != nil && now.Before(j.thaw.until) { // Its writers have yet to hear of a failure.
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
				} else if !t.ordered {
					to = min(to, laneLastCopy+lane(min(t.sources-1, 1)))
				}
			}
		case stepSettle:
			if x.file.Writers || x.file.Token.Writer != j.writer {
				j.writer, j.quiet = x.file.Token.Writer, now
				if repair := &j.retry[stepRepair]; repair.count > 0 { // The writer may overwrite the damage.
					repair.until = earlier(repair.until, now.Add(2*settleAfter))
				}
			}
			at = later(at, j.quiet.Add(settleAfter))
		}
		if s < stepThaw && x.toThaw() != nil { // The writer waits for this step too, which must not queue behind those of other files.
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

// admitsLocked reports whether there is room for a job. The less urgent a lane is, the earlier its files are left to the next sweep.
func (h *Healer) admitsLocked(j *job, to lane) bool {
	limit := jobsMax
	if to == laneLastCopy || to == laneRebuild {
		limit >>= 1 + to - laneLastCopy
	}
	if len(h.jobs) <= limit || j.lane != laneNone || j.move != nil || j.align != nil || j.thaw != nil ||
		j.requested || j.damaged || to == laneTidy || to == laneSettle {
		return true
	}
	h.overflow.Store(true)
	if j.counted {
		h.deferredFiles, h.deferredBytes = h.deferredFiles+1, h.deferredBytes+j.bytesLeft
	}
	return false
}

// takeLocked returns the first job of a lane and makes it busy; nil if there is none.
func (h *Healer) takeLocked(l lane) *job {
	for len(h.lanes[l]) > 0 {
		j := h.lanes[l][0]
		h.lanes[l] = h.lanes[l][1:]
		if j.lane != l {
			continue // It has changed lanes.
		}
		j.lane = laneNone
		if !j.busy { // Else its review queues it again.
			j.busy = true
			return j
		}
	}
	h.lanes[l] = nil
	return nil
}

// dispatchLocked starts the steps for which there are workers.
func (h *Healer) dispatchLocked() {
	for l := laneTidy; l < laneCount && h.ctx.Err() == nil; l++ {
		for pool, workers := l.pool(); l != laneSettle && h.working[pool] < workers; {
			j := h.takeLocked(l)
			if j == nil {
				break
			}
			h.working[pool]++
			h.running.Go(func() { h.runStep(j, pool) })
		}
	}
}

func (h *Healer) runStep(j *job, pool lane) {
	ctx, cancel := context.WithCancel(h.ctx)
	defer cancel()
	h.mu.Lock()
	defer h.mu.Unlock()
	s := j.step
	w := work{Healer: h, x: h.situationLocked(j), failures: j.retry[s].count, advance: func(bytes uint64) { h.advance(j, bytes) }}
	snapshots := j.snapshots
	w.expect = func(bytes uint64) { h.coder.expectThaw(j, bytes) }
	j.cancel, j.damaged = cancel, j.damaged && s != stepRepair
	h.mu.Unlock()
	file, err := h.o.Files.File(j.fid)
	w.x.file = file
	if err == nil && w.x.plan().needs[s] {
		h.steps.Add(1)
		err = w.run(ctx, s)
		h.steps.Add(-1)
	}
	name := ""
	if errors.Is(err, errDamaged) {
		name = h.o.NameOf(j.fid)
	}
	held, isHeld := errors.AsType[heldBackError](err)
	if isHeld {
		h.coder.heldBack.add(j.fid, h.o.NameOf(j.fid))
	}
	h.mu.Lock()
	now := time.Now()
	if isHeld {
		j.heldBack, err = append(slices.Clone(j.heldBack), held.component), nil
		// The verdict holds for the snapshots with which the step began. If they have changed since, codingLocked drops it.
		j.snapshots = snapshots
	}
	if errors.Is(err, errDamaged) {
		j.name = name
		h.unrepairable[j] = s
	} else if err == nil && h.unrepairable[j] == s {
		delete(h.unrepairable, j)
	}
	j.cancel = nil
	if err != nil {
		h.failedLocked(j, s, err)
	} else {
		j.retry[s] = backoff{}
	}
	if s == stepAlign && j.align == w.x.align && (err == nil || j.retry[s].count >= giveUpAfter) {
		j.endAlignment(err)
	}
	j.copied = j.copied || err == nil && (s == stepCopy || s == stepReconstruct)
	if err == nil && s == stepCopy {
		if now.Sub(j.relapse.until) > 2*backoffMax {
			j.relapse.count = 0
		}
		j.relapse.count = max(j.relapse.count, 2) // A client takes seconds to give a copy up.
		j.relapse.extend(now, backoffMax)
	}
	h.reviewLocked(j)
	h.working[pool]--
	h.dispatchLocked()
}

func (h *Healer) failedLocked(j *job, s step, err error) {
	if errors.Is(err, heal.ErrGone) || h.ctx.Err() != nil {
		return
	}
	if errors.Is(err, context.Canceled) && len(j.thaw.wanted(time.Now())) > 0 { // It has given way.
		return
	}
	most, level := backoffMax, slog.LevelDebug
	if errors.Is(err, errDamaged) {
		most = damageBackoffMax
	} else if _, dropped := errors.AsType[missingError](err); dropped && s == stepRepair {
		j.retry[s].count = 0 // Another copy has the data, so the earlier failures are no reason to let the next repair wait.
	}
	j.err, j.damaged = err, j.damaged || s == stepRepair || errors.Is(err, errDamaged)
	j.retry[s].extend(time.Now(), most)
	if j.retry[s].count > 1 || !errors.Is(err, errBusy) { // A first attempt gives way to other files after firstPatience, which a busy host exceeds.
		h.counters.failed.Inc()
	}
	if j.retry[s].count == giveUpAfter {
		level = slog.LevelWarn
	}
	if s == stepThaw {
		j.thaw.noteFailure(err, j.retry[s].count)
	}
	if (s == stepCopy || s == stepReconstruct || s == stepTidy) && j.retry[s].count >= giveUpAfter {
		j.endMove(err)
	}
	h.o.Log.Log(h.ctx, level, "work on the copies of a file has failed", "fid", j.fid.String(), "step", s.String(), "err", err)
}
