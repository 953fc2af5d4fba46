package rpc

import (
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/wire"
)

// lasts reports whether an operation may take any time without a fault: it waits for news, or does an administrator's work.
// A ping is no call of anybody's.
func lasts(op wire.Op) bool {
	switch op {
	case wire.OpPing, wire.OpConfig, wire.OpGather, wire.OpAsk, wire.OpChangelog, wire.OpMirror, wire.OpTrash, wire.OpInspect, wire.OpRepair:
		return true
	}
	return false
}

// noteWait records when a flight's request has begun to wait. A request that waits for a slot is not recorded: those that have
// the slots have waited longer, or make progress.
func (t *table) noteWait(f *flight, now time.Time) {
	if !lasts(f.op) {
		f.waitingOp.Store(uint32(f.op))
		f.waitingSince.Store(int64(now.Sub(t.epoch)) + 1)
	}
}

// noteLimited takes the xid of a notice with wire.FlagLimited.
func (t *table) noteLimited(xid wire.XID) {
	index := uint64(xid) & (indexLimit - 1)
	if xid == 0 || index >= uint64(len(t.flights)) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if f := t.flights[index].Load(); f != nil && f.xid == xid {
		f.limitedAt.Store(int64(time.Since(t.epoch)))
	}
}

// oldestRequest is the parameter oldest_request.
func (t *table) oldestRequest() string { return t.oldestOf(func(*flight) bool { return true }) }

// oldestUnlimitedRequest is the parameter oldest_unlimited_request.
func (t *table) oldestUnlimitedRequest() string {
	outdated := int64(time.Since(t.epoch) - limitNoticeLasts)
	return t.oldestOf(func(f *flight) bool { return f.limitedAt.Load() < max(f.waitingSince.Load(), outdated) })
}

// oldestOf describes the oldest request that counts: its operation and its age in milliseconds, or nothing if none waits.
func (t *table) oldestOf(counts func(*flight) bool) string {
	var oldest *flight
	var since int64
	for f := range t.all {
		if at := f.waitingSince.Load(); at != 0 && (oldest == nil || at < since) && counts(f) {
			oldest = f
			since = at
		}
	}
	if oldest == nil {
		return ""
	}
	age := time.Since(t.epoch) - time.Duration(since)
	return fmt.Sprintf("operation: %v\nwaited_ms: %d", wire.Op(oldest.waitingOp.Load()), age.Milliseconds())
}

// KeptWaiting reports whether the target is connected, and has left a request unanswered for longer than d. Requests for locks do not count:
// those wait only for other clients.
func (i *Import) KeptWaiting(d time.Duration) bool {
	before := int64(time.Since(i.table.epoch) - d)
	for f := range i.table.all {
		if at := f.waitingSince.Load(); at != 0 && at < before && wire.Op(f.waitingOp.Load()) != wire.OpEnqueue {
			return i.State() == StateFull
		}
	}
	return false
}
