package mdt

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/lockd"
)

// This file passes a client's notice of a truncate on to the file's other writers, and lets the truncates of one file take turns
// (docs/design-kernel.md, "Truncates"). Nothing is stored or recovered: without a notice a truncate is as correct, but other clients' calls may stall.

const (
	// turnLease is how long a truncate keeps its turn after its last notice. Its client may have died.
	turnLease = 5 * time.Second
	// noticeWait bounds the wait for a writer's reply, which the writer sends at once.
	noticeWait = time.Second
)

// truncateTurn names the truncate whose notices are passed on. A nil turn is free.
type truncateTurn struct {
	by    *export
	id    uint64
	until time.Time
	// notified has the writers that may have paused. Each gets the last notice, even if it has closed the file by then.
	notified map[*lockd.Client]bool
}

// takenBy returns the turn after a notice of a truncate, which gets or renews it. It returns nil if another truncate has the turn.
func (t *truncateTurn) takenBy(by *export, id uint64, now time.Time) *truncateTurn {
	if !t.isOf(by, id) {
		if t != nil && now.Before(t.until) {
			return nil
		}
		t = &truncateTurn{by: by, id: id, notified: map[*lockd.Client]bool{}}
	}
	t.until = now.Add(turnLease)
	return t
}

func (t *truncateTurn) isOf(by *export, id uint64) bool { return t != nil && t.by == by && t.id == id }

// announceTruncate serves ANNOUNCE_TRUNCATE.
func announceTruncate(q *request) error {
	var m wirepb.TruncateNotice
	if err := q.c.Decode(&m); err != nil {
		return err
	}
	f, err := anyFID(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	opens := q.h.opens
	// The close of a killed process may overtake the last notice of its truncate.
	if !opens.isWriter(f, q.xs) && !(m.Done && opens.hasTruncateTurn(f, q.xs, m.Id)) {
		return status.Errorf(status.Perm, "mdt: the client announces a truncate of %v, but is not one of its writers", f)
	}
	others, hasTurn := opens.takeTruncateTurn(f, q.xs, &m)
	if !hasTurn {
		q.c.Reply = &wirepb.TruncateNoticeReply{Queued: true}
		return nil
	}
	q.op.Env.WillWait()
	q.c.Reply = &wirepb.TruncateNoticeReply{Ready: notifyWriters(q.ctx(), others, &m)}
	if m.Done { // After the writers have heard that, or this notice could end the pause of the next truncate.
		opens.endTruncateTurn(f, q.xs, m.Id)
	}
	return nil
}

// takeTruncateTurn returns the clients that get a notice, unless another truncate has the turn.
func (t *openTable) takeTruncateTurn(f fid.FID, x *export, m *wirepb.TruncateNotice) (others []*lockd.Client, ok bool) {
	t.peek(f, func(v *openFile) {
		turn := v.truncate.takenBy(x, m.Id, time.Now())
		if turn == nil {
			return
		}
		ok = true
		v.truncate = turn
		for _, w := range v.writers {
			if w.x == x || w.x.locks == nil || !w.x.peer.Features().Has(wire.FeatureTruncateNotice) {
				continue
			}
			others = append(others, w.x.locks)
			turn.notified[w.x.locks] = true
		}
		if m.Done {
			others = slices.Collect(maps.Keys(turn.notified))
		}
	})
	return others, ok
}

func (t *openTable) hasTruncateTurn(f fid.FID, x *export, id uint64) (has bool) {
	t.peek(f, func(v *openFile) { has = v.truncate.isOf(x, id) })
	return has
}

func (t *openTable) endTruncateTurn(f fid.FID, x *export, id uint64) {
	t.peek(f, func(v *openFile) {
		if v.truncate.isOf(x, id) {
			v.truncate = nil
		}
	})
}

// notifyWriters reports whether all writers are ready. One without a connection counts as ready, since it may be gone for good.
func notifyWriters(ctx context.Context, writers []*lockd.Client, m *wirepb.TruncateNotice) (ready bool) {
	ctx, cancel := context.WithTimeout(ctx, noticeWait)
	defer cancel()
	var busy atomic.Bool
	var calls sync.WaitGroup
	for _, writer := range writers {
		calls.Go(func() {
			var reply wirepb.TruncateNoticeReply
			err := writer.Notify(ctx, &rpc.Request{Op: wire.OpTruncateNotice, Body: m, Reply: &reply})
			if !reply.Ready && status.Of(err) != status.NotConnected {
				busy.Store(true)
			}
		})
	}
	calls.Wait()
	return !busy.Load()
}
