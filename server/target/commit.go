package target

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store"
)

// Publish is the one place where a change of a target enters its store: requests through Commit, and whatever a target, the MGS or an
// offline repair changes by itself. It is a function because a target publishes while it starts, before there is a Target. The
// result and the errors are those of store.KV.Publish; it never waits for the disk.
func Publish(kv store.KV, tx *store.Tx) (store.Transno, error) { return kv.Publish(tx) }

const (
	// waitersMax bounds the calls that wait for a commit; further ones are refused with kind NoMemory. It takes 4,096 clients with all the
	// modifying requests that they may have in flight.
	waitersMax = 4096 * rpc.MaxInFlightLimit
	// spareEnvsMax bounds the Envs kept for retries: more calls than that seldom wait for one commit.
	spareEnvsMax = 64
)

// commitQueue holds the calls that wait for a commit. A held call occupies no worker and no lock.
type commitQueue struct {
	kv      store.KV
	wake    chan struct{}
	cancel  context.CancelFunc
	done    sync.WaitGroup // the goroutine that waits for commits
	retries sync.WaitGroup // calls that are being retried

	mu      sync.Mutex
	waiters []commitWaiter // guarded by mu
	envs    []*env.Env     // spare ones; guarded by mu
	stopped bool           // guarded by mu
}

// commitWaiter is a held call. Without retry, the call's reply is ready and only waits to be sent.
type commitWaiter struct {
	call    *rpc.Call
	transno store.Transno
	retry   func(*env.Env) error
}

// ReplyAfterCommit holds c's reply back until transno n is on disk, and hastens that commit. The Handler returns the result: nil if n is
// on disk already, rpc.ErrHeld, or an error of kind Stopping or NoMemory. It does not wait.
func (t *Target) ReplyAfterCommit(c *rpc.Call, n store.Transno) error {
	if n <= t.o.Device.Committed() {
		return nil
	}
	return cmp.Or(t.commits.hold(commitWaiter{call: c, transno: n}), rpc.ErrHeld)
}

// RetryAfterCommit holds a request that was not carried out until transno n is on disk or the device has failed, and hastens that commit.
// Then retry runs on a goroutine of its own, since one retried request may wait for another's locks, and passes c to Export.Serve. The
// Handler returns the result: ErrAgain, or an error of kind Stopping or NoMemory. It does not wait.
// Precondition: the request holds no lock, and nothing in c lies in the memory of its Env.
func (t *Target) RetryAfterCommit(c *rpc.Call, n store.Transno, retry func(*env.Env) error) error {
	return cmp.Or(t.commits.hold(commitWaiter{call: c, transno: n, retry: retry}), ErrAgain)
}

// Waiting is the number of calls that wait for a commit.
func (t *Target) Waiting() int {
	t.commits.mu.Lock()
	defer t.commits.mu.Unlock()
	return len(t.commits.waiters)
}

func (q *commitQueue) start(kv store.KV) {
	ctx, cancel := context.WithCancel(context.Background())
	q.kv = kv
	q.cancel = cancel
	q.wake = make(chan struct{}, 1)
	q.done.Go(func() { q.run(ctx) })
}

func (q *commitQueue) hold(w commitWaiter) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.stopped:
		return status.Stopping
	case len(q.waiters) >= waitersMax:
		return status.Errorf(status.NoMemory, "target: %d requests wait for a commit", waitersMax)
	}
	q.waiters = append(q.waiters, w)
	q.kv.Hasten(w.transno)
	select {
	case q.wake <- struct{}{}:
	default:
	}
	return nil
}

func (q *commitQueue) run(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-q.wake:
		case <-ctx.Done():
		}
		for n := q.lowest(); n != 0; n = q.lowest() {
			q.release(q.kv.WaitCommitted(ctx, n) != nil)
		}
	}
	q.release(true)
}

// lowest is the least transno that a call waits for, 0 when none waits.
func (q *commitQueue) lowest() (n store.Transno) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range q.waiters {
		if n == 0 || w.transno < n {
			n = w.transno
		}
	}
	return n
}

// release lets the calls go whose transno is on disk. With all, no further commit will come, and the others go too: a reply becomes
// Stopping, and a retry meets the device's error.
func (q *commitQueue) release(all bool) {
	committed := q.kv.Committed()
	var ready []commitWaiter
	q.mu.Lock()
	stopped := q.stopped
	q.waiters = slices.DeleteFunc(q.waiters, func(w commitWaiter) bool {
		if w.transno > committed && !all {
			return false
		}
		ready = append(ready, w)
		return true
	})
	q.mu.Unlock()
	for _, w := range ready {
		switch {
		case w.retry != nil && !stopped:
			q.retries.Go(func() { q.retry(w) })
		case w.retry == nil && w.transno <= committed:
			w.call.Finish(nil)
		default:
			w.call.Finish(status.Stopping)
		}
	}
}

func (q *commitQueue) retry(w commitWaiter) {
	var e *env.Env
	q.mu.Lock()
	if last := len(q.envs) - 1; last >= 0 {
		e = q.envs[last]
		q.envs = q.envs[:last]
	}
	q.mu.Unlock()
	if e == nil {
		e = env.New()
	}
	if err := w.retry(e); err != rpc.ErrHeld {
		w.call.Finish(err)
	}
	e.Reset()
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.envs) < spareEnvsMax {
		q.envs = append(q.envs, e)
	}
}

// stop finishes the calls that wait and refuses further ones. Retries that have begun go on.
func (q *commitQueue) stop() {
	q.mu.Lock()
	q.stopped = true
	q.mu.Unlock()
	q.cancel()
	q.done.Wait()
}
