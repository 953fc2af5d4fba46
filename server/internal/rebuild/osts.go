package rebuild

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/base/handover"
	"github.com/strakefs/strake/server/osp"
)

// ostTable has a link to each OST, and the present view of them all.
type ostTable struct {
	ctx     context.Context // ends all requests
	objects *osp.Set
	journal *Journal
	// poke is signalled for a new view and for new pools. noteLoad is called when applications keep an OST busy.
	poke     chan struct{}
	noteLoad func(layout.OSTIndex, time.Time)

	delaySec     atomic.Int64         // the parameter rebuild_delay
	runningSteps atomic.Int64         // each of which may soon want a commit
	refreshes    atomic.Uint64        // counts the views that refresh has begun
	view         atomic.Pointer[view] // changes under mu

	mu    sync.Mutex
	links map[layout.OSTIndex]*link    // guarded by mu
	pools map[string][]layout.OSTIndex // guarded by mu
}

func newOSTTable(
	ctx context.Context, objects *osp.Set, journal *Journal, poke chan struct{}, noteLoad func(layout.OSTIndex, time.Time),
) *ostTable {
	ot := &ostTable{ctx: ctx, objects: objects, journal: journal, poke: poke, noteLoad: noteLoad}
	ot.links = map[layout.OSTIndex]*link{}
	ot.view.Store(&view{})
	return ot
}

// ostReport is what a reply to HEAL shows of its OST. calm is as in ostState.
type ostReport struct {
	ost              layout.OSTIndex
	at, calm         time.Time
	busy, recovering bool
}

// noteReply brings the view up to date with a reply.
func (ot *ostTable) noteReply(r ostReport) {
	if r.busy {
		ot.noteLoad(r.ost, r.at)
	}
	o := ot.view.Load().osts[r.ost]
	hasRecovered := !o.ready && !r.recovering
	if !o.calm.Equal(r.calm) || hasRecovered {
		ot.refresh()
	}
}

// refresh returns the present view, which is the previous one if nothing has changed.
func (ot *ostTable) refresh() *view {
	before := ot.refreshes.Load()
	ot.mu.Lock()
	defer ot.mu.Unlock()
	if ot.refreshes.Load() != before { // A whole refresh has run since this call began. At a start every OST causes one.
		return ot.view.Load()
	}
	ot.refreshes.Add(1) // Before the states are read: a call that begins later must not take this view.
	v := &view{osts: map[layout.OSTIndex]ostState{}, pools: ot.pools}
	for _, o := range ot.objects.OSTs() {
		l := ot.links[o.Index()]
		if l == nil || l.OSP != o {
			l = &link{OSP: o, replied: ot.noteReply, gather: ot.gatherCommits}
			l.downBefore.Store(int64(ot.storedDowntime(o.Index())))
			ot.links[o.Index()] = l
		}
		v.osts[o.Index()] = l.state(ot.ctx, ot.delay())
	}
	if old := ot.view.Load(); v.equal(old, func(o ostState) ostState { return o }) {
		return old
	}
	ot.view.Store(v)
	handover.Wake(ot.poke)
	return v
}

// link returns the link to an OST that is or was in a view.
func (ot *ostTable) link(ost layout.OSTIndex) *link {
	ot.mu.Lock()
	defer ot.mu.Unlock()
	return ot.links[ost]
}

// setPools implements Healer.SetPools.
func (ot *ostTable) setPools(pools []layout.Pool) {
	byName := map[string][]layout.OSTIndex{}
	for _, p := range pools {
		byName[p.Name] = p.OSTs
	}
	ot.mu.Lock()
	defer ot.mu.Unlock()
	ot.pools = byName
	handover.Wake(ot.poke)
}

func (ot *ostTable) delay() time.Duration { return time.Duration(ot.delaySec.Load()) * time.Second }

func (ot *ostTable) awaitRecovery(ctx context.Context) error {
	select {
	case <-ot.objects.Recovered():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// awaitOSTs returns a view in which none of the OSTs that matter is connecting or in recovery.
func (ot *ostTable) awaitOSTs(ctx context.Context, matters func(layout.OSTIndex) bool) (*view, error) {
	for ctx.Err() == nil {
		v, expected := ot.refresh(), false
		for ost, o := range v.osts {
			expected = expected || (o.expected && matters(ost))
		}
		if !expected {
			return v, nil
		}
		sleep(ctx, busyTick/4)
	}
	return nil, ctx.Err()
}

// storedDowntime is how long an OST had been down when the previous MDT ended. A backup's value says nothing about now.
func (ot *ostTable) storedDowntime(ost layout.OSTIndex) time.Duration {
	if _, restored := ot.objects.Restored(); restored {
		return 0
	}
	return time.Duration(ot.journal.get(downKey(ost))) * time.Millisecond
}

// noteDowntimes stores each second of rebuild_delay that has passed. Durations need no agreement between the
// replicas' clocks, and do not grow while the whole cluster is off.
func (ot *ostTable) noteDowntimes(v *view) {
	for ost, o := range v.osts {
		l := ot.link(ost)
		var down time.Duration
		if o.up {
			l.downBefore.Store(0)
		} else if !o.away {
			continue
		} else if st := l.Status(); !st.Up {
			down = min(l.downtime(st), ot.delay()).Truncate(time.Second)
		}
		if l.downStored == nil || *l.downStored != down {
			l.downStored = new(down)
			_, _ = ot.journal.put(downKey(ost), uint64(down.Milliseconds())) // A device that has stopped says so itself.
		}
	}
}

// commitAll makes the OSTs that are the keys of results commit, in parallel, and stores their errors there.
func (ot *ostTable) commitAll(results map[layout.OSTIndex]error) {
	osts := slices.Collect(maps.Keys(results))
	errs := make([]error, len(osts))
	var all sync.WaitGroup
	for i, ost := range osts {
		all.Go(func() { errs[i] = ot.link(ost).commit() })
	}
	all.Wait()
	for i, ost := range osts {
		results[ost] = errs[i]
	}
}

// gatherTime is how long a commit waits for each other step that runs. Without it a rebuild of small files makes a
// commit for every second file.
const gatherTime = 200 * time.Microsecond

func (ot *ostTable) gatherCommits() {
	sleep(ot.ctx, time.Duration(ot.runningSteps.Load()-1)*gatherTime)
}
