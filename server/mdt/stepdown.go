package mdt

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/target"
)

// This file asks the writers of a file to step down, so that a reader may have its UPDATE lock (docs/design-locks.md, "Idle writers").
// A writer that has stepped down is still a writer for all else. Nothing is stored: after a restart every writer is active.
//
// Invariant: a writer that is not active here does not change the file's size. The client may take itself for idle while it is active here.
// Invariant: a writer becomes active only while UPDATE is recalled from all other clients.

const (
	// stepDownWait bounds the wait for the replies of a file's writers, which they send at once.
	stepDownWait = 500 * time.Millisecond
	// silentWriterPause is for how long nobody is asked after a writer has not replied in time.
	silentWriterPause = 5 * time.Second
	// listedWritersMax bounds the writers that a reply names.
	listedWritersMax = 16
)

// inquiry is the state of asking one file's writers. It is guarded by the mutex of the file's shard.
type inquiry struct {
	// done is closed at the end of the round that is under way, and nil without one. When all ranks of a job open a file, one asks for all.
	done chan struct{}
	// refuser is the writer that refused last. It is asked before the others, so a busy file costs each open one callback.
	refuser *export
	// notBefore is the earliest time of the next round.
	notBefore time.Time
}

// lostWriters knows until when an evicted writer may still change a file's size. It has not heard of its eviction, sends no RESUME, and may have
// dirty data. After a restart nobody knows its files, so this holds for all files without a valid size.
type lostWriters struct {
	// until is in Unix nanoseconds.
	until atomic.Int64
}

// leave is called for an export that has ended, before it is taken off the writers of its files.
func (l *lostWriters) leave(s *export, wrote bool, o *Options) {
	if x := s.peer; x.Evicted() && (wrote || x.Restored) { // Its lease is half as long, which leaves time for its dirty data.
		l.until.Store(o.Clock().Add(cmp.Or(o.EvictAfter, target.EvictAfterDefault)).UnixNano())
	}
}

func (l *lostWriters) mayWrite(now time.Time) bool { return now.UnixNano() < l.until.Load() }

// activeWriter is a writer as it was when a round began.
type activeWriter struct {
	x          *export
	activation uint64
}

// round is one asking of a file's active writers.
type round struct {
	// done is nil if nobody is to be asked. If writers is empty otherwise, the round is another request's.
	done    chan struct{}
	writers []activeWriter
}

func (s *export) knowsStepDown() bool {
	return s != nil && s.peer.Features().Has(wire.FeatureStepDown)
}

// otherWriters is what a reply with a regular file says of its other writers.
func (q *request) otherWriters(n *record.Inode) wire.Writers {
	switch {
	case !q.xs.knowsStepDown():
		return wire.WritersUnknown
	case n.SizeValid:
		return wire.WritersNone
	}
	return q.h.opens.otherWriters(n.FID, q.xs)
}

// askWriters has the other writers of a file step down, as far as they agree. Precondition: the request holds no lock.
func (q *request) askWriters(f fid.FID) {
	if q.replay.on || !q.xs.knowsStepDown() {
		return
	}
	// Another request's round leaves out that request's own client, so a second round may have to follow it.
	for range 2 {
		r := q.h.opens.beginRound(f, q.xs)
		if r.done == nil {
			return
		}
		q.op.Env.WillWait()
		if len(r.writers) > 0 {
			q.h.opens.runRound(q.h.life, f, r)
			return
		}
		<-r.done // stepDownWait bounds it.
	}
}

// beginRound returns the round in which a client's request takes part.
func (t *openTable) beginRound(f fid.FID, asker *export) (r round) {
	t.peek(f, func(v *openFile) {
		if v.otherWriters(asker) != wire.WritersActive {
			return
		}
		if v.inquiry == nil {
			v.inquiry = new(inquiry)
		}
		if time.Now().Before(v.inquiry.notBefore) {
			return
		}
		if v.inquiry.done != nil {
			r.done = v.inquiry.done
			return
		}
		var writers []activeWriter
		for _, w := range v.writers {
			switch {
			case w.x == asker || w.state != wire.WritersActive:
			case !w.x.knowsStepDown() || w.x.locks == nil:
				return
			case w.x == v.inquiry.refuser:
				writers = slices.Insert(writers, 0, activeWriter{w.x, w.activation})
			default:
				writers = append(writers, activeWriter{w.x, w.activation})
			}
		}
		v.inquiry.done = make(chan struct{})
		r = round{done: v.inquiry.done, writers: writers}
	})
	return r
}

// runRound asks the first writer, and all others if that one agrees.
func (t *openTable) runRound(ctx context.Context, f fid.FID, r round) {
	ctx, cancel := context.WithTimeout(ctx, stepDownWait)
	defer cancel()
	if t.ask(ctx, f, r.writers[0]) {
		var calls sync.WaitGroup
		for _, w := range r.writers[1:] {
			calls.Go(func() { t.ask(ctx, f, w) })
		}
		calls.Wait()
	}
	t.peek(f, func(v *openFile) {
		if v.inquiry == nil || v.inquiry.done != r.done { // All had closed the file meanwhile.
			return
		}
		v.inquiry.done = nil
		if ctx.Err() != nil {
			v.inquiry.notBefore = time.Now().Add(silentWriterPause)
		}
	})
	close(r.done)
}

// ask asks one writer to step down, and reports whether it is no longer active.
func (t *openTable) ask(ctx context.Context, f fid.FID, asked activeWriter) (agreed bool) {
	state := sendStepDown(ctx, f, asked.x)
	agreed = true
	t.peek(f, func(v *openFile) {
		w := v.find(asked.x)
		if w == nil {
			return
		}
		if w.activation == asked.activation { // Otherwise a RESUME or an open has overtaken the reply.
			w.state = state
		}
		agreed = w.state != wire.WritersActive
		if !agreed && v.inquiry != nil {
			v.inquiry.refuser = w.x
		}
	})
	return agreed
}

// writersAreLeaving asks all writers of a file whether they have closed it, so that only their reports are to come. A writer that has not may
// step down, and then sends a RESUME that is not needed, since it stays active here.
func (t *openTable) writersAreLeaving(ctx context.Context, f fid.FID) bool {
	var writers []writer
	t.peek(f, func(v *openFile) { writers = slices.Clone(v.writers) })
	ctx, cancel := context.WithTimeout(ctx, silentWriterPause)
	defer cancel()
	for _, w := range writers {
		if !w.x.knowsStepDown() || w.x.locks == nil {
			return false
		}
		// A client that has had the reply to its report meanwhile knows nothing of the file, and calls itself active.
		if sendStepDown(ctx, f, w.x) != wire.WritersNone && t.isWriter(f, w.x) {
			return false
		}
	}
	return true
}

// sendStepDown returns what a writer says that it is from now on. Without a reply it is active.
func sendStepDown(ctx context.Context, f fid.FID, x *export) wire.Writers {
	var reply wirepb.StepDownReply
	body := &wirepb.WriterRequest{Seq: uint64(f.Seq), Oid: f.OID}
	err := x.locks.Notify(ctx, &rpc.Request{Op: wire.OpStepDown, Body: body, Reply: &reply})
	if err != nil || reply.State == 0 {
		return wire.WritersActive
	}
	return wire.WritersOf(reply.State)
}

// resume serves RESUME.
func (q *request) resume() error {
	var m wirepb.WriterRequest
	if err := q.c.Decode(&m); err != nil {
		return err
	}
	f, err := anyFID(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	notWriter := status.Errorf(status.BadHandle, "mdt: the client resumes writing %v, but is not one of its writers", f)
	if !q.h.opens.isWriter(f, q.xs) { // Before the lock, so that a stranger recalls nothing.
		return notWriter
	}
	q.op.Locks.Reset()
	q.op.Locks.Child(f, ldlm.EX, mdop.WriterBits, false)
	if err := q.op.LockAll(q.ctx()); err != nil {
		return err
	}
	if !q.h.opens.activate(f, q.xs) {
		return notWriter
	}
	q.op.Begin()
	return q.commit(nil)
}

// activateAll makes a client active for all files that it writes. A mount that was handed to an older release sends no RESUME.
func (h *Handler) activateAll(xs *export) {
	xs.mu.Lock()
	files := slices.Collect(maps.Keys(xs.writing))
	xs.mu.Unlock()
	var recalls []ldlmGrant
	for _, f := range files {
		if !h.opens.staysActive(f, xs) && h.opens.activate(f, xs) {
			recalls = append(recalls, ldlmGrant{res: ldlm.InodeRes(f), bits: ldlm.Update})
		}
	}
	h.callBack(recalls)
}

// activateLocked makes a writer active, and outdates its replies to STEP_DOWN that are under way.
func (t *openTable) activateLocked(w *writer) {
	w.state = wire.WritersActive
	w.activation = t.activations.Add(1)
}

// activate makes a client an active writer of f, and reports false if it is no writer.
func (t *openTable) activate(f fid.FID, x *export) (isWriter bool) {
	t.peek(f, func(v *openFile) {
		if w := v.find(x); w != nil {
			t.activateLocked(w)
			isWriter = true
		}
	})
	return isWriter
}

// staysActive reports whether a client is an active writer of f. If so it stays one until its request has ended: an earlier agreement to
// step down no longer counts, and the client refuses later ones while it waits for the reply.
func (t *openTable) staysActive(f fid.FID, x *export) (active bool) {
	t.peek(f, func(v *openFile) {
		if w := v.find(x); w != nil && w.state == wire.WritersActive {
			t.activateLocked(w)
			active = true
		}
	})
	return active
}

// otherWriters is the most that any writer but x may do.
func (v *openFile) otherWriters(x *export) wire.Writers {
	most := wire.WritersNone
	for _, w := range v.writers {
		if w.x != x {
			most = max(most, w.state)
		}
	}
	return most
}

// otherWriters is openFile.otherWriters of f.
func (t *openTable) otherWriters(f fid.FID, x *export) wire.Writers {
	most := wire.WritersNone
	t.peek(f, func(v *openFile) { most = v.otherWriters(x) })
	return most
}

// listWriters names some of the writers of f but x, active ones first, and counts all of them. A tenant, with a fileset or mapped ids, learns no names.
func (t *openTable) listWriters(f fid.FID, x *export) (list []*wirepb.Writer, count uint32) {
	t.peek(f, func(v *openFile) {
		for _, w := range v.writers {
			if w.x == x || w.state == wire.WritersNone {
				continue
			}
			name := w.x.peer.Peer
			if policy := x.peer.Member().Policy(); policy.Fenced() || policy.MapsAny() {
				name = "another client"
			}
			list = append(list, &wirepb.Writer{Client: []byte(name), State: uint32(w.state)})
		}
	})
	slices.SortStableFunc(list, func(a, b *wirepb.Writer) int { return int(b.State) - int(a.State) })
	return list[:min(len(list), listedWritersMax)], uint32(len(list))
}
