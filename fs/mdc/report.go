package mdc

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/handover"
)

// Report is what a client tells the MDT of a file it has read or written.
type Report struct {
	FID fid.FID
	// Ticket is as in Mark, with Done.
	Ticket uint64
	// Valid says which of the attributes below are meant: ValidSize (with Blocks), ValidMtime, ValidAtime. With none, BlocksAt says that OSTs
	// have counted Blocks anew.
	Valid      attr.Valid
	Size       uint64
	Blocks     uint64
	BlocksAt   uint64 // of two reports the higher one has the newer Blocks
	Mtime      attr.Time
	Atime      attr.Time
	SetattrGen uint32
	// Done ends this client's part as a writer of the file.
	Done bool
	// Handle is closed with the report, 0 for none.
	Handle uint64
	// Downgrade, with Done, is the MDT's handle of a DOM lock that has become a read lock here; 0 for none.
	Downgrade ldlm.Handle
	// Urgent sends the report at once, with those queued before it: a file without a name ends with its last close.
	Urgent bool
	// Unhurried lets it wait for unhurriedTime, unless other reports leave before.
	Unhurried bool
	// Notify is told when a queued report was answered, nil for nobody.
	Notify Reporter
	// Cargo reaches the MDT with a queued report or before it; nil for none.
	Cargo Cargo
	write *Write
	// handOver is nil but in HandOver. It has the locks that the request cancels.
	handOver *lockcache.Early
}

// Reporter hears of a report's fate. Reported must not wait.
type Reporter interface {
	Reported(err error)
}

// AttrReporter is a Reporter that takes the attributes which a last report leaves. The queue's goroutine calls all its methods, and none may wait.
type AttrReporter interface {
	// Sending comes before each request with the report.
	Sending()
	// TakeAttr comes before Reported, if the reply has the attributes.
	TakeAttr(a attr.Attr)
}

// passAttrs gives the attributes of a reply to the AttrReporters of its reports. Both lists have the same order.
func passAttrs(reports []Report, attrs []*wirepb.Attr) {
	var a attr.Attr
	for _, p := range attrs {
		if wire.Attr(p, &a) != nil {
			return // The client asks for them.
		}
		i := slices.IndexFunc(reports, func(r Report) bool { return r.FID == a.FID })
		if i < 0 {
			return
		}
		if to, ok := reports[i].Notify.(AttrReporter); ok {
			to.TakeAttr(a)
		}
		reports = reports[i+1:]
	}
}

func (r *Report) put(p *wirepb.SizeReport) {
	p.Seq, p.Oid = uint64(r.FID.Seq), r.FID.OID
	p.Size, p.Blocks, p.BlocksAt = r.Size, r.Blocks, r.BlocksAt
	p.MtimeSec, p.MtimeNsec = r.Mtime.Sec, r.Mtime.Nsec
	if r.Valid.Has(attr.ValidMtime) {
		p.MtimeAgeNs = int64(time.Since(time.Unix(r.Mtime.Sec, int64(r.Mtime.Nsec))))
	}
	p.AtimeSec, p.AtimeNsec = r.Atime.Sec, r.Atime.Nsec
	p.SetattrGen, p.Valid, p.Done, p.Handle = r.SetattrGen, uint32(r.Valid), r.Done, r.Handle
	p.Downgrade = uint64(r.Downgrade)
	p.StepDown = r.handOver != nil
	if r.write != nil {
		r.write.put(p)
	}
}

// reportingMax is below the reserve of an import's modifying slots, 8, by the queue's one and three for bytes.
const reportingMax = 4

// Report sends one report and waits for the answer.
func (m *MDC) Report(ctx context.Context, r *Report) error {
	handover.WillWait(ctx)
	select {
	case m.reporting <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-m.reporting }()
	return m.send(ctx, []Report{*r})
}

func (m *MDC) send(ctx context.Context, reports []Report) error {
	q, reply := wirepb.ReportSizesRequestFromVTPool(), wirepb.ReportReplyFromVTPool()
	defer q.ReturnToVTPool()
	defer reply.ReturnToVTPool()
	r := m.request(wire.OpReportSizes, q, reply)
	defer m.done(r)
	q.Reports = slices.Grow(q.Reports, len(reports))[:len(reports)] // with the elements that the pool has kept
	for i := range reports {
		if q.Reports[i] == nil {
			q.Reports[i] = new(wirepb.SizeReport)
		}
		reports[i].put(q.Reports[i])
		if to, ok := reports[i].Notify.(AttrReporter); ok {
			to.Sending()
		}
		if r.Covered == nil && reports[i].write != nil {
			r.Covered = func() bool { return covered(reports) }
		}
	}
	if early := reports[0].handOver; early != nil {
		q.Cancels = append(q.Cancels, early.Handles...)
	}
	r.Answered = m.reported
	lone := reports[0].write
	r.Parks = lone != nil && lone.Parks
	err := m.imp.Do(ctx, r)
	if r.Parks {
		lone.InFlight = r.InFlight
	}
	for _, p := range q.Reports {
		p.Data = nil
	}
	if err != nil {
		return err
	}
	passAttrs(reports, reply.Attrs)
	return answerWrites(reports, reply.Data)
}

// Queue and batch of reports. A request carries up to batchMax. Queueing never waits, since a close must not; it is opens
// that wait while queueMax reports are queued, so that the queue holds as many as there are open files at most. A lone
// report leaves after gatherTime.
const (
	batchMax   = 128
	queueMax   = 8192
	gatherTime = 10 * time.Millisecond
	// busyGatherTime follows a request of many reports. Each one holds up a task that works alone.
	busyGatherTime = 30 * time.Millisecond
	// unhurriedTime leaves the reader of a file that was handed over time to remove it, and to give its locks back.
	unhurriedTime = 100 * time.Millisecond
	// batchCrowded is batchMax while several tasks open files. Their requests wait behind a batch at the MDS, and the client has other work for
	// as long as a small one takes.
	batchCrowded = 32
	// crowd is how many opens under way at once make batches small.
	crowd = 4
)

// closer gathers reports and sends them from one goroutine.
type closer struct {
	mu sync.Mutex
	// queue holds reports in the order they came. guarded by mu
	queue []Report
	// queued counts reports ever queued, answered those whose fate is known. guarded by mu
	queued, answered uint64
	// moved is broadcast when answered grows or the queue ends. guarded by mu
	moved  handover.Cond
	closed bool // guarded by mu
	urgent bool // whether the queue does not gather; guarded by mu
	// opening counts opens and creates under way; crowded says that they were a crowd since the last batch was taken.
	opening atomic.Int32
	crowded atomic.Bool
	// inBatch is scratch of take: a request holds one report of a file at most, so that their order needs no rule.
	inBatch map[fid.FID]bool
	wake    chan struct{}
	hurry   chan struct{}   // ends the gathering
	ctx     context.Context // of the queue's requests
	cancel  context.CancelFunc
	done    chan struct{}
}

func (q *closer) start(m *MDC) {
	q.wake = make(chan struct{}, 1)
	q.hurry = make(chan struct{}, 1)
	q.inBatch = make(map[fid.FID]bool, batchMax)
	q.done = make(chan struct{})
	q.ctx, q.cancel = context.WithCancel(context.Background())
	go q.run(m)
}

// QueueReport hands a report to the queue and does not wait. Reports of one file arrive in the order they were queued.
func (m *MDC) QueueReport(r Report) {
	q := &m.closes
	q.mu.Lock()
	q.queue = append(q.queue, r)
	q.queued++
	first, full := len(q.queue) == 1, len(q.queue) == q.full() || len(q.queue) == batchMax
	q.urgent = q.urgent || r.Urgent
	q.mu.Unlock()
	if first {
		handover.Wake(q.wake)
	}
	if r.Urgent || full {
		handover.Wake(q.hurry)
	}
}

func (q *closer) unanswered() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return int64(q.queued - q.answered)
}

// full is how many reports are sent without waiting for more.
func (q *closer) full() int {
	if q.crowded.Load() {
		return batchCrowded
	}
	return batchMax
}

// opens counts an open or a create that begins (1) or ends (-1).
func (q *closer) opens(n int32) {
	if q.opening.Add(n) == crowd {
		q.crowded.Store(true)
	}
}

// DrainReports waits until every report queued before is answered.
func (m *MDC) DrainReports(ctx context.Context) error {
	q := &m.closes
	q.mu.Lock()
	upto := q.queued
	if len(q.queue) > 0 {
		q.urgent = true
		handover.Wake(q.hurry)
	}
	q.mu.Unlock()
	return q.wait(ctx, func() bool { return q.answered >= upto })
}

// AwaitRoom waits until the queue can take the report of an open that sends no request.
func (m *MDC) AwaitRoom(ctx context.Context) error { return m.closes.room(ctx) }

// room waits until the queue can take the close of another open.
func (q *closer) room(ctx context.Context) error {
	return q.wait(ctx, func() bool { return len(q.queue) < queueMax })
}

// wait waits until ok, which runs under mu, or until the queue has ended.
func (q *closer) wait(ctx context.Context, ok func() bool) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for !ok() && !q.closed {
		if err := q.moved.Wait(ctx, &q.mu); err != nil {
			return err
		}
	}
	return nil
}

func (q *closer) run(m *MDC) {
	defer close(q.done)
	batch := make([]Report, 0, batchMax)
	timer := time.NewTimer(gatherTime)
	defer timer.Stop()
	for {
		select {
		case <-q.wake:
		case <-q.ctx.Done():
			return
		}
		for began := time.Now(); ; {
			q.mu.Lock()
			n, urgent := len(q.queue), q.urgent
			q.mu.Unlock()
			if n == 0 {
				break
			}
			if n < q.full() && !urgent {
				if timer.Reset(gatherTime); len(batch) >= batchMax/8 {
					timer.Reset(busyGatherTime)
				}
				select {
				case <-timer.C:
				case <-q.hurry:
				case <-q.ctx.Done():
					return
				}
			}
			if time.Since(began) < unhurriedTime && q.mayWait() {
				continue
			}
			began = time.Now()
			batch = q.take(batch[:0])
			before := m.opens.sending(batch)
			for rest := batch; len(rest) > 0; {
				rest = rest[m.carry(q.ctx, rest):]
			}
			if m.opens.sent(batch, before) {
				m.closeAgain(q.ctx, batch)
			}
			q.mu.Lock()
			q.answered += uint64(len(batch))
			q.moved.Broadcast()
			q.mu.Unlock()
			clear(batch)
		}
	}
}

// mayWait reports whether the queue has room, and only reports that are Unhurried.
func (q *closer) mayWait() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.urgent && len(q.queue) < q.full() && !slices.ContainsFunc(q.queue, func(r Report) bool { return !r.Unhurried })
}

// deliver sends reports until their fate is known, and tells who wants to hear of it. A target that is away is waited
// for: a close that is given up would leave the file open at the MDT as long as the mount lives. One bad report does not
// take those beside it along.
func (m *MDC) deliver(ctx context.Context, batch []Report) {
	err := m.send(ctx, batch)
	for status.Of(err) == status.TimedOut && ctx.Err() == nil {
		err = m.send(ctx, batch)
	}
	if err != nil && ctx.Err() == nil && len(batch) > 1 && status.Of(err) != status.IO {
		for i := range batch {
			m.deliver(ctx, batch[i:i+1])
		}
		return
	}
	if err != nil && ctx.Err() == nil {
		m.log.Error("sizes and closes not reported to the MDT", "files", len(batch), "fid", batch[0].FID.String(), "err", err)
	}
	notify(batch, err)
}

func notify(batch []Report, err error) {
	for i := range batch {
		if n := batch[i].Notify; n != nil {
			n.Reported(err)
		}
	}
}

// closeAgain closes what was handed back to a restarted MDT while its close was on the way: that had the close on its disk, it may
// be, and has answered it from there.
func (m *MDC) closeAgain(ctx context.Context, batch []Report) {
	again := make([]Report, 0, len(batch))
	for i := range batch {
		if r := &batch[i]; r.Handle != 0 || r.Done {
			again = append(again, Report{FID: r.FID, Handle: r.Handle, Done: r.Done, SetattrGen: r.SetattrGen, Ticket: r.Ticket})
		}
	}
	if len(again) > 0 {
		m.deliver(ctx, again)
	}
}

func (q *closer) take(batch []Report) []Report {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := 0
	clear(q.inBatch)
	q.crowded.Store(q.opening.Load() >= crowd)
	for n < min(len(q.queue), batchMax) && !q.inBatch[q.queue[n].FID] {
		q.inBatch[q.queue[n].FID] = true
		n++
	}
	batch = append(batch, q.queue[:n]...)
	rest := copy(q.queue, q.queue[n:])
	clear(q.queue[rest:])
	q.queue = q.queue[:rest]
	q.urgent = q.urgent && rest > 0
	return batch
}

// stop sends what is queued, for as long as ctx allows, and ends the queue.
func (q *closer) stop(ctx context.Context) error {
	err := q.wait(ctx, func() bool { return q.answered == q.queued })
	q.mu.Lock()
	q.closed = true
	left := q.queued - q.answered
	q.moved.Broadcast()
	q.mu.Unlock()
	q.cancel()
	<-q.done
	if err != nil {
		return fmt.Errorf("mdc: %d closes and sizes are not reported: %w", left, err)
	}
	return nil
}
