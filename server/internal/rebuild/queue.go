package rebuild

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/base/handover"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
)

// fileStore is the part of heal.Files that reads and changes one file.
type fileStore interface {
	File(fid.FID) (*heal.File, error)
	Change(ctx context.Context, f fid.FID, edit func(*heal.File) error, reserved ...*osp.Allocation) (*heal.File, error)
}

// queueOptions is what a jobQueue needs.
type queueOptions struct {
	files fileStore
	// view and policy are consulted with jobQueue.mu held, and must not wait.
	view   func() *view
	policy *codingPolicy
	// run executes a step. No lock is held.
	run    func(context.Context, step, work) error
	nameOf func(fid.FID) string
	// poke is signalled when reviewDue should be called at once.
	poke   chan struct{}
	log    *slog.Logger
	failed *stats.Counter
}

// jobQueue decides when each file gets its next step, and has the workers. It sends no request to an OST.
type jobQueue struct {
	queueOptions
	ctx     context.Context // ends all steps
	running sync.WaitGroup
	rebuild progress
	// overflow says that files were left to the next sweep.
	overflow atomic.Bool
	// sweepDue is signalled when there is room for those files, and settleDue when takeSettleLane has some.
	sweepDue, settleDue chan struct{}

	wokenMu sync.Mutex
	woken   []fid.FID // guarded by wokenMu

	mu           sync.Mutex
	jobs         map[fid.FID]*job   // guarded by mu
	waiting      map[*job]time.Time // until when; guarded by mu
	lanes        [laneCount][]*job  // guarded by mu
	working      [laneCount]int     // by pool; guarded by mu
	reviewed     chan struct{}      // closed after each review of a requested job; guarded by mu
	unrepairable map[*job]step      // the step that has ended with errDamaged; guarded by mu
	thawing      map[*job]struct{}  // those that a writer has waited for; guarded by mu
	// deferredFiles and deferredBytes are the part of the rebuild that has no jobs; guarded by mu
	deferredFiles, deferredBytes uint64
	swept                        time.Time // when the last sweep began; guarded by mu
}

func newJobQueue(ctx context.Context, o queueOptions) *jobQueue {
	return &jobQueue{
		queueOptions: o, ctx: ctx, sweepDue: newSignal(), settleDue: newSignal(), reviewed: make(chan struct{}),
		jobs: map[fid.FID]*job{}, waiting: map[*job]time.Time{},
		unrepairable: map[*job]step{}, thawing: map[*job]struct{}{},
	}
}

// stop waits for the steps that are running. Precondition: the queue's context has ended.
func (q *jobQueue) stop() {
	q.mu.Lock() // Before the wait: a dispatch that has not seen the context end may still be starting steps.
	q.lanes = [laneCount][]*job{}
	q.mu.Unlock()
	q.running.Wait()
}

// consider looks at a file and schedules its next step. update, if not nil, first changes the file's job.
func (q *jobQueue) consider(f fid.FID, update func(*job)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	j := q.jobs[f]
	if j == nil {
		j = &job{fid: f}
		q.jobs[f] = j
	}
	if update != nil {
		update(j)
	}
	j.dirty = true
	if !j.busy {
		q.reviewLocked(j)
	}
}

// wake is heal.Hooks.Wake.
func (q *jobQueue) wake(f fid.FID, urgent bool) {
	q.wokenMu.Lock()
	defer q.wokenMu.Unlock()
	if len(q.woken) < jobsMax {
		q.woken = append(q.woken, f)
	} else {
		q.overflow.Store(true)
	}
	if urgent {
		handover.Wake(q.poke)
	}
}

// reviewDue looks at the files that were woken or have waited long enough, and returns when to do so again. In a new
// view, whatever has failed may succeed.
func (q *jobQueue) reviewDue(newView bool) time.Duration {
	q.wokenMu.Lock()
	due := slices.Clone(q.woken)
	q.woken = q.woken[:0]
	q.wokenMu.Unlock()
	now := time.Now()
	q.mu.Lock()
	for j, until := range q.waiting {
		for s := 0; newView && s < len(j.retry); s++ {
			j.retry[s].until = now
		}
		if newView { // An OST that has returned explains why its copies have failed again.
			j.relapse.until = now
		}
		if newView || !until.After(now) {
			due = append(due, j.fid)
		}
	}
	q.mu.Unlock()
	for i := 0; i < len(due) && q.ctx.Err() == nil; i++ {
		q.consider(due[i], nil)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lanes[laneSettle]) > 0 {
		handover.Wake(q.settleDue)
	}
	hasRoom := len(q.lanes[laneLastCopy])+len(q.lanes[laneRebuild]) < jobsMax/16
	if hasRoom && now.Sub(q.swept) > backoffMax && q.overflow.Swap(false) {
		handover.Wake(q.sweepDue)
	}
	if len(q.jobs) == 0 {
		return idleTick
	}
	return busyTick
}

func (q *jobQueue) situationLocked(j *job) situation {
	x := situation{view: q.view(), damaged: j.damaged, fence: j.fence, align: j.align, coding: q.codingLocked(j)}
	if j.move != nil {
		x.departures = j.move.departures
	}
	return x
}

// codingLocked returns what the plan for coding a file depends on. It forgets what snapshots have held back once they
// have changed.
func (q *jobQueue) codingLocked(j *job) coding {
	if now := q.policy.snapshots(); now != j.snapshots { // The snapshot that has held a component back may be gone.
		j.snapshots = now
		j.heldBack = nil
	}
	return coding{
		automatic: !q.policy.paused.Load(), coldBefore: q.policy.coldBefore(),
		requested: j.codeUntil.After(time.Now()), thawed: j.thawed, heldBack: j.heldBack, thaw: j.thaw.wanted(time.Now()),
	}
}

// reviewLocked reads a job's file, and queues the job, lets it wait or ends it. It releases mu meanwhile.
// Precondition: nobody else has made the job busy.
func (q *jobQueue) reviewLocked(j *job) {
	var x situation
	var p plan
	var err error
	j.busy = true // Before the unlock: consider must not begin a second review.
	j.dirty = true
	for j.dirty {
		x = q.situationLocked(j)
		p = plan{}
		j.dirty = false // Before the file is read: a change from now on causes another round.
		q.mu.Unlock()
		if x.file, err = q.files.File(j.fid); err == nil { // The scrub reports an inode that cannot be read.
			p = x.plan()
		}
		q.mu.Lock()
		j.dirty = j.dirty || x.view != q.view()
		if err != nil && x.align == j.align {
			j.endAlignment(ignoreGone(err))
		}
		nothingMoves := !p.needs[stepTidy] && !p.needs[stepCopy] && !p.needs[stepReconstruct]
		if !j.dirty && j.move != nil && nothingMoves && !x.expectsOST() {
			j.endMove(nil)
			j.dirty = true // What the command has begun may have to be undone.
		}
	}
	j.busy = false
	delete(q.waiting, j)
	if err == nil {
		j.thaw.forgetOpen(&x.file.Layout)
	}
	if !p.needs[stepTidy] {
		q.countLocked(j, p)
	}
	j.damaged = p.needs[stepRepair]
	switch to, due := j.choose(x, p, time.Now()); {
	case to == laneNone && due.IsZero(), !q.admitsLocked(j, to):
		j.lane = laneNone
		delete(q.jobs, j.fid)
		delete(q.thawing, j)
	case to == laneNone:
		j.lane = laneNone
		q.waiting[j] = due
	case to != j.lane:
		j.lane = to
		q.lanes[to] = append(q.lanes[to], j)
		q.dispatchLocked()
	}
	if j.requested {
		close(q.reviewed)
		q.reviewed = make(chan struct{})
	}
}

// admitsLocked reports whether there is room for a job. The less urgent a lane is, the earlier its files are left to
// the next sweep.
func (q *jobQueue) admitsLocked(j *job, to lane) bool {
	limit := jobsMax
	if to == laneLastCopy || to == laneRebuild {
		limit >>= 1 + to - laneLastCopy
	}
	hasCommand := j.move != nil || j.align != nil || j.thaw != nil || j.requested
	mustStay := hasCommand || j.damaged || j.lane != laneNone
	if len(q.jobs) <= limit || mustStay || to == laneTidy || to == laneSettle {
		return true
	}
	q.overflow.Store(true)
	if j.counted {
		q.deferredFiles = q.deferredFiles + 1
		q.deferredBytes = q.deferredBytes + j.bytesLeft
	}
	return false
}

// takeLocked returns the first job of a lane and makes it busy; nil if there is none.
func (q *jobQueue) takeLocked(l lane) *job {
	for len(q.lanes[l]) > 0 {
		j := q.lanes[l][0]
		q.lanes[l] = q.lanes[l][1:]
		if j.lane != l {
			continue // It has changed lanes.
		}
		j.lane = laneNone
		if !j.busy { // Else its review queues it again.
			j.busy = true
			return j
		}
	}
	q.lanes[l] = nil
	return nil
}

// dispatchLocked starts the steps for which there are workers.
func (q *jobQueue) dispatchLocked() {
	for l := laneTidy; l < laneCount && q.ctx.Err() == nil; l++ {
		for pool, workers := l.pool(); l != laneSettle && q.working[pool] < workers; {
			j := q.takeLocked(l)
			if j == nil {
				break
			}
			q.working[pool]++
			q.running.Go(func() { q.runStep(j, pool) })
		}
	}
}

func (q *jobQueue) runStep(j *job, pool lane) {
	ctx, cancel := context.WithCancel(q.ctx)
	defer cancel()
	q.mu.Lock()
	defer q.mu.Unlock()
	s := j.step
	w := work{files: q.files, view: q.view, x: q.situationLocked(j), failures: j.retry[s].count}
	snapshots := j.snapshots // After situationLocked, which brings them up to date.
	w.advance = func(bytes uint64) { q.advance(j, bytes) }
	w.expect = func(bytes uint64) { q.expectThaw(j, bytes) }
	j.cancel = cancel
	if s == stepRepair {
		j.damaged = false // Before the repair: damage that is reported during it needs another one.
	}
	q.mu.Unlock()
	file, err := q.files.File(j.fid)
	w.x.file = file
	if err == nil && w.x.plan().needs[s] {
		err = q.run(ctx, s, w)
	}
	name := ""
	if errors.Is(err, errDamaged) {
		name = q.nameOf(j.fid)
	}
	q.mu.Lock()
	now := time.Now()
	if held, isHeld := errors.AsType[heldBackError](err); isHeld {
		j.heldBack = append(slices.Clone(j.heldBack), held.component)
		err = nil
		// The result holds for the snapshots with which the step began. If they have changed since, codingLocked drops
		// it.
		j.snapshots = snapshots
	}
	if errors.Is(err, errDamaged) {
		j.name = name
		q.unrepairable[j] = s
	} else if err == nil && q.unrepairable[j] == s {
		delete(q.unrepairable, j)
	}
	j.cancel = nil
	if err != nil {
		q.failedLocked(j, s, err)
	} else {
		j.retry[s] = backoff{}
	}
	if s == stepAlign && j.align == w.x.align && (err == nil || j.retry[s].count >= giveUpAfter) {
		j.endAlignment(err)
	}
	hasCopied := err == nil && (s == stepCopy || s == stepReconstruct)
	j.copied = j.copied || hasCopied
	if err == nil && s == stepCopy {
		if now.Sub(j.relapse.until) > 2*backoffMax {
			j.relapse.count = 0
		}
		j.relapse.count = max(j.relapse.count, 2) // A client takes seconds to give a copy up.
		j.relapse.extend(now, backoffMax)
	}
	q.reviewLocked(j)
	q.working[pool]--
	q.dispatchLocked()
}

func (q *jobQueue) failedLocked(j *job, s step, err error) {
	if errors.Is(err, heal.ErrGone) || q.ctx.Err() != nil {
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
	j.err = err
	j.damaged = j.damaged || s == stepRepair || errors.Is(err, errDamaged)
	j.retry[s].extend(time.Now(), most)
	// A first attempt gives way to other files after firstPatience, which a busy host exceeds.
	if j.retry[s].count > 1 || !errors.Is(err, errBusy) {
		q.failed.Inc()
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
	q.log.Log(q.ctx, level, "work on the copies of a file has failed", "fid", j.fid.String(), "step", s.String(), "err", err)
}

// takeSettleLane returns the files that are due for the step settle, which runs for all at once. Their jobs do not stay
// busy, since a slow commit must not hold up their other steps. Files.Settle notices what happens meanwhile.
func (q *jobQueue) takeSettleLane() (files []fid.FID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for j := q.takeLocked(laneSettle); j != nil; j = q.takeLocked(laneSettle) {
		j.busy = false
		q.waiting[j] = time.Now().Add(settleEvery)
		files = append(files, j.fid)
	}
	return files
}

// beginSweep takes the files without jobs out of the rebuild's progress. The sweep counts them again.
func (q *jobQueue) beginSweep() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.rebuild.add(-int64(q.deferredFiles), -int64(q.deferredBytes))
	q.deferredFiles = 0
	q.deferredBytes = 0
	q.swept = time.Now()
}
