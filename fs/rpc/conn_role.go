package rpc

import (
	"github.com/strakefs/strake/fs/wakeup"
	"github.com/strakefs/strake/fs/wire"
)

// handOn gives the reading role to another worker if the next request has come already and is not of a row, or may come while much data is served.
// Else w keeps it while it serves, and loses it when that takes long or waits for others.
func (cn *Conn) handOn(w *worker, h *wire.Header) {
	large := h.BulkLen > lazyBulkMax || h.BodyLen > lazyBodyMax
	more, inRow := large || cn.l.buffered() > 0, false
	if !large && !cn.bulk && cn.l.requestBuffered() && !cn.s.o.FailPoints.Armed() {
		inRow, w.gathers = cn.row.step(cn.l.heard)
	} else {
		cn.row = row{}
	}
	if h.Flags&wire.FlagAlone != 0 && (inRow || !more) {
		cn.aloneRun = min(cn.aloneRun+1, aloneMost)
	} else {
		cn.aloneRun = max(cn.aloneRun-aloneAfter, 0)
	}
	cn.l.eager = cn.aloneRun > aloneAfter
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if !cn.l.eager {
		cn.timer.Pace = wakeup.Pace{}
	} else if inRow {
		cn.timer.Pace.Limit(rowLimit)
	}
	if more && !inRow {
		cn.passLocked()
		return
	}
	cn.lazy = w
	cn.timer.Steps++
	cn.timer.Arm()
}

// letGo takes the role from a worker that is going to wait.
func (cn *Conn) letGo(w *worker) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if cn.lazy == w && !cn.dead {
		cn.lazy = nil
		cn.passLocked()
	}
}

// checkRoleLocked is the timer's check: it takes the reading role from a worker that has stalled.
func (cn *Conn) checkRoleLocked(stalled bool) (again bool) {
	if stalled && cn.lazy != nil && !cn.dead {
		cn.lazy = nil
		cn.passLocked()
	}
	return !stalled && !cn.dead
}

// passLocked gives the reading role to an idle worker, or to a new one. Workers are bounded by what admit admits.
func (cn *Conn) passLocked() {
	cn.flushAside()
	n := len(cn.idle) - 1
	if n < 0 {
		cn.minIdle = 0
		cn.startWorker()
		return
	}
	w := cn.idle[n]
	cn.idle = cn.idle[:n]
	cn.minIdle = min(cn.minIdle, n)
	w.role <- true
}

// flushAside sends gathered replies whose row has ended early. It does not wait.
func (cn *Conn) flushAside() {
	if cn.l.unflushed.Swap(false) {
		cn.s.workers.Go(func() { cn.l.send(nil, nil, 0) })
	}
}

// again waits until w has the reading role; false says that w is to end.
func (cn *Conn) again(w *worker) bool {
	cn.mu.Lock()
	if cn.lazy == w {
		cn.lazy = nil
		cn.mu.Unlock()
		return true
	}
	if cn.dead {
		cn.mu.Unlock()
		return false
	}
	cn.flushAside()
	cn.idle = append(cn.idle, w)
	cn.mu.Unlock()
	return <-w.role
}
