package rebuild

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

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
	// replied is called for each reply to HEAL, without a lock. gather delays a commit, so that more callers share it.
	replied func(ostReport)
	gather  func()
	// polling is set while poll runs. resumed says that the MDT's last start was replacing the OST's copies.
	polling, resumed atomic.Bool
	// downBefore is the downtime that earlier MDTs have seen. downStored, of Run alone, is nil until it has stored one.
	downBefore atomic.Int64
	downStored *time.Duration

	commitMu  longlock.Mutex
	commits   atomic.Uint64 // that were sent
	commitErr error         // of the last one; guarded by commitMu

	mu sync.Mutex
	// online ends when the OST goes down, and with it all requests. A caller's context does not end a request, since an
	// abandoned HOLD could be served after its RELEASE. guarded by mu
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
	return l.whileUp(r.Op, func(ctx context.Context) error { return l.Do(ctx, r) })
}

// whileUp calls send with a context that ends after requestTime, or when the OST goes down.
func (l *link) whileUp(op wire.Op, send func(context.Context) error) error {
	l.mu.Lock()
	online := l.online
	l.mu.Unlock()
	if online != nil {
		ctx, cancel := context.WithTimeout(online, requestTime)
		defer cancel()
		if err := send(ctx); err == nil {
			return nil
		} else if online.Err() == nil {
			return fmt.Errorf("%v at %s: %w", op, l.Name(), err)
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
	r.Op = wire.OpHeal
	r.Body = m
	r.Reply = reply
	if err := l.do(r); err != nil {
		return nil, epoch{}, err
	}
	now, e := time.Now(), epoch{r.Instance, reply.Evictions}
	l.mu.Lock()
	if e.instance != l.epoch.instance {
		l.started = later(l.started, now.Add(-time.Duration(reply.UptimeNsec)))
	}
	if e != l.epoch {
		l.epoch = e
		l.calm = later(l.calm, now.Add(-time.Duration(reply.CalmNsec)))
	}
	if !reply.Recovering {
		l.serving = e.instance
	}
	busy, calm := l.meter.observe(now, reply.Load), l.calm
	l.mu.Unlock()
	// After the unlock, since a refresh takes mu. Before the return, since the caller checks the view for evictions.
	l.replied(ostReport{ost: l.Index(), at: now, calm: calm, busy: busy, recovering: reply.Recovering})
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

// commit waits until all that the OST has done before the call is on disk, and saves the OST's position. Concurrent calls share requests.
func (l *link) commit() error {
	sent := l.commits.Load() // Before the wait: any commit that is sent from now on serves this call.
	l.commitMu.Lock()
	defer l.commitMu.Unlock()
	if l.commits.Load() == sent {
		l.gather()
		l.commits.Add(1) // Before the request: a caller that arrives later must not rely on it.
		_, _, l.commitErr = l.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_COMMIT})
		if l.commitErr == nil { // No client has seen the healer's writes, so only the MDT can notice that a rollback has undone them.
			l.commitErr = l.whileUp(wire.OpProve, l.SavePosition)
		}
	}
	return l.commitErr
}

// hasNews reports whether the OST's replies to STATFS call for a poll.
func (l *link) hasNews() bool {
	st := l.Status()
	l.mu.Lock()
	defer l.mu.Unlock()
	return st.Up && st.Mirrors && (l.serving != st.Instance || l.news != l.News())
}

// dismissEvery is how often the healer looks whether anybody still needs the damaged files of an OST. They may have
// been removed, and their snapshots destroyed.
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

// replacementPatience is how long a half-made replacement waits for its OST. An OST shows as away for a moment while it
// connects, also after a start of the MDT, and the bytes copied so far must outlast that.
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
		// Its damaged files are listed again when it returns.
		l.online = nil
		l.news = 0
	}
	o := ostState{
		Location: st.Location, up: st.Up, open: st.Active && !st.Full, full: st.Full, started: l.started, calm: l.calm,
	}
	o.ready = st.Up && st.Mirrors && l.serving == st.Instance
	o.away = st.Away()
	o.longAway = o.away && time.Since(st.Since) >= replacementPatience
	o.deactivated = l.Deactivated()
	wasOverdue := st.Instance == 0 && l.resumed.Load()
	o.overdue = o.away && !l.InMaintenance() && (l.downtime(st) >= delay || wasOverdue)
	account := l.Account()
	o.tight = account.IsTight()
	o.room = account.Level()
	l.SetGivenUp(o.overdue)
	o.expected = !o.ready && !o.away && (!st.Up || st.Mirrors)
	return o
}

// downtime is how long an OST has been down, under this MDT and its predecessors.
func (l *link) downtime(st osp.Status) time.Duration {
	return time.Since(st.Since) + time.Duration(l.downBefore.Load())
}

// avoid notes that the OST has failed to reach a source, and reports whether that is news.
func (l *link) avoid(source layout.OSTIndex) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.Before(l.unreached[source]) {
		return false
	}
	if l.unreached == nil {
		l.unreached = map[layout.OSTIndex]time.Time{}
	}
	maps.DeleteFunc(l.unreached, func(_ layout.OSTIndex, until time.Time) bool { return until.Before(now) })
	l.unreached[source] = now.Add(unreachedTime)
	return true
}

// avoids reports whether the OST has failed to reach a source within unreachedTime.
func (l *link) avoids(source layout.OSTIndex) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Now().Before(l.unreached[source])
}
