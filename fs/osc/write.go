package osc

import (
	"cmp"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// write is frozen pages of one block: one WRITE request. They never change again. Gathered ones may have gaps between them.
type write struct {
	obj        *Object
	bl         *block
	start, end uint64
	pages      []*page
	mtime      attr.Time
	seq        uint64
	// charged is how much of it was gathered against grant: all or nothing.
	charged uint64
	// locklessBytes is the memory of a lockless write, as Cache.takeLockless has counted it; 0 for other writes.
	locklessBytes int64
	// allow is the owner's allowance, allowed how much of the write was charged to it.
	allow   *allowance
	allowed uint64
	// exempt is a write past limits; pause is how long it waits before it comes again.
	exempt bool
	rest   bool // more of it has been refused
	pause  time.Duration
	// firstRefused is when the OST first asked for it again, if pause is not 0.
	firstRefused time.Time
	// ticket is the call that waits for it, nil for gathered data. Guarded by the object's mutex.
	ticket *ticket
	// lock is the lock under which it was gathered or is written through, 0 for none: the OST takes one of its own.
	lock ldlm.Handle
	// lost says that the lock was lost before it was answered. Guarded by the object's mutex.
	lost bool
	// blocked says that an older write of the object overlaps; dropped that it must not be sent any more; sending
	// that the request is on its way. Guarded by the object's mutex.
	blocked, dropped, sending bool
	// sentAt is the newest that was known of the object's blocks when the request left. Guarded by the object's mutex.
	sentAt uint64
	// prev and next link unanswered writes in order of seq. Guarded by OSC.mu.
	prev, next *write

	req   rpc.Request
	body  wirepb.WriteRequest
	id    wirepb.Object
	reply wirepb.ObjectReply
}

// len is how many bytes the write has.
func (w *write) len() uint64 { return cmp.Or(w.charged, w.end-w.start) }

// place tells a request where the bytes of pages belong.
func place(m *wirepb.WriteRequest, pages []*page) {
	m.Offset, m.Runs = pages[0].start, m.Runs[:0]
	run := extent.Extent{Start: m.Offset, End: m.Offset}
	for _, p := range pages {
		if p.start != run.End {
			m.Runs, run.Start = wire.AppendRun(m.Runs, run), p.start
		}
		run.End = p.end
	}
	if len(m.Runs) > 0 {
		m.Offset, m.Runs = wire.Scattered, wire.AppendRun(m.Runs, run)
	}
}

// together tells how many of the first pages go into one write, and their bytes. A gap is passed only between pages of the write's lock,
// so that the write spans no bytes that another client may have locked.
func (c *OSC) together(pages []*page) (n int, size uint64) {
	limit, lock, runs := c.rpcBytes(), pages[0].lock, 1
	for n, size = 1, pages[0].end-pages[0].start; n < len(pages); n++ {
		p := pages[n]
		if p.start != pages[n-1].end {
			if runs++; runs > wire.RunsMax || p.lock != lock || !c.scatter.Load() {
				break
			}
		}
		if size+p.end-p.start > limit {
			break
		}
		size += p.end - p.start
	}
	return n, size
}

func (w *write) overlaps(e extent.Extent) bool { return w.start < e.End && e.Start < w.end }

// ticket is a write-through call that waits for its writes. Guarded by the object's mutex, but for the channel.
type ticket struct {
	pending int
	// failedAt is the lowest offset whose write failed, extent.EOF for none; err is why.
	failedAt uint64
	err      error
	// end is behind the last byte that was written.
	end       uint64
	waiting   bool
	abandoned bool
	done      chan struct{}
}

// newTicket returns a ticket; one whose writes are all settled and noted may go back to the pool.
func (c *OSC) newTicket() *ticket {
	t, _ := c.tickets.Get().(*ticket)
	if t == nil {
		t = &ticket{done: make(chan struct{}, 1)}
	}
	*t = ticket{failedAt: extent.EOF, done: t.done}
	return t
}

// settle notes the end of one of the ticket's writes.
func (t *ticket) settle(w *write, err error) {
	t.pending--
	switch {
	case err == nil:
		t.end = max(t.end, w.end)
	case w.start < t.failedAt:
		t.failedAt, t.err = w.start, err
	}
	if t.pending == 0 && t.waiting {
		t.waiting = false
		t.done <- struct{}{}
	}
}

// freezeLocked turns what is dirty in a block into writes and queues them.
func (o *Object) freezeLocked(bl *block) {
	pages := bl.dirty
	if len(pages) == 0 {
		return
	}
	total := uint64(0)
	for len(pages) > 0 {
		n, size := o.osc.together(pages)
		w := o.osc.newWrite()
		w.pages = append(w.pages[:0], pages[:n]...)
		w.start, w.end, w.charged, w.mtime = pages[0].start, pages[n-1].end, size, bl.mtime
		w.lock = pages[0].lock
		w.allowed = min(size, bl.allowed)
		bl.allowed -= w.allowed
		total += size
		o.queueLocked(bl, w)
		pages = pages[n:]
	}
	clear(bl.dirty)
	bl.dirty = bl.dirty[:0]
	bl.mtime, bl.size = attr.Time{}, 0
	o.osc.frozen(bl, total)
}

// queueLocked enters a write behind the older ones of its block.
func (o *Object) queueLocked(bl *block, w *write) {
	w.obj, w.bl, w.allow = o, bl, o.allowedLocked()
	w.blocked = blockedBy(bl.writes, w)
	bl.writes = append(bl.writes, w)
	o.osc.enter(w, !w.blocked)
}

// lockless reports whether a write goes under no lock of this client. At the OST it may wait for who wants a lock of this client; so nothing
// that a lock's way back needs waits for it. Calls that run at the same time have no order; for one that was interrupted later calls
// wait before they have a lock (AwaitKilled).
func (w *write) lockless() bool { return w.lock == 0 && w.ticket != nil && w.obj.osc.locks != nil }

// tentative reports whether a write's call is waiting to hear if the OST takes it. Neither reads nor sizes may show it before.
func (w *write) tentative() bool { return w.ticket != nil && !w.ticket.abandoned }

// killed reports whether the call of a lockless write was interrupted.
func (w *write) killed() bool { return w.lockless() && w.ticket.abandoned }

func blockedBy(older []*write, w *write) bool {
	for _, v := range older {
		if v.overlaps(extent.Extent{Start: w.start, End: w.end}) && !(w.lock != 0 && v.lockless()) {
			return true
		}
	}
	return false
}

// finish ends a write: it was answered, refused or dropped. again says that it has to be sent once more instead.
func (o *Object) finish(w *write, err error) (again bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	sent, t := w.sending, w.ticket
	if err == nil && sent && !o.osc.keepWrite(w) {
		return true
	}
	if err != nil && !w.dropped {
		o.osc.covers.lost(w)
		if t == nil || t.abandoned {
			if o.holder.WriteFailed(err); o.isCopy.Load() {
				o.noteMissed()
			}
		} else if sent && status.Of(err) != status.Quota {
			o.holder.Unsure()
		}
	}
	if err == nil && sent {
		o.toldLocked(w.reply.Blocks, w.reply.Size, w.reply.BlocksAt)
		o.space.changed = true
		o.osc.covers.wrote(w)
		if t != nil && t.abandoned {
			o.holder.Written(o.tag, w.end)
		}
	}
	// What was read ahead before the answer may be older.
	o.osc.aheads.drop(o.id, extent.Extent{Start: w.start, End: w.end})
	o.osc.near.changed(o.id, extent.Extent{Start: w.start, End: w.end})
	bl := w.bl
	if i := slices.Index(bl.writes, w); i >= 0 {
		bl.writes = slices.Delete(bl.writes, i, i+1)
	}
	for i, v := range bl.writes {
		if v.blocked && !blockedBy(bl.writes[:i], v) {
			v.blocked = false
			o.osc.push(v)
		}
	}
	o.dirty -= int64(w.len())
	o.dropBlockLocked(bl)
	if w.killed() {
		o.osc.killed.Add(-1)
	}
	if t != nil {
		t.settle(w, err)
	}
	// Memory and grant are back before a waiter hears of it.
	o.osc.ended(w, sent)
	o.done.Broadcast()
	return false
}

// dropBlockLocked forgets a block that has nothing left.
func (o *Object) dropBlockLocked(bl *block) {
	if len(bl.dirty) == 0 && len(bl.writes) == 0 {
		delete(o.blocks, bl.index)
		o.osc.freeBlock(bl)
		if len(o.blocks) == 0 {
			o.osc.live.leave(o)
		}
	}
}
