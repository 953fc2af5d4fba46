package rebuild

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/longlock"
	"github.com/strakefs/strake/server/osp"
)

// requestTime bounds a request to an OST that stays up, as one does whose disk has stalled.
const requestTime = time.Minute

// epoch differs after each restart of an OST, and after each eviction of a writer.
type epoch struct{ instance, evictions uint64 }

// link is the healer's way to one OST.
type link struct {
	*osp.OSP
	h *Healer
	// polling is set while poll runs. resumed says that the MDT's last start was replacing the OST's copies.
	polling, resumed atomic.Bool
	// downBefore is the downtime that earlier MDTs have seen. downStored, of Run alone, is nil until it has stored one.
	downBefore atomic.Int64
	downStored *time.Duration

	commitMu  longlock.Mutex
	commits   atomic.Uint64 // that were sent
	commitErr error         // of the last one; guarded by commitMu

	mu sync.Mutex
	// online ends when the OST goes down, and with it all requests. A caller's context does not end a request, since an abandoned HOLD could
	// be served after its RELEASE. guarded by mu
	online        context.Context
	cancel        context.CancelFunc // guarded by mu
	epoch         epoch              // guarded by mu
	serving       uint64             // the newest instance that is past its recovery; guarded by mu
	news          uint64             // as of the last complete poll; guarded by mu
	started, calm time.Time          // guarded by mu
	damageSeen    time.Time          // when a poll has last found damaged files, or zero if it found none; guarded by mu
	meter         loadMeter          // guarded by mu
	// unreached has the sources that the OST has failed to reach, and when it may try them again. guarded by mu
	unreached map[layout.OSTIndex]time.Time
}

// do sends a request.
func (l *link) do(r *rpc.Request) error {
	l.mu.Lock()
	online := l.online
	l.mu.Unlock()
	if online != nil {
		ctx, cancel := context.WithTimeout(online, requestTime)
		defer cancel()
		if err := l.Do(ctx, r); err == nil {
			return nil
		} else if online.Err() == nil {
			return fmt.Errorf("%v at %s: %w", r.Op, l.Name(), err)
		}
	}
	return fmt.Errorf("%s is down", l.Name())
}

// heal sends a HEAL request. When it returns, the healer's view has what the reply tells of the OST.
func (l *link) heal(m *wirepb.HealRequest) (*wirepb.HealReply, epoch, error) {
	return l.healWith(m, new(rpc.Request))
}

// healWith is heal with the bulk of r.
func (l *link) healWith(m *wirepb.HealRequest, r *rpc.Request) (*wirepb.HealReply, epoch, error) {
	reply := &wirepb.HealReply{}
	r.Op, r.Body, r.Reply = wire.OpHeal, m, reply
	if err := l.do(r); err != nil {
		return nil, epoch{}, err
	}
	now, e := time.Now(), epoch{r.Instance, reply.Evictions}
	l.mu.Lock()
	if e.instance != l.epoch.instance {
		l.started = later(l.started, now.Add(-time.Duration(reply.UptimeNsec)))
	}
	if e != l.epoch {
		l.epoch, l.calm = e, later(l.calm, now.Add(-time.Duration(reply.CalmNsec)))
	}
	if !reply.Recovering {
		l.serving = e.instance
	}
	busy, calm := l.meter.observe(now, reply.Load), l.calm
	l.mu.Unlock()
	if busy {
		l.h.pace.noteLoad(l.Index(), now)
	}
	if o := l.h.view.Load().osts[l.Index()]; !o.calm.Equal(calm) || !o.ready && !reply.Recovering {
		l.h.refresh()
	}
	return reply, e, nil
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// gatherTime is how long a commit waits for each other step that runs. Without it a rebuild of small files makes a commit for every second file.
const gatherTime = 200 * time.Microsecond

// commit waits until all that the OST has done before the call is on disk. Concurrent calls share requests.
func (l *link) commit() error {
	sent := l.commits.Load()
	l.commitMu.Lock()
	defer l.commitMu.Unlock()
	if l.commits.Load() == sent {
		sleep(l.h.ctx, time.Duration(l.h.steps.Load()-1)*gatherTime)
		l.commits.Add(1)
		_, _, l.commitErr = l.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_COMMIT})
	}
	return l.commitErr
}

// commitAll makes the OSTs that are the keys of results commit, in parallel, and stores their errors there.
func (h *Healer) commitAll(results map[layout.OSTIndex]error) {
	osts := slices.Collect(maps.Keys(results))
	errs := make([]error, len(osts))
	var all sync.WaitGroup
	for i, ost := range osts {
		all.Go(func() { errs[i] = h.link(ost).commit() })
	}
	all.Wait()
	for i, ost := range osts {
		results[ost] = errs[i]
	}
}

// hasNews reports whether the OST's replies to STATFS call for a poll.
func (l *link) hasNews() bool {
	st := l.Status()
	l.mu.Lock()
	defer l.mu.Unlock()
	return st.Up && st.Mirrors && (l.serving != st.Instance || l.news != l.News())
}

// dismissEvery is how often the healer looks whether anybody still needs the damaged files of an OST. They may have been removed, and
// their snapshots destroyed.
const dismissEvery = time.Minute

// needsPoll is hasNews, or that the time for such a look has come.
func (l *link) needsPoll() bool {
	if l.hasNews() {
		return true
	}
	isUp := l.Status().Up
	l.mu.Lock()
	defer l.mu.Unlock()
	return isUp && !l.damageSeen.IsZero() && time.Since(l.damageSeen) > dismissEvery
}

// fetchState sends STATE, and passes the refusals to their files' jobs.
func (l *link) fetchState() (*wirepb.HealReply, error) {
	state, _, err := l.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_STATE})
	for _, r := range state.GetRefusals() {
		l.h.consider(fid.FID{Seq: fid.Seq(r.Seq), OID: r.Oid}, func(j *job) { j.fence = max(j.fence, r.Fence) })
	}
	return state, err
}

// poll fetches the OST's state and its list of damaged files, and decides on the outdated objects that it offers.
func (l *link) poll() error {
	news, isNew := l.News(), l.hasNews()
	state, err := l.fetchState()
	if err != nil || state.Recovering {
		return err
	}
	if err := l.decideOffer(state.Offer); err != nil {
		return err
	}
	if err := l.dismissUnneeded(); err != nil { // The repairs below must not depend on that.
		l.h.o.Log.Warn("looking for damage of objects that no file has", "ost", l.Name(), "err", err)
	}
	var damageSeen time.Time
	for request, more := (&wirepb.DamagedRequest{}), true; more; {
		var page wirepb.DamagedReply
		if err := l.do(&rpc.Request{Op: wire.OpDamaged, Body: request, Reply: &page}); err != nil {
			return err
		}
		for key := range slices.Chunk(page.Fids, fid.KeySize) {
			if f, err := fid.FromKey(key); err == nil {
				l.dismissUnread(f)
				if isNew {
					l.h.noteDamage(f)
				}
			}
			damageSeen = time.Now()
			request.After = key
		}
		more = page.More && len(page.Fids) > 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.news = news
	l.damageSeen = damageSeen
	return nil
}

// replacementPatience is how long a half-made replacement waits for its OST. An OST shows as away for a moment while it connects, also after
// a start of the MDT, and the bytes copied so far must outlast that.
const replacementPatience = 10 * time.Second

// state returns the OST's part of a view, and starts or ends l.online.
func (l *link) state(ctx context.Context, delay time.Duration) ostState {
	st := l.Status()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case st.Up && l.online == nil:
		l.online, l.cancel = context.WithCancel(ctx)
	case !st.Up && l.online != nil:
		l.cancel()
		l.online, l.news = nil, 0 // Its damaged files are listed again when it returns.
	}
	o := ostState{Location: st.Location, up: st.Up, open: st.Active && !st.Full, full: st.Full, started: l.started, calm: l.calm}
	o.ready = st.Up && st.Mirrors && l.serving == st.Instance
	o.away = st.Away()
	o.longAway = o.away && time.Since(st.Since) >= replacementPatience
	o.deactivated = l.Deactivated()
	o.overdue = o.away && !l.InMaintenance() && (l.downtime(st) >= delay || st.Instance == 0 && l.resumed.Load())
	account := l.Account()
	o.tight, o.room = account.IsTight(), account.Level()
	l.SetGivenUp(o.overdue)
	o.expected = !o.ready && !o.away && (!st.Up || st.Mirrors)
	return o
}
