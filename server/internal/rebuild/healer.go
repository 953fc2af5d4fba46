package rebuild

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/huge"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/base/cadence"
	"github.com/strakefs/strake/internal/base/handover"
	"github.com/strakefs/strake/internal/base/longlock"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
	"golang.org/x/sync/semaphore"
)

// Options of a Healer.
type Options struct {
	// Name is the MDT's.
	Name  string
	Files *heal.Files
	OSTs  *osp.Set
	Log   *slog.Logger
	// DefaultCopies is for Status.
	DefaultCopies func() int
	// DefaultCode is for Status too. Scrubbed returns when the MDT's last scrub has ended. Either may be nil.
	DefaultCode func() layout.Code
	Scrubbed    func() time.Time
	Journal     *Journal
	// Epochs returns those of the snapshots, in ascending order. It is nil if there never are any.
	Epochs func() []fid.Epoch
	// NameOf names a file for people. It may wait for the disk.
	NameOf func(fid.FID) string
	// Stats may be nil.
	Stats *stats.Registry
}

// Healer heals and moves the copies of one MDT's files. Make it with New. Its methods may be called concurrently.
type Healer struct {
	o        Options
	ctx      context.Context // the healer's life
	running  sync.WaitGroup
	counters counters
	delaySec atomic.Int64
	direct   atomic.Int64 // the parameter rebuild_direct
	// pace is for copying, and express for the passes that must not wait behind a rebuild.
	pace, express *pacer
	buffers       sync.Pool
	steps         atomic.Int64 // that are running
	holds         atomic.Uint64
	view          atomic.Pointer[view]
	census        atomic.Pointer[census]
	rebuild       progress
	orphans       orphanState
	coder         *coder
	// overflow says that files were left to the next sweep.
	overflow atomic.Bool
	// These wake Run, takeCensus, sweep, settle, reattachInBackground and buildIndex.
	poke, recount, resweep, resettle, rescan, reindex chan struct{}

	incoming incoming
	// settling is held shared while a file settles, and exclusively while none may.
	settling longlock.RWMutex

	refreshes atomic.Uint64 // counts the views that refresh has begun

	viewMu sync.Mutex
	links  map[layout.OSTIndex]*link    // guarded by viewMu
	pools  map[string][]layout.OSTIndex // guarded by viewMu

	wokenMu sync.Mutex
	woken   []fid.FID // guarded by wokenMu

	mu       sync.Mutex
	jobs     map[fid.FID]*job     // guarded by mu
	waiting  map[*job]time.Time   // until when; guarded by mu
	lanes    [laneCount][]*job    // guarded by mu
	working  [laneCount]int       // by pool; guarded by mu
	moves    map[string]*progress // by redundancy.Move.Target; guarded by mu
	reviewed chan struct{}        // closed after each review of a requested job; guarded by mu

	unrepairable map[*job]step     // the step that has ended with errDamaged; guarded by mu
	repaired     map[string]uint64 // blocks by OST; guarded by mu
	// deferredFiles and deferredBytes are the part of the rebuild that has no jobs; guarded by mu
	deferredFiles, deferredBytes uint64
	swept                        time.Time // when the last sweep began; guarded by mu
}

const (
	// busyTick and idleTick are how often the healer looks at its OSTs' states and its waiting jobs.
	busyTick = 250 * time.Millisecond
	idleTick = time.Second
)

// New makes a healer that lives until ctx ends, and enters its parameters. Run must follow.
func New(ctx context.Context, o Options) *Healer {
	if o.Stats == nil {
		o.Stats = stats.NewRegistry()
	}
	if o.Epochs == nil {
		o.Epochs = func() []fid.Epoch { return nil }
	}
	if o.DefaultCode == nil {
		o.DefaultCode = func() layout.Code { return layout.Code{} }
	}
	if o.Scrubbed == nil {
		o.Scrubbed = func() time.Time { return time.Time{} }
	}
	h := &Healer{
		o: o, ctx: ctx, pace: newPacer(defaultThreads), express: newPacer(defaultThreads), links: map[layout.OSTIndex]*link{},
		unrepairable: map[*job]step{}, repaired: map[string]uint64{},
		jobs: map[fid.FID]*job{}, waiting: map[*job]time.Time{}, moves: map[string]*progress{}, reviewed: make(chan struct{}),
		poke: make(chan struct{}, 1), recount: make(chan struct{}, 1), resweep: make(chan struct{}, 1), resettle: make(chan struct{}, 1),
	}
	h.coder = &coder{h: h, thawing: map[*job]struct{}{}}
	memory := new(huge.Source)
	h.buffers.New = func() any { return (*[rangeBytes]byte)(memory.Make(rangeBytes)) }
	h.view.Store(&view{})
	h.rescan = make(chan struct{}, 1)
	h.reindex = make(chan struct{}, 1)
	h.orphans.turn = semaphore.NewWeighted(1)
	h.orphans.result.Store(&Orphans{})
	h.register()
	h.coder.cold.paused.Store(true) // Until walkCold has looked at the clients.
	o.Files.SetHooks(heal.Hooks{
		Wake: h.wake, Repair: h.noteDamage, Mirror: h.serveMirror, Elect: h.electNow, CheckRemoval: h.checkRemoval, CodingLags: h.coder.codingLags,
	})
	return h
}

// Run works from the end of the MDT's recovery until the healer's context ends, and returns when all work has stopped.
func (h *Healer) Run() {
	if h.awaitRecovery(h.ctx) != nil {
		return
	}
	h.running.Go(func() { h.repeat(h.recount, 0, h.takeCensus) })
	h.running.Go(func() { h.repeat(h.resweep, 0, h.sweep) })
	h.running.Go(func() { h.repeat(h.resettle, settleEvery, h.settle) })
	h.running.Go(func() { h.repeat(h.rescan, 0, h.reattachInBackground) })
	h.running.Go(func() { h.repeat(h.reindex, 0, h.buildIndex) })
	h.running.Go(func() { h.every(busyTick, h.coder.walkCold) })
	h.coder.loadMismatches()
	h.running.Go(func() { h.every(idleTick, h.coder.scrubParity) })
	h.running.Go(func() { h.every(idleTick, h.coder.forgetOutdated) })
	var seen *view
	rebuilding := map[layout.OSTIndex]bool{}
	for h.ctx.Err() == nil {
		changed, v := h.o.OSTs.Changed(), h.refresh()
		h.pollOSTs(v)
		h.noteDowntimes(v)
		handover.Wake(h.rescan)
		handover.Wake(h.reindex)
		h.announce(v, rebuilding)
		if !h.census.Load().fits(v) {
			handover.Wake(h.recount)
		}
		if v != seen {
			handover.Wake(h.resweep)
		}
		tick := h.reviewDue(v != seen)
		seen = v
		select {
		case <-cadence.Pause(tick):
		case <-changed:
		case <-h.poke:
		case <-h.ctx.Done():
		}
	}
	h.mu.Lock() // No step starts after this.
	h.lanes = [laneCount][]*job{}
	h.mu.Unlock()
	h.running.Wait()
}

func (h *Healer) awaitRecovery(ctx context.Context) error {
	select {
	case <-h.o.OSTs.Recovered():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// repeat calls fn after each signal, with a pause in between.
func (h *Healer) repeat(signals <-chan struct{}, pause time.Duration, fn func()) {
	for {
		select {
		case <-signals:
			fn()
			sleep(h.ctx, pause)
		case <-h.ctx.Done():
			return
		}
	}
}

// every calls fn about once in a period.
func (h *Healer) every(period time.Duration, fn func()) {
	for h.ctx.Err() == nil {
		fn()
		select {
		case <-cadence.Pause(period):
		case <-h.ctx.Done():
		}
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

func (h *Healer) noteDamage(f fid.FID) { h.consider(f, func(j *job) { j.damaged = true }) }

// wake is heal.Hooks.Wake.
func (h *Healer) wake(f fid.FID, urgent bool) {
	h.wokenMu.Lock()
	defer h.wokenMu.Unlock()
	if len(h.woken) < jobsMax {
		h.woken = append(h.woken, f)
	} else {
		h.overflow.Store(true)
	}
	if urgent {
		handover.Wake(h.poke)
	}
}

// reviewDue looks at the files that were woken or have waited long enough, and returns when to do so again. In a new view, whatever has
// failed may succeed.
func (h *Healer) reviewDue(newView bool) time.Duration {
	h.wokenMu.Lock()
	due := slices.Clone(h.woken)
	h.woken = h.woken[:0]
	h.wokenMu.Unlock()
	now := time.Now()
	h.mu.Lock()
	for j, until := range h.waiting {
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
	h.mu.Unlock()
	for i := 0; i < len(due) && h.ctx.Err() == nil; i++ {
		h.consider(due[i], nil)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.lanes[laneSettle]) > 0 {
		handover.Wake(h.resettle)
	}
	if len(h.lanes[laneLastCopy])+len(h.lanes[laneRebuild]) < jobsMax/16 && now.Sub(h.swept) > backoffMax && h.overflow.Swap(false) {
		handover.Wake(h.resweep)
	}
	if len(h.jobs) == 0 {
		return idleTick
	}
	return busyTick
}

// SetPools tells the file system's pools.
func (h *Healer) SetPools(pools []layout.Pool) {
	byName := map[string][]layout.OSTIndex{}
	for _, p := range pools {
		byName[p.Name] = p.OSTs
	}
	h.viewMu.Lock()
	defer h.viewMu.Unlock()
	h.pools = byName
	handover.Wake(h.poke)
}

// refresh returns the present view, which is the previous one if nothing has changed.
func (h *Healer) refresh() *view {
	before := h.refreshes.Load()
	h.viewMu.Lock()
	defer h.viewMu.Unlock()
	if h.refreshes.Load() != before { // A whole refresh has run since this call began. At a start every OST causes one.
		return h.view.Load()
	}
	h.refreshes.Add(1)
	v := &view{osts: map[layout.OSTIndex]ostState{}, pools: h.pools}
	for _, o := range h.o.OSTs.OSTs() {
		l := h.links[o.Index()]
		if l == nil || l.OSP != o {
			l = &link{OSP: o, h: h}
			l.downBefore.Store(int64(h.storedDowntime(o.Index())))
			h.links[o.Index()] = l
		}
		v.osts[o.Index()] = l.state(h.ctx, h.delay())
	}
	if old := h.view.Load(); v.equal(old, func(o ostState) ostState { return o }) {
		return old
	}
	h.view.Store(v)
	handover.Wake(h.poke)
	return v
}

// link returns the link to an OST that is or was in a view.
func (h *Healer) link(ost layout.OSTIndex) *link {
	h.viewMu.Lock()
	defer h.viewMu.Unlock()
	return h.links[ost]
}

func (h *Healer) pollOSTs(v *view) {
	for ost := range v.osts {
		if l := h.link(ost); l.needsPoll() && l.polling.CompareAndSwap(false, true) {
			h.running.Go(func() {
				defer l.polling.Store(false)
				if err := l.poll(); err != nil { // The news stay, so the next tick asks again.
					h.o.Log.Debug("asking an OST for its damaged files", "err", err)
				}
			})
		}
	}
}

// sweep finds the files with steps left. Those that are not in the MDT's queue are on the OSTs that the census names.
func (h *Healer) sweep() {
	h.mu.Lock()
	h.rebuild.add(-int64(h.deferredFiles), -int64(h.deferredBytes))
	h.deferredFiles, h.deferredBytes, h.swept = 0, 0, time.Now()
	h.mu.Unlock()
	err := h.eachQueued(h.ctx, func(f fid.FID) {
		h.noteReplacements(f)
		h.consider(f, nil)
	})
	v := h.refresh()
	if err == nil {
		err = h.o.Files.ScanOSTs(h.ctx, h.census.Load().misplaced(v), func(file *heal.File) bool {
			l, x := &file.Layout, situation{view: v, file: file}
			if l.HasCopies() && !record.NeedsHealing(l) && len(x.transfers())+len(x.replacements()) > 0 {
				h.consider(file.FID, nil)
			}
			return true
		})
	}
	if err != nil && h.ctx.Err() == nil {
		h.o.Log.Error("looking for files that lack copies", "err", err)
		sleep(h.ctx, backoffMax)
		handover.Wake(h.resweep)
	}
}

// eachQueued calls fn for each file in the MDT's heal queue.
func (h *Healer) eachQueued(ctx context.Context, fn func(fid.FID)) error {
	for after := (fid.FID{}); ctx.Err() == nil; {
		files, err := h.o.Files.Queue(after, 1024)
		if err != nil || len(files) == 0 {
			return err
		}
		for _, after = range files {
			fn(after)
		}
	}
	return ctx.Err()
}

// noteReplacements marks the OSTs whose copies of a file are being replaced, so that a rebuild does not wait for rebuild_delay again after a
// restart of the MDT.
func (h *Healer) noteReplacements(f fid.FID) {
	file, err := h.o.Files.File(f)
	if err != nil {
		return
	}
	for s := range stripesOf(&file.Layout) {
		for _, c := range s.copies {
			if c.State != layout.Syncing && len(s.mirrors) > 1 && len(s.ofMirror(c.Mirror)) > 1 {
				if l := h.link(c.OST); l != nil {
					l.resumed.Store(true)
				}
			}
		}
	}
}
