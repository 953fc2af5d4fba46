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

// coldQueue is the healer's place in the MDT's cold queue.
type coldQueue struct {
	// walking says that files in the queue may be due. saved is Files.SavedBytes of a moment ago.
	walking atomic.Bool
	saved   atomic.Uint64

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

// walkCold has the files of the cold queue looked at that may be due, the oldest first.
func (k *coder) walkCold() {
	q, v := &k.cold, k.osts.view.Load()
	if !k.counts().hasCodes() {
		q.saved.Store(0)
		q.walking.Store(false)
		return
	}
	if saved, err := k.files.SavedBytes(); err == nil {
		q.saved.Store(saved)
	}
	k.policy.paused.Store(k.files.OldWriters())
	now := walkConditions{view: v, snapshots: k.policy.snapshots(), paused: k.policy.paused.Load()}
	if now != q.conditions || time.Since(q.began) > rewalkEvery {
		q.conditions = now
		q.began = time.Now()
		q.at = heal.ColdFile{}
	}
	until := k.policy.coldBefore()
	if k.counts().hurries(v) {
		until = math.MaxInt64
	}
	q.walking.Store(!now.paused && k.considerCold(until))
}

// considerCold goes on with the walk as far as there is room for jobs, and reports whether files are left that have
// been cold since a time.
func (k *coder) considerCold(until int64) (more bool) {
	q := &k.cold
	// A file that is being marked in sync gets its time a moment before it enters the queue. So the newest ones are
	// looked at again.
	recent := heal.ColdFile{Since: k.files.Now() - 2}
	defer func() {
		if q.at.Since >= recent.Since {
			q.at = recent
		}
	}()
	for k.ctx.Err() == nil {
		room := codingAhead - k.queue.codingJobs()
		if room <= 0 {
			return true
		}
		files, err := k.files.ColdFiles(q.at, room)
		if err != nil || len(files) == 0 { // The index is being built, and that has its own log.
			return false
		}
		for _, file := range files {
			if file.Since > until {
				return false
			}
			k.queue.consider(file.FID, nil)
			q.at = file
		}
	}
	return false
}

// codingLags is heal.Hooks.CodingLags.
func (k *coder) codingLags(f fid.FID, c *layout.Component) bool {
	q := &k.cold
	if v := k.osts.refresh(); k.policy.paused.Load() || !v.carries(c) || !v.lacksRoom(c, space.Scarce) {
		return false
	}
	q.mu.Lock()
	if !slices.Contains(q.recent, f) {
		q.recent = append(q.recent[len(q.recent)/recentWriters:], f)
	}
	recent := slices.Clone(q.recent)
	q.mu.Unlock()
	for _, written := range recent { // Nothing announces that a writer has left, or has gone on to the next component.
		k.queue.consider(written, func(j *job) { j.watchedUntil = time.Now().Add(watchTime) })
	}
	return q.walking.Load() || k.queue.codingJobs() > 0
}
