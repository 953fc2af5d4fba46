package rpc

import (
	"context"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wakeup"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/handover"
)

// checksumTries is how often a bulk transfer that arrives damaged is sent in all. One damaged frame is the network's
// doing; five in a row are broken memory or a broken card, and hiding that would only slow it down.
const checksumTries = 5

// Do sends r and waits for its reply. A request whose connection is lost, or whose target is stopping, is sent again after
// the reconnect, under the same xid and slot; a bulk transfer that arrives damaged is sent again a few times.
//
// Errors: a status other than 0 is a *status.Error that wraps its Kind. status.IO (of kind Evicted by errors.As) when this
// client was evicted while the request was in flight; status.TimedOut when the target was away for longer than RetryLimit;
// ctx's own error when ctx ends: then what was asked may still happen, and the request keeps its slot until its reply comes
// or the target is gone. After Do returned, nothing touches r or its memory.
//
// With ImportOptions.Replay a modifying request waits while the replay log is full, but for those of wire.Op.Prior without Covered.
//
// Do waits for room for its bulk, for a free slot, for the connection, for the reply. ctx may be any implementation; only Done, Err and Value are used.
// Its end interrupts each of the waits, but neither a frame that is half written nor, for a caller that reads its own
// reply (up to 64 KiB of bulk), one that is half read; such a caller notices within milliseconds.
func (i *Import) Do(ctx context.Context, r *Request) error {
	if len(r.Bulk) > 0 && r.Op.Modifies() {
		// Its resending by others, when Do has left, would need the caller's memory.
		return status.Errorf(status.Invalid, "rpc: %v with bulk", r.Op)
	}
	bulkLen := bulkSize(r.Bulk)
	if bulkLen > wire.BulkMax || len(r.Into) > wire.BulkMax {
		return status.Errorf(status.Invalid, "rpc: %v with bulk of %d bytes and room for %d", r.Op, bulkLen, len(r.Into))
	}
	if i.o.OnDemand && r.Op != wire.OpDisconnect {
		defer i.demand.ended.Add(1)
		if err := i.beginRequest(ctx); err != nil {
			return err
		}
	}
	if i.kept != nil && r.Op.Modifies() && (!r.Op.Prior() || r.Covered != nil) {
		if err := i.kept.room(ctx, i.closing); err != nil {
			return err
		}
	}
	r.Limited = false
	pool := i.slotsFor(ctx, r)
	if (pool == i.reads || pool == i.mods) && !ofOST(r.Op) && !lasts(r.Op) {
		return i.doPaced(ctx, r, pool)
	}
	return i.do(ctx, r, pool)
}

// do is Do from the wait for a slot of pool on.
func (i *Import) do(ctx context.Context, r *Request, pool *slots) error {
	bulkLen := bulkSize(r.Bulk)
	if r.Op.Bulk() && pool.bytes != nil { // Before the slot, which a request without bulk can use meanwhile.
		charge := bulkCharge(max(bulkLen, len(r.Into)))
		if err := pool.bytes.acquire(ctx, i.closing, charge); err != nil {
			return err
		}
		defer pool.bytes.release(charge)
	}
	index, err := pool.acquire(ctx, i.closing)
	if err != nil {
		return err
	}
	if r.Yielder != nil && r.Yielder.Yields(r) {
		pool.release(index)
		return ErrYielded
	}
	f := i.prepare(index, r.Op, pool)
	if err := encodeBody(&f.buf, r.Body); err != nil {
		i.table.free(f)
		return fmt.Errorf("rpc: %v: %w", r.Op, err)
	}
	i.stats.inFlight.Add(1)
	start := time.Now()
	i.table.noteWait(f, start)
	x := exchange{i: i, f: f, r: r, bulkLen: bulkLen}
	x.h.Op, x.h.BulkLen = r.Op, uint32(bulkLen)
	if bulkLen > 0 {
		x.h.Flags = wire.FlagBulkSum
		if x.h.BulkSum = r.BulkSum; r.BulkSum == 0 {
			x.h.BulkSum = sumOf(r.Bulk)
		}
	}
	x.sentAt = start
	err = x.run(ctx)
	i.stats.times.observe(r.Op, time.Since(start))
	i.stats.inFlight.Add(-1)
	return err
}

// HasAbandonedChanges reports whether a modifying request may still be carried out, or reach OnLate, although its Do has returned.
func (i *Import) HasAbandonedChanges() bool { return i.table.abandoned.Load() > 0 }

// RetryLimit is that of the options.
func (i *Import) RetryLimit() time.Duration { return i.o.RetryLimit }

// prepare makes the flight of an index of a pool ready for an operation.
func (i *Import) prepare(index uint32, op wire.Op, pool *slots) *flight {
	f := i.table.flight(index)
	f.op, f.pool, f.slot = op, pool, 0
	if op.Modifies() {
		f.slot = index + 1
	}
	return f
}

func sumOf(bulk [][]byte) uint32 {
	sum := wire.Sum(bulk[0])
	for _, b := range bulk[1:] {
		sum = wire.SumMore(sum, b)
	}
	return sum
}

// exchange is one Do under way.
type exchange struct {
	i       *Import
	f       *flight
	r       *Request
	h       wire.Header
	bulkLen int
	// evictions is the import's count when the request was first sent.
	evictions uint64
	damaged   int
	// sentAt is when it was last sent.
	sentAt time.Time
	// limit is when waiting for an absent target ends; zero until the first wait, and for ever without a RetryLimit.
	limit time.Time
	// route is its bulk connection, from the sending until the reply.
	route route
	// on is where it was sent, nil unless its reply is awaited.
	on *links
}

// errEvicted ends the requests that were in flight when this client was evicted: nobody knows whether they happened.
var errEvicted error = &status.Error{Kind: status.IO, Text: "rpc: this client was evicted by the target while the request was in flight"}

// run sends until there is an answer, and gives the flight back.
func (x *exchange) run(ctx context.Context) error {
	for {
		ls, err := x.sendOnce(ctx)
		if err != nil {
			x.leave(ctx, err)
			return err
		}
		var ended <-chan struct{}
		if len(x.f.done) == 0 { // A reply that has arrived wins over a context that has ended.
			handover.WillWait(ctx)
			ended = ctx.Done()
		}
		select {
		case <-x.f.done:
			x.on = nil
			x.endRoute(ls, x.f.state == flightReplied)
		case <-ended:
			x.endRoute(ls, false)
			x.leave(ctx, ctx.Err())
			return ctx.Err()
		}
		if x.f.state == flightLost && x.f.op != wire.OpDisconnect {
			continue
		}
		again, err := x.answered(ls)
		if !again {
			x.i.table.free(x.f)
			return err
		}
		x.i.table.refused(x.f)
	}
}

// leave gives the flight up without a reply, and sets Request.InFlight where that is due. A resumable request keeps its flight.
func (x *exchange) leave(ctx context.Context, why error) {
	if x.r.resumable && isEndOf(ctx, why) {
		x.r.suspended = new(*x)
		return
	}
	if x.r.Covered != nil && ctx.Err() != nil {
		x.r.InFlight = x.i.table.watch(x.f)
	}
	x.i.leave(x.f, why)
}

// leave is how Do goes away before there is an answer.
func (i *Import) leave(f *flight, why error) {
	if why == errEvicted {
		i.table.free(f)
		return
	}
	if i.table.abandon(f) {
		i.mu.Lock()
		i.want.resend = true
		i.mu.Unlock()
		handover.Wake(i.kick)
	}
}

// send waits until requests flow and sends on the connections returned. What becomes of a failed write, the flight's done
// tells.
func (x *exchange) send(ctx context.Context) (*links, error) {
	i, f := x.i, x.f
	for {
		ls := i.full.Load()
		if ls == nil {
			if x.limit.IsZero() && i.o.RetryLimit > 0 && x.r.Covered == nil && ctx.Value(reserveKey{}) == nil {
				x.limit = time.Now().Add(i.o.RetryLimit)
			}
			var err error
			if ls, err = i.await(ctx, f.op, x.limit); err != nil {
				return nil, err
			}
			x.sentAt = time.Now()
		}
		if err := i.off(f.op, true); err != nil {
			return nil, err
		}
		if n := i.evictions.Load(); !f.sent {
			x.evictions = n
		} else if n != x.evictions {
			return nil, errEvicted
		}
		if !f.sent && x.r.Covered != nil && !x.r.Covered() {
			return nil, errEvicted
		}
		if x.mustMove(ls) {
			if err := x.move(ctx); err != nil {
				return nil, err
			}
			f = x.f
			continue
		}
		f.sentAt = x.sentAt.UnixNano()
		// When the link is dead, its reader has taken ls out of i.full before it said so, or it has been retired and is not picked again.
		if i.transmit(ctx, f, ls, x.pickLink(ls), &x.h, x.r) {
			return ls, nil
		}
		x.endRoute(ls, false)
	}
}

// pickLink returns the connection for the request. endRoute must follow.
func (x *exchange) pickLink(ls *links) *link {
	if ls.bulks == nil || !x.f.op.Bulk() {
		return ls.of(x.f.op)
	}
	x.route = ls.bulks.pick(max(x.bulkLen, len(x.r.Into)), x.sentAt)
	return x.route.conn.l
}

// endRoute takes the request off the load of its bulk connection, if it has one.
func (x *exchange) endRoute(ls *links, replied bool) {
	if x.route.conn == nil {
		return
	}
	var took time.Duration
	// A read that ends early, and a request that fails, would make the connection look fast.
	if replied && x.route.bytes >= timedBytes && x.f.hdr.Status == status.OK && max(x.bulkLen, x.f.n) == x.route.bytes {
		took = time.Since(x.sentAt)
	}
	ls.bulks.done(x.route, took)
	x.route = route{}
}

// mustMove reports whether the request has a slot from a time when the target allowed more in flight. A modifying one that was sent stays in
// its slot, which the target's disk knows; servers let resent ones pass.
func (x *exchange) mustMove(ls *links) bool {
	f := x.f
	if f.pool != x.i.reads && f.pool != x.i.mods || f.sent && f.op.Modifies() {
		return false
	}
	return int(f.index-f.pool.first) >= ls.inFlight
}

// move gives the request another flight.
func (x *exchange) move(ctx context.Context) error {
	index, err := x.f.pool.acquire(ctx, x.i.closing)
	if err != nil {
		return err
	}
	f := x.i.prepare(index, x.f.op, x.f.pool)
	x.i.table.noteWait(f, time.Now())
	f.buf, x.f.buf = x.f.buf, f.buf
	x.i.table.free(x.f)
	x.f = f
	return nil
}

// transmit sends f on l, which is of ls, with what h says of operation and bulk. It returns false when the link is dead. r is nil for an orphan.
func (i *Import) transmit(ctx context.Context, f *flight, ls *links, l *link, h *wire.Header, r *Request) bool {
	p := posting{f: f, l: l, generation: ls.generation}
	var park wakeup.Park
	if r != nil {
		p.into, p.bulk = r.Into, r.Bulk
		if r.Parks && h.BulkLen == 0 && p.l.poll.raw != nil {
			park = wakeup.ParkOf(ctx)
		}
		if p.tended = park != nil; !p.tended {
			handover.WillWait(ctx) // The caller may read the reply itself, and that is waiting too.
		}
	}
	alone, ok := i.post(&p, h)
	switch {
	case !ok:
		return false
	case r == nil:
	case p.tended:
		i.tend(p.l, f, park)
	case alone && len(p.into) <= leadBulkMax:
		i.lead(p.l, f)
	default:
		p.l.role.summon()
	}
	return true
}

// posting is a flight about to go out.
type posting struct {
	f          *flight
	l          *link
	generation uint64
	into       []byte
	bulk       [][]byte
	tended     bool
}

// post sends a flight with what h says of operation and bulk, and returns whether it is alone on its way. ok is false when the
// link is dead.
func (i *Import) post(p *posting, h *wire.Header) (alone, ok bool) {
	f := p.f
	if alone, ok = i.table.begin(f, p.l, p.into, p.tended); !ok {
		return false, false
	}
	h.Flags &= wire.FlagBulkSum
	h.Flags |= i.reserveFlag(f)
	if alone || p.tended { // Its caller waits awake, and the server may as well.
		h.Flags |= wire.FlagAlone
	}
	if f.sent {
		h.Flags |= wire.FlagResent
		i.stats.resends.Inc()
	}
	f.sent = true
	h.LastCommitted = f.idle
	h.XID, h.Slot, h.Generation, h.BodyLen = f.xid, f.slot, p.generation, uint32(len(f.buf)-wire.HeaderSize)
	h.Put(f.buf, f.buf[wire.HeaderSize:])
	i.stats.sent.Add(int64(h.BodyLen + h.BulkLen))
	// An error closes the link, and the flight is lost.
	switch {
	case p.tended:
		p.l.gather(f.buf)
	case alone || h.BulkLen > 0 || f.op.Prior():
		p.l.send(f.buf, p.bulk, int(h.BulkLen))
	default:
		p.l.sendWithOthers(f.buf)
	}
	return alone, true
}

// answered looks at the reply. again says that the request must go out once more.
func (x *exchange) answered(ls *links) (again bool, err error) {
	i, f, r := x.i, x.f, x.r
	if f.state == flightLost {
		return false, status.NotConnected
	}
	h := &f.hdr
	i.advance(h.LastCommitted)
	i.stats.received.Add(int64(h.BodyLen + h.BulkLen))
	r.Limited = h.Flags&wire.FlagLimited != 0
	if !waits(f.op) && !r.Limited {
		now := time.Now()
		i.service.observe(now, now.Sub(x.sentAt))
	}
	switch h.Status {
	case status.OK:
		if err := fits(h, r); err != nil {
			return false, err
		}
		if h.Flags&wire.FlagBulkSum != 0 && h.BulkLen > 0 && wire.Sum(r.Into[:f.n]) != h.BulkSum {
			return x.wasDamaged()
		}
		i.acknowledge(ls.instance, h.Transno)
		r.N, r.Transno, r.LastCommitted, r.Instance = f.n, h.Transno, h.LastCommitted, ls.instance
		err := i.take(f, r)
		if err == nil && r.Answered != nil {
			r.Answered(r)
		}
		return false, err
	case status.Checksum:
		return x.wasDamaged()
	case status.NotConnected, status.Stopping:
		if f.op == wire.OpDisconnect {
			return false, h.Status
		}
		i.unfill(ls)
		ls.close(fmt.Errorf("rpc: the target says: %w", h.Status))
		return true, nil
	case status.Evicted:
		i.evict(ls)
		return false, errEvicted
	}
	return false, errorOf(h.Status, f.reply)
}

// fits refuses a reply that brought more bulk than r has room for, of which none was kept.
func fits(h *wire.Header, r *Request) error {
	if int(h.BulkLen) > len(r.Into) {
		return status.Errorf(status.Protocol, "rpc: a reply to %v with bulk of %d bytes, at most %d were asked for", h.Op, h.BulkLen, len(r.Into))
	}
	return nil
}

// take decodes a reply of status 0.
func (i *Import) take(f *flight, r *Request) error {
	if r.Reply == nil {
		return nil
	}
	if err := r.Reply.UnmarshalVT(f.reply); err != nil {
		return fmt.Errorf("rpc: %w: the reply of %s to %v: %w", status.Protocol, i.o.Target, f.op, err)
	}
	return nil
}

// wasDamaged counts a bulk transfer that did not match its checksum.
func (x *exchange) wasDamaged() (again bool, err error) {
	x.i.stats.checksums.Inc()
	x.damaged++
	if x.damaged < checksumTries {
		return true, nil
	}
	return false, status.Errorf(status.IO, "rpc: bulk of %v with %s did not match its crc32c %d times", x.f.op, x.i.o.Target, x.damaged)
}

// errorOf is the error that a reply carries.
func errorOf(k status.Kind, body []byte) error {
	e := &status.Error{Kind: k}
	if len(body) > 0 {
		var m wirepb.ErrorReply
		if m.UnmarshalVT(body) == nil {
			e.Text = string(m.Text[:min(len(m.Text), wire.TextMax)])
		}
	}
	return e
}

// advance notes what the target says is on its disk.
func (i *Import) advance(n wire.Transno) {
	for {
		old := i.committed.Load()
		if uint64(n) <= old {
			return
		}
		if i.committed.CompareAndSwap(old, uint64(n)) {
			break
		}
	}
	if i.kept != nil {
		i.kept.drop(n)
	}
	if i.o.OnCommitted != nil {
		i.o.OnCommitted(n)
	}
}

// evict tells the driver that the target has thrown this client out.
func (i *Import) evict(ls *links) {
	if !i.unfill(ls) {
		return
	}
	i.mu.Lock()
	i.want.evicted = true
	i.mu.Unlock()
	handover.Wake(i.kick)
}

// acknowledge notes the transno of a reply for the next CONNECT.
func (i *Import) acknowledge(instance uint64, n wire.Transno) {
	for {
		old := i.acknowledged.Load()
		if uint64(n) <= old || instance != i.instance.Load() || i.acknowledged.CompareAndSwap(old, uint64(n)) {
			return
		}
	}
}
