package fair

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// contendedRequests is how many requests in a row one flow has to make until it counts as alone again.
	contendedRequests = 4096
	// A server is overloaded if freeTurns requests go on before it has polled its sockets. It finds that out once in probeEvery requests.
	probeEvery, freeTurns = 64, 32
	// batchTurns is how many requests leave the queue together.
	batchTurns = 4
	// stallTime is how long the queue waits while none of the requests that have left it ends. Those are then taken to be blocked, as on a lock.
	stallTime = time.Millisecond
	// grantTimeMax bounds the time for which the queue is served without a look at the sockets.
	grantTimeMax = 10 * time.Millisecond
)

// Turns shares a server's processors among flows. Left to itself, an overloaded server has its queue in the sockets, where a user's share
// grows with the user's requests in flight. So while several flows are active and the server is overloaded, only a few requests go on between two
// polls of its sockets. The others are read into a Queue meanwhile. A process with an idle processor polls at once, and so
// delays nobody.
//
// It is safe for concurrent use.
//
// Invariant: a request that waits does not depend on the end of any other: see stallTime.
type Turns struct {
	// last identifies the flow of the latest request, and contended is what remains of contendedRequests.
	last      atomic.Uint64
	contended atomic.Int32
	// granted bounds the requests that have left the queue and have not ended: a batch puts batchTurns elements in, and each request that is
	// served takes one out. It keeps the queue from running empty while processors are idle for a moment, as during a garbage collection.
	granted chan struct{}

	mu sync.Mutex
	// taken counts the requests since the queue was last found empty. From probeEvery on, the goroutine dispatch runs. guarded by mu
	taken   int
	waiters Queue // guarded by mu
}

// NewTurns returns the turns of a server with so many processors.
func NewTurns(processors int) *Turns {
	return &Turns{granted: make(chan struct{}, batchTurns*(processors+1))}
}

// Note takes the flow of a request that has been served. It writes nothing while that flow is alone.
func (t *Turns) Note(flow Flow) {
	t.forgetGranted(1)
	key := flow.User<<32 ^ flow.User>>32 ^ uint64(flow.Job)
	if t.last.Load() != key {
		if t.last.Swap(key) != 0 { // The first flow of a server contends with nobody.
			t.contended.Store(contendedRequests)
		}
	} else if t.contended.Load() > 0 {
		t.contended.Add(-1)
	}
}

// Contended reports whether several flows have been served lately. If not, requests need no turn.
func (t *Turns) Contended() bool { return t.contended.Load() > 0 }

// Try takes a turn if that needs no wait.
func (t *Turns) Try() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.takeLocked()
}

// Await takes a turn for a flow, unless ctx ends before.
func (t *Turns) Await(ctx context.Context, flow Flow) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.takeLocked() {
		return nil
	}
	if _, granted := t.waiters.Wait(t.waiters.Push(flow, Quantum), &t.mu, ctx.Done(), nil); !granted {
		return ctx.Err()
	}
	return nil
}

func (t *Turns) takeLocked() bool {
	if t.taken == probeEvery+freeTurns {
		return false
	}
	t.taken++
	if t.taken == probeEvery {
		go t.dispatch()
	}
	return true
}

// dispatch serves the queue until it is empty. It goes on granting for as long as it has waited for the poll, so that a process which is
// busy with other work, such as an OST's, still gives about half of a processor to these requests.
func (t *Turns) dispatch() {
	poller := newPoller()
	defer poller.close()
	stall := time.NewTimer(stallTime)
	defer stall.Stop()
	for {
		began := time.Now()
		poller.await()
		runtime.Gosched() // The readers of the sockets that were ready enter the queue.
		until := time.Now().Add(min(time.Since(began), grantTimeMax))
		for more := true; more; more = time.Now().Before(until) {
			if t.endOverload() {
				return
			}
			t.awaitRoom(stall)
			t.grantBatch()
			runtime.Gosched()
		}
	}
}

// awaitRoom enters a batch into granted.
func (t *Turns) awaitRoom(stall *time.Timer) {
	stall.Reset(stallTime)
	for range batchTurns {
		select {
		case t.granted <- struct{}{}:
		case <-stall.C:
			t.forgetGranted(cap(t.granted))
			return
		}
	}
}

// forgetGranted takes up to n elements out of granted.
func (t *Turns) forgetGranted(n int) {
	for range n {
		select {
		case <-t.granted:
		default:
			return
		}
	}
}

// endOverload lets requests go on freely again if none waits, and reports whether it has.
func (t *Turns) endOverload() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiters.Len() > 0 {
		return false
	}
	t.taken = 0
	return true
}

func (t *Turns) grantBatch() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for range min(t.waiters.Len(), batchTurns) {
		t.waiters.Grant(0)
	}
}
