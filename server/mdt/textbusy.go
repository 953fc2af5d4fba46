package mdt

import (
	"context"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/rules/posix"
)

// This file keeps a file from being written on one client while it runs as a program on another: whoever comes second gets ETXTBSY. Within one
// mount the kernel does that. The kernel opens a program with OExec, and keeps it open until the last process that runs it has ended.
//
// Invariant: but for opens that are handed back after a restart, and writers without wire.FeatureCloseFlushes, no file has a handle with OExec of one
// client and a handle for writing of another.
// Opens with OExec hold OPEN in mode EX, so that none is checked and counted beside an open for writing.

// closeWait is how long a request waits for the handles in its way to be closed. A client hears of a file's last close after close(2) or exit(2) has
// returned, and reports it in a batch: without the wait a program could not be run on one client right after it was built on another.
const (
	closeWait = time.Second
	closePoll = 2 * time.Millisecond
)

// executes reports whether an open is that of an execve(2).
func executes(flags uint32) bool { return flags&posix.OExec != 0 && !posix.Writes(flags) }

// programs counts the handles with OExec, by file and client. Its zero value is empty.
type programs struct {
	mu      sync.RWMutex
	handles map[fid.FID]map[*export]int // guarded by mu
}

// count adds n, which is 1 or -1, if the handle is a program's.
func (p *programs) count(x *export, h handle, n int) {
	if !executes(h.flags) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.handles == nil {
		p.handles = map[fid.FID]map[*export]int{}
	}
	clients := p.handles[h.fid]
	if clients == nil {
		clients = map[*export]int{}
		p.handles[h.fid] = clients
	}
	if clients[x] += n; clients[x] <= 0 {
		delete(clients, x)
	}
	if len(clients) == 0 {
		delete(p.handles, h.fid)
	}
}

// runsElsewhere reports whether another client than x runs a file.
func (p *programs) runsElsewhere(f fid.FID, x *export) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	clients := p.handles[f]
	isAnother := len(clients) == 1 && clients[x] == 0
	return len(clients) > 1 || isAnother
}

// writtenElsewhere reports whether another client than x has a file open for writing. A client that writes back after close(2) does not count: it keeps
// its handle until then, for longer than closeWait.
func (t *openTable) writtenElsewhere(f fid.FID, x *export) (written bool) {
	t.peek(f, func(v *openFile) {
		for _, w := range v.writers {
			anotherWrites := w.x != x && w.handles > 0 && w.x.peer.Features().Has(wire.FeatureCloseFlushes)
			written = written || anotherWrites
		}
	})
	return written
}

// textBusy reports whether another client's handle is in the way of an open with these flags. A replay does not ask: it was allowed when it ran first.
func (h *Handler) textBusy(xs *export, f fid.FID, flags uint32) bool {
	if posix.Writes(flags) || flags&posix.OTrunc != 0 {
		return h.programs.runsElsewhere(f, xs)
	}
	return executes(flags) && h.opens.writtenElsewhere(f, xs)
}

// awaitText waits until textBusy is false, and returns status.TextBusy if that is not so by the deadline. A zero deadline is set to closeWait from now.
// Precondition: no lock is held, since a close needs OPEN.
func (h *Handler) awaitText(ctx context.Context, xs *export, f fid.FID, flags uint32, deadline time.Time) (time.Time, error) {
	if deadline.IsZero() {
		deadline = time.Now().Add(closeWait)
	}
	poll := time.NewTicker(closePoll)
	defer poll.Stop()
	for time.Now().Before(deadline) {
		select {
		case <-poll.C:
		case <-ctx.Done():
			return deadline, ctx.Err()
		}
		if !h.textBusy(xs, f, flags) {
			return deadline, nil
		}
	}
	return deadline, status.TextBusy
}
