package rebuild

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
)

// This file has what other parts attach to a job.

// noteFence notes a layout fence of one of a file's objects. The layout's generation has to reach it.
func (q *jobQueue) noteFence(f fid.FID, fence uint32) {
	q.consider(f, func(j *job) { j.fence = max(j.fence, fence) })
}

// retryNow forgets the failures of a file's steps.
func (q *jobQueue) retryNow(f fid.FID) {
	q.consider(f, func(j *job) { j.retry = [stepCount]backoff{} })
}

func (q *jobQueue) noteDamage(f fid.FID) { q.consider(f, func(j *job) { j.damaged = true }) }

// alignment is the command to align one file. done gets its outcome, and has room for it.
type alignment struct {
	cut  *Cut
	done chan error
}

func (j *job) endAlignment(err error) {
	if j.align != nil {
		j.align.done <- err
		j.align = nil
		j.retry[stepAlign] = backoff{}
	}
}

// moveCommand is a command and whoever waits for it. bytesLeft and err are guarded by jobQueue.mu until done is closed.
type moveCommand struct {
	departures departures
	progress   *progress
	bytesLeft  uint64
	done       chan struct{}
	err        error
}

func (j *job) endMove(err error) {
	if m := j.move; m != nil {
		j.move = nil
		m.err = err
		close(m.done)
	}
}

// move gives a file's job a command, and waits until the objects have left or cannot.
func (q *jobQueue) move(ctx context.Context, f fid.FID, m *moveCommand) error {
	for current := (*moveCommand)(nil); current != m; { // A job has one move at a time.
		q.consider(f, func(j *job) {
			if j.move == nil && ctx.Err() == nil {
				j.move = m
				j.retry[stepCopy] = backoff{}
				j.retry[stepReconstruct] = backoff{}
			}
			current = cmp.Or(j.move, m)
		})
		select {
		case <-current.done:
		case <-ctx.Done():
			q.consider(f, func(j *job) {
				if j.move == m {
					j.endMove(nil)
					if j.cancel != nil {
						j.cancel()
					}
				}
			})
			return ctx.Err()
		}
	}
	file, err := q.files.File(f)
	if errors.Is(err, heal.ErrGone) {
		return nil
	} else if err != nil {
		return err
	}
	x := situation{view: q.view(), departures: m.departures}
	for s := range stripesAndShardsOf(&file.Layout) {
		if slices.ContainsFunc(s.copies, x.leaving) {
			return cmp.Or(m.err, x.obstacle(s))
		}
	}
	return nil
}

// thawLease is how long a command to thaw outlasts the last request for it. A step that has begun goes on.
const thawLease = 5 * time.Second

// thawCommand is what the writers of a file wait for. It is guarded by jobQueue.mu.
type thawCommand struct {
	components   []uint32
	began, until time.Time
	name         string
	// failures counts the attempts that were given up. err is the last one's.
	failures             uint8
	err                  error
	bytesDone, bytesLeft uint64
}

// wanted returns the components that a writer still waits for. t may be nil.
func (t *thawCommand) wanted(now time.Time) []uint32 {
	if t == nil || now.After(t.until) {
		return nil
	}
	return t.components
}

// forgetOpen forgets the components that are not sealed any more, which may be coded again before the command ends. t
// may be nil.
func (t *thawCommand) forgetOpen(l *layout.Layout) {
	if t != nil {
		t.components = slices.DeleteFunc(slices.Clone(t.components), func(id uint32) bool {
			c := l.ByID(id)
			return c == nil || c.Seal == nil
		})
	}
}

// fail ends the wait of all present writers.
func (t *thawCommand) fail(err error) {
	t.components = nil
	t.err = err
	t.failures++
}

// noteFailure ends the wait of the writers if another attempt would meet the same error. failures counts those in a
// row. t may be nil.
func (t *thawCommand) noteFailure(err error, failures int) {
	switch {
	case t == nil:
	case errors.Is(err, status.NoSpace), errors.Is(err, status.Quota):
		t.fail(err)
	case errors.Is(err, errDamaged) && failures >= giveUpAfter:
		t.fail(status.Errorf(status.IO, "%v", err))
	}
}

// requestThaw makes or renews a command. If the thaw can run, slower steps give way to it.
func (q *jobQueue) requestThaw(
	f fid.FID, components []uint32, cursor []byte, canRun bool,
) (reply *wirepb.MirrorReply, err error) {
	name := ""
	if len(cursor) == 0 {
		name = q.nameOf(f)
	}
	q.consider(f, func(j *job) {
		now := time.Now()
		if j.thaw == nil {
			j.thaw = &thawCommand{name: f.String()}
		}
		t := j.thaw
		q.thawing[j] = struct{}{}
		if len(cursor) > 0 && cursor[0] != t.failures && t.err != nil {
			err = t.err
			return
		}
		if len(t.wanted(now)) == 0 {
			t.components = nil
			t.began = now
			j.retry[stepThaw] = backoff{}
			t.bytesDone = 0
			t.bytesLeft = 0
		}
		t.components = slices.Compact(slices.Sorted(slices.Values(slices.Concat(t.components, components))))
		t.until = now.Add(thawLease)
		t.name = cmp.Or(name, t.name)
		j.thawed = true
		if j.cancel != nil && canRun && j.yieldsToThaw() {
			j.cancel()
		}
		reply = &wirepb.MirrorReply{Cursor: []byte{t.failures}, BytesDone: t.bytesDone, BytesLeft: t.bytesLeft}
	})
	return reply, err
}

// yieldsToThaw reports whether the step that is running is interrupted for the file's writers. A thaw that keeps
// failing, as for lack of room, must not keep the file degraded.
func (j *job) yieldsToThaw() bool {
	switch j.step {
	case stepEncode:
		return true
	case stepReconstruct:
		return j.thaw.err == nil
	case stepCompare, stepCopy:
		return j.thaw.err == nil && j.retry[stepThaw].count == 0
	}
	return false
}

// expectThaw notes the bytes that a job's thaw has to copy.
func (q *jobQueue) expectThaw(j *job, bytes uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	j.thaw.bytesLeft = bytes
}
