package rebuild

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/rules/space"
	"github.com/strakefs/strake/server/internal/heal"
)

// This file finds the files that are due to be coded, and holds writers back while coding makes room for them.

const (
	defaultCodeDelaySec = 24 * 60 * 60
	// codingAhead is how many files are queued to be coded at a time.
	codingAhead = 64
	// rewalkEvery is how often the cold queue is walked from its head, for the files that could not be coded before.
	rewalkEvery = 10 * time.Minute
	// recentWriters is how many files are remembered that have got mirrors while room was scarce.
	recentWriters = 16
	// watchTime is longer than a client's pause before it asks again for a component.
	watchTime = time.Minute
)

// coder is the healer's part in erasure coding, besides the steps: it takes orders, walks the cold queue, and scrubs parity.
type coder struct {
	h    *Healer
	cold coldQueue
	// mismatches have parity that does not fit their data. heldBack stay mirrored because of a snapshot.
	mismatches, heldBack notedFiles
	thawing              map[*job]struct{} // those that a writer has waited for; guarded by Healer.mu
}

// coldQueue is the healer's place in the MDT's cold queue.
type coldQueue struct {
	delaySec atomic.Int64
	// paused is Files.OldWriters of a moment ago, and saved Files.SavedBytes. walking says that files in the queue may be due.
	paused, walking atomic.Bool
	saved           atomic.Uint64

	// These belong to walkCold. The walk began at a time and under some conditions, and has come to a file.
	began      time.Time
	conditions walkConditions
	at         heal.ColdFile

	mu     sync.Mutex
	recent []fid.FID // guarded by mu
}

// walkConditions is what a walk over the cold queue depends on.
type walkConditions struct {
	view      *view
	snapshots snapshotSet
	paused    bool
}

// snapshotSet tells which snapshots exist. A new one has the highest epoch ever, so two sets are the same if their sizes and their newest epochs are.
type snapshotSet struct {
	count  int
	newest fid.Epoch
}

func (k *coder) snapshots() snapshotSet {
	epochs := k.h.o.Epochs()
	if len(epochs) == 0 {
		return snapshotSet{}
	}
	return snapshotSet{count: len(epochs), newest: epochs[len(epochs)-1]}
}

// codingLocked returns what the plan for coding a file depends on. It forgets what snapshots have held back once they have changed.
func (k *coder) codingLocked(j *job) coding {
	h := k.h
	if now := k.snapshots(); now != j.snapshots { // The snapshot that has held a component back may be gone.
		j.snapshots, j.heldBack = now, nil
	}
	return coding{
		automatic: !k.cold.paused.Load(), coldBefore: h.o.Files.Now() - k.cold.delaySec.Load(),
		requested: j.codeUntil.After(time.Now()), thawed: j.thawed, heldBack: j.heldBack, thaw: j.thaw.wanted(time.Now()),
	}
}

// walkCold has the files of the cold queue looked at that may be due, the oldest first.
func (k *coder) walkCold() {
	h := k.h
	q, v := &k.cold, h.view.Load()
	if !h.census.Load().hasCodes() {
		q.saved.Store(0)
		q.walking.Store(false)
		return
	}
	if saved, err := h.o.Files.SavedBytes(); err == nil {
		q.saved.Store(saved)
	}
	q.paused.Store(h.o.Files.OldWriters())
	now := walkConditions{view: v, snapshots: k.snapshots(), paused: q.paused.Load()}
	if now != q.conditions || time.Since(q.began) > rewalkEvery {
		q.conditions, q.began, q.at = now, time.Now(), heal.ColdFile{}
	}
	until := h.o.Files.Now() - q.delaySec.Load()
	if h.census.Load().hurries(v) {
		until = math.MaxInt64
	}
	q.walking.Store(!now.paused && k.considerCold(until))
}

// considerCold goes on with the walk as far as there is room for jobs, and reports whether files are left that have been cold since a time.
func (k *coder) considerCold(until int64) (more bool) {
	h := k.h
	q := &k.cold
	// A file that is being settled gets its time a moment before it enters the queue. So the newest ones are looked at again.
	recent := heal.ColdFile{Since: h.o.Files.Now() - 2}
	defer func() {
		if q.at.Since >= recent.Since {
			q.at = recent
		}
	}()
	for h.ctx.Err() == nil {
		room := codingAhead - k.codingJobs()
		if room <= 0 {
			return true
		}
		files, err := h.o.Files.ColdFiles(q.at, room)
		if err != nil || len(files) == 0 { // The index is being built, and that has its own log.
			return false
		}
		for _, file := range files {
			if file.Since > until {
				return false
			}
			h.consider(file.FID, nil)
			q.at = file
		}
	}
	return false
}

// codingJobs counts the files that are being coded, or wait for a worker to do it.
func (k *coder) codingJobs() int {
	h := k.h
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.working[laneEncode] + len(h.lanes[laneEncode])
}

// codingLags is heal.Hooks.CodingLags.
func (k *coder) codingLags(f fid.FID, c *layout.Component) bool {
	h := k.h
	q := &k.cold
	if v := h.refresh(); q.paused.Load() || !v.carries(c) || !v.lacksRoom(c, space.Scarce) {
		return false
	}
	q.mu.Lock()
	if !slices.Contains(q.recent, f) {
		q.recent = append(q.recent[len(q.recent)/recentWriters:], f)
	}
	recent := slices.Clone(q.recent)
	q.mu.Unlock()
	for _, written := range recent { // Nothing announces that a writer has left, or has gone on to the next component.
		h.consider(written, func(j *job) { j.watchedUntil = time.Now().Add(watchTime) })
	}
	return q.walking.Load() || k.codingJobs() > 0
}
