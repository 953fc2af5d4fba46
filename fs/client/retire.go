package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/internal/metacache"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/internal/base/handover"
)

// retireWorkers bounds the files that are waited for at once after their last close; lateWorkers of them look first at
// those that took long before.
const (
	retireWorkers = 16
	lateWorkers   = 4
)

// Files on an OST that is away must not keep the workers from the others: a worker waits for a file for freshSlice when it
// is new, and for lateSlice when it comes round again.
const (
	freshSlice = 10 * time.Millisecond
	lateSlice  = 100 * time.Millisecond
)

// A request for a size or a layout ends with its slice, so it would never succeed where replies take longer, as under a rate limit.
// While a file's targets are up, its slice therefore grows by sliceGrowth with each round, up to longestSlice. At most patientWorkers wait so long.
const (
	sliceGrowth    = 4
	longestSlice   = time.Minute
	patientWorkers = retireWorkers / 2
)

// fifo is a queue whose memory is used again when it is empty.
type fifo struct {
	files []*inode
	head  int
}

func (q *fifo) push(in *inode) { q.files = append(q.files, in) }

// pop returns nil when the queue is empty.
func (q *fifo) pop() *inode {
	if q.head == len(q.files) {
		return nil
	}
	in := q.files[q.head]
	q.files[q.head] = nil
	if q.head++; q.head == len(q.files) {
		q.files, q.head = q.files[:0], 0
	}
	return in
}

// retirement holds the files to write back after their last close. Its queues are bounded by the memory of dirty data: a
// file in them has some, or leaves soon.
type retirement struct {
	mu   sync.Mutex
	work *sync.Cond    // signalled when a queue grows and at the stop
	idle handover.Cond // broadcast when busy reaches 0
	// fresh holds files that nobody has waited for, late those that were waited for in vain. guarded by mu
	fresh, late fifo
	// busy counts files that are queued or at a worker. guarded by mu
	busy    int
	stopped bool // guarded by mu
	workers sync.WaitGroup
	// patient counts the workers whose slice is longer than lateSlice.
	patient *semaphore.Weighted
}

func (r *retirement) init() {
	r.work = sync.NewCond(&r.mu)
	r.patient = semaphore.NewWeighted(patientWorkers)
}

// add hands a file over. It never waits: closing must not wait for an OST.
func (r *retirement) add(in *inode) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.busy++
	r.fresh.push(in)
	r.work.Signal()
}

// next waits for a file; nil at the stop. lateFirst says which queue is looked at first, slice how long to wait for it.
func (r *retirement) next(lateFirst bool) (in *inode, slice time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for !r.stopped {
		if lateFirst {
			if in = r.late.pop(); in != nil {
				return in, lateSlice
			}
		}
		if in = r.fresh.pop(); in != nil {
			return in, freshSlice
		}
		if in = r.late.pop(); in != nil {
			return in, lateSlice
		}
		r.work.Wait()
	}
	return nil, 0
}

// done takes back a file from a worker; again keeps it.
func (r *retirement) done(in *inode, again bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if again {
		r.late.push(in)
		r.work.Signal()
		return
	}
	if r.busy--; r.busy == 0 {
		r.idle.Broadcast()
	}
}

// drain waits until no file is left.
func (r *retirement) drain(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.busy > 0 && ctx.Err() == nil {
		_ = r.idle.Wait(ctx, &r.mu)
	}
	if r.busy > 0 {
		return fmt.Errorf("client: %d files are not written back: %w", r.busy, ctx.Err())
	}
	return nil
}

// aside runs fn beside the workers, unless they are ended; stop waits for it.
func (r *retirement) aside(fn func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.stopped {
		r.workers.Go(fn)
	}
}

// stop ends the workers.
func (r *retirement) stop() {
	r.mu.Lock()
	r.stopped = true
	r.work.Broadcast()
	r.mu.Unlock()
	r.workers.Wait()
}

// release ends one handle, 0 for a truncate without one. The last one of a file that this mount has written hands it to
// the retiring workers, which write back and report, unless there is nothing to wait for; nothing here waits.
func (c *Client) release(in *inode, handle uint64) {
	if in.release(handle) && !c.retireNow(in) {
		c.retire.add(in)
	}
	c.put(in)
}

// retireNow is retireOne for a file that has nothing to write back and nothing to ask: to wake a worker for it would cost more than all the
// rest of a close. False leaves it to the workers.
func (c *Client) retireNow(in *inode) bool {
	in.mu.Lock()
	in.closing.beginRound()
	file, plain := in.file, !in.gone && in.knowsLocked()
	handedOver := in.writer.handedOver
	in.mu.Unlock()
	if handedOver && !file.Unwritten() { // The MDT needs no size for its own bytes, and another client may have added others.
		return !c.retired(in, nil, false, nil)
	}
	if !plain || file.Dirty() != 0 || !file.Usage().Sure || file.IsShortenedTo(file.Size()) {
		return false
	}
	err := file.FlushButCargo(c.past)
	if errors.Is(err, context.DeadlineExceeded) {
		return false
	}
	return !c.retired(in, err, true, nil)
}

// release queues the report of a close, unless retire says that the file's retirement has to begin and takes it along.
// Reports are queued under the mutex: the one that ends this mount's part as a writer comes behind every other.
func (in *inode) release(handle uint64) (retire bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.handles--
	last := in.handles == 0
	if last {
		in.followed.Store(false)
	}
	if last && in.writer.counted() && in.closing.lastClose(handle) {
		in.refs++
		return true
	}
	r := mdc.Report{FID: in.fid, Handle: handle, SetattrGen: in.times.gen, Urgent: in.gone || in.unnamed}
	if last && !in.closing.retiring() && in.times.reportAccess(&r) {
		r.Notify = (*fileAtimeReport)(in)
		in.refs++
	}
	if r.Handle != 0 || r.Valid != 0 {
		in.mdt.MDC.QueueReport(r)
	}
	return false
}

func (c *Client) retireLoop(lateFirst bool) {
	for {
		in, slice := c.retire.next(lateFirst)
		if in == nil {
			return
		}
		c.retire.done(in, c.retireRound(in, slice))
	}
}

// retireRound is retireOne, for longer than slice if the file's earlier rounds have been too short.
func (c *Client) retireRound(in *inode, slice time.Duration) (again bool) {
	in.mu.Lock()
	file, longer := in.file, min(sliceGrowth*in.closing.expired, longestSlice)
	in.mu.Unlock()
	targetsAreUp := func() bool { return in.mdt.Connected() && file.Reachable() }
	if longer > slice && targetsAreUp() && c.retire.patient.TryAcquire(1) {
		defer c.retire.patient.Release(1)
		slice = longer
	}
	return c.retireOne(in, slice)
}

// retireOne writes a file back after its last close and reports that this mount is no writer of it any more, unless it
// was opened again meanwhile. It waits for slice at most. again says that it is not through: its OST is slow or away,
// it was closed once more, or its size has become unknown.
func (c *Client) retireOne(in *inode, slice time.Duration) (again bool) {
	in.mu.Lock()
	in.closing.beginRound()
	file, gone := in.file, in.gone && in.handles == 0
	in.mu.Unlock()
	var err, sizeErr error // An OST that cannot be asked costs the report its size, but no data.
	knew := false
	if file != nil && gone {
		file.Discard()
	} else if file != nil {
		ctx, cancel := context.WithTimeout(c.ctx, slice)
		err = file.FlushButCargo(ctx)
		if knew = err == nil && in.knows(); knew {
			if sizeErr = file.SettleBlocks(ctx); sizeErr != nil {
				err = ctx.Err()
			}
		}
		cancel()
	}
	var sized *lov.Sizes
	if err == nil && file != nil && !gone && !knew {
		// Others write the file too, so the OSTs say how long it is; the MDT believes the longest of the last reports.
		ctx, cancel := context.WithTimeout(c.ctx, max(slice, lateSlice))
		var seen lov.Sizes
		if seen, sizeErr = file.Glimpse(ctx); sizeErr != nil {
			err = ctx.Err()
		} else if !seen.Missing {
			sized = &seen
		}
		cancel()
	}
	if err == nil && sizeErr == nil && (knew || sized != nil) {
		if sizeErr = in.awaitShortening(file, sized, slice); errors.Is(sizeErr, context.DeadlineExceeded) {
			err = sizeErr
		} else if sizeErr != nil {
			sized = nil
		}
	}
	if c.ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.closing.expired = max(in.closing.expired, slice)
		return true
	}
	if sizeErr != nil && c.ctx.Err() == nil {
		c.log.Warn("the last close of a file is reported without its size", "fid", in.fid, "err", sizeErr)
	}
	return c.retired(in, err, knew && sizeErr == nil, sized)
}

// awaitShortening waits for slice at most, until the file's truncates are on the OSTs' disks. sized is as for retired. If the OSTs cannot
// commit, the mount no longer vouches for the size.
func (in *inode) awaitShortening(file *lov.File, sized *lov.Sizes, slice time.Duration) error {
	size := file.Size()
	if sized != nil {
		size = sized.Size
	}
	if !file.IsShortenedTo(size) {
		return nil
	}
	ctx, cancel := context.WithTimeout(in.c.ctx, slice)
	defer cancel()
	err := file.AwaitShortening(ctx, in.c.ctx, size)
	if err != nil && !errors.Is(err, context.DeadlineExceeded) {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.loseSizeLocked()
	}
	return err
}

// retired ends a file's retirement with the report. err says that data was lost, sized what the OSTs told of the size, nil when they were not
// asked. knew says that the caller has relied on this mount's own size instead. again is retireOne's.
func (c *Client) retired(in *inode, err error, knew bool, sized *lov.Sizes) (again bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if err != nil {
		in.lostLocked(err)
	}
	if in.closing.state == closeAgain && in.handles == 0 && c.ctx.Err() == nil {
		return true // What was written through the handle closed meanwhile may be dirty.
	}
	// Opened again meanwhile: only the handle goes, and a later last close retires the file.
	done := in.handles == 0 && c.ctx.Err() == nil
	r := in.reportLocked(done)
	if done && knew && !in.closing.lost && !r.Valid.Has(attr.ValidSize) {
		// Since the caller looked, a lock was recalled or an OST has restarted. The next round asks the OSTs: after a report without a size,
		// every stat would have to, until the next write.
		in.loseSizeLocked()
		return true
	}
	handle := in.closing.end()
	if sized != nil && !in.closing.lost && in.writer.counted() && !r.Valid.Has(attr.ValidSize) {
		r.Valid |= attr.ValidSize
		r.Size, r.Blocks, r.BlocksAt = sized.Size, sized.Written, sized.BlocksAt
		in.passOnLocked(&r, sized.Mtime)
	} else if r.Valid.Has(attr.ValidSize) {
		in.passOnLocked(&r, in.times.onOSTs.mtime)
	}
	r.Handle = handle
	r.Urgent = in.gone || in.unnamed || in.closing.next != metacache.UnknownUse && !in.writer.handedOver
	r.Unhurried = in.writer.handedOver && in.closing.next == metacache.RemovedNext
	r.Notify = in
	if in.file != nil {
		r.Cargo = in.file.Cargo()
	}
	if done {
		in.writer.leave()
		in.closing.lost = false
	}
	if done && in.file != nil {
		in.file.SetMappable(false)
	}
	if done && r.Cargo != nil {
		r.Downgrade = c.heads.Downgrade(in.fid)
	}
	in.mdt.MDC.QueueReport(r)
	return false
}

// passOnLocked adds the time of the last write that the OSTs know to a report with a size: nobody may ask them after it, and who wrote
// may be lost. An mtime other than MtimeAsOf stays: utimes may have chosen it after that write, which a clock that is ahead would hide.
func (in *inode) passOnLocked(r *mdc.Report, t attr.Time) {
	if in.last.Mtime == in.last.MtimeAsOf() && t.Compare(in.last.Mtime) > 0 {
		r.Valid |= attr.ValidMtime
		r.Mtime = r.Mtime.Later(t)
	}
}

// lostLocked notes that data could not be stored: whoever has the file open now is told, else the log.
func (in *inode) lostLocked(err error) {
	c := in.c
	switch {
	case c.ctx.Err() != nil:
	case in.handles > 0:
		in.file.WriteFailed(err)
	default:
		in.closing.lost = true
		c.lost.Inc()
		c.log.Error("data written before the last close could not be stored", "fid", in.fid, "err", err)
	}
}

// sentReport is the queued report of a file that is on its way. It belongs to the goroutine of the queue.
type sentReport struct {
	before metacache.Request
	// cached says that the attributes of its reply are cached.
	cached bool
}

// Sending implements mdc.AttrReporter.
func (in *inode) Sending() { in.report = sentReport{before: in.c.meta.BeginReport(in.fid)} }

// TakeAttr implements mdc.AttrReporter.
func (in *inode) TakeAttr(a attr.Attr) {
	in.report.cached = in.c.meta.KeepReported(&in.report.before, &a)
}

// Reported ends the reference that a queued report holds: the MDT knows now what this mount knew.
func (in *inode) Reported(error) {
	in.mu.Lock()
	if in.file != nil && in.handles == 0 && !in.closing.retiring() {
		if err := in.file.TakeError(); err != nil { // of the report's cargo
			in.lostLocked(err)
		}
	}
	taken := in.closing.next == metacache.RemovedNext && in.handles == 0
	handedOver := in.writer.handedOver
	in.mu.Unlock()
	if !in.report.cached { // What is cached of its attributes is of before.
		in.c.meta.Changed(in.fid)
	}
	in.report = sentReport{}
	in.c.put(in)
	if taken && handedOver { // Only DOM is left, for which nobody waits.
		in.mdt.Locks.Shed(ldlm.InodeRes(in.fid))
	} else if taken {
		in.mdt.Locks.GiveUp([]lockcache.Part{{Res: ldlm.InodeRes(in.fid)}})
	}
}

// syncReport tells the MDT size and times and waits for the answer; this mount stays a writer.
func (c *Client) syncReport(ctx context.Context, in *inode) error {
	in.mu.Lock()
	r := in.reportLocked(false)
	in.mu.Unlock()
	if r.Valid == 0 {
		return nil
	}
	if err := in.mdt.MDC.Report(ctx, &r); err != nil {
		return fmt.Errorf("client: report of %v: %w", in.fid, err)
	}
	return nil
}
