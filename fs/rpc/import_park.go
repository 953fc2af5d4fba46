package rpc

import "github.com/strakefs/strake/fs/wakeup"

// This file is about callers that share one thread (wakeup.Park). Their requests leave together, and whichever of them runs reads the replies of all, so
// that no thread is woken on this side.
//
// Invariant: the reader is away only while every flight of its link is tended, or until the role's timer brings it back.

// tended is a flight on a link as a wakeup.Reply.
type tended struct {
	f *flight
	l *link
}

// Here implements wakeup.Reply.
func (t *tended) Here() bool { return len(t.f.done) > 0 }

// Due implements wakeup.Reply.
func (t *tended) Due() bool { return t.l.unflushed.Load() || t.l.role.readable() }

// readable reports whether bytes have come that nobody reads.
func (r *role) readable() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.holder == heldByNobody && r.l.poll.readable()
}

// tend sends f, which is gathered on l, and reads for it. It returns early when its caller may park no more; then the reader reads, and f.done tells.
func (i *Import) tend(l *link, f *flight, park wakeup.Park) {
	t := &f.parked
	*t = tended{f, l}
	for !t.Here() {
		if !park(t) {
			i.table.neglect(f)
			l.flush()
			l.role.summon()
			return
		}
		switch {
		case t.Here():
		case l.unflushed.Load():
			l.flush()
		case l.role.take():
			arrived := l.poll.readable()
			i.readWhile(l, func() (more bool) {
				more, arrived = arrived || l.buffered() > 0, false
				return more
			})
		}
	}
}

// neglect notes that the caller of f relies on the reader from now on.
func (t *table) neglect(f *flight) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if f.tended && f.link != nil {
		f.link.tended--
	}
	f.tended = false
}
