package fusefs

import (
	"bytes"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// This file holds requests back for a restart (package takeover). A held request has not been begun, so any process can serve it.

// gateLevel says which requests are held. Internal requests and FORGET never are.
type gateLevel int32

const (
	gateOpen gateLevel = iota
	// gateCalls lets pass what the return of a lock may wait for: mapped WRITEs, releases, and the rest of a system call that has a lock pinned.
	gateCalls
	gateAll
)

// withdrawn is the status of a SETLKW that has stopped waiting in order to be held. It is ERESTARTSYS, which the kernel takes in no reply.
const withdrawn fuse.Status = 512

// heldRequest is a copy of a request.
type heldRequest struct {
	bytes []byte
	// steered says that steerDropsAround is through with the request, and belongs to that function.
	steered bool
	// release ends what it has set up; nil for nothing. taken says that the request is not held any more. guarded by requestGate.mu
	release func()
	taken   bool
}

func (r *heldRequest) header() *fuse.InHeader { return (*fuse.InHeader)(unsafe.Pointer(&r.bytes[0])) }

// requestGate counts the requests that run, and has those that are held. The zero value is open. Safe for concurrent use.
type requestGate struct {
	level atomic.Int32 // written with mu held
	// running counts the requests that have passed and not ended, and lockWaits the SETLKWs among them.
	running, lockWaits atomic.Int64

	mu   sync.Mutex
	held []*heldRequest // guarded by mu
	// passed counts the requests that gateCalls has let pass and gateAll would have held. guarded by mu
	passed uint64
	// withdraw is closed to end the waits of the present SETLKWs; nil while there has been none. guarded by mu
	withdraw chan struct{}
}

// enter reports whether a request may run; leave follows then. Otherwise it is held. heldFrom tells the lowest level that holds the request.
func (g *requestGate) enter(request []byte, heldFrom func(*fuse.InHeader) gateLevel) bool {
	g.running.Add(1) // First: whoever raises the level and then finds nothing running has kept this request out.
	if gateLevel(g.level.Load()) == gateOpen {
		return true
	}
	from := heldFrom((*fuse.InHeader)(unsafe.Pointer(&request[0])))
	g.mu.Lock()
	defer g.mu.Unlock()
	if gateLevel(g.level.Load()) < from {
		if from == gateAll {
			g.passed++
		}
		return true
	}
	g.held = append(g.held, &heldRequest{bytes: bytes.Clone(request)})
	g.running.Add(-1)
	return false
}

func (g *requestGate) leave() { g.running.Add(-1) }

// set changes the level, and returns the count of the requests that have passed.
func (g *requestGate) set(level gateLevel) (passed uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.level.Store(int32(level))
	return g.passed
}

// take removes the held requests for which is reports true.
func (g *requestGate) take(is func(*fuse.InHeader) bool) (taken []*heldRequest) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var rest []*heldRequest
	for _, r := range g.held {
		if is(r.header()) {
			r.taken = true
			taken = append(taken, r)
		} else {
			rest = append(rest, r)
		}
	}
	g.held = rest
	return taken
}

// onRelease has release called before a held request is served, or at once if it has been taken meanwhile.
func (g *requestGate) onRelease(r *heldRequest, release func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.taken {
		release()
	} else {
		r.release = release
	}
}

func anyRequest(*fuse.InHeader) bool { return true }

// list returns the held requests, which stay held.
func (g *requestGate) list() []*heldRequest {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.held
}

// waitForLock counts a SETLKW until end is called. signal is closed when interrupted is, or by withdrawLockWaits.
func (g *requestGate) waitForLock(interrupted <-chan struct{}) (signal <-chan struct{}, end func()) {
	g.mu.Lock()
	if g.withdraw == nil {
		g.withdraw = make(chan struct{})
	}
	withdraw := g.withdraw
	g.mu.Unlock()
	g.lockWaits.Add(1)
	either, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(either)
		select {
		case <-interrupted:
		case <-withdraw:
		case <-ended:
		}
	}()
	return either, func() {
		g.lockWaits.Add(-1)
		close(ended)
	}
}

// withdrawLockWaits ends the waits of the SETLKWs once nothing else runs. Before that an INTERRUPT may be on its way to one, and would be lost.
func (g *requestGate) withdrawLockWaits() {
	if running := g.running.Load(); running > g.lockWaits.Load() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.withdraw != nil {
		close(g.withdraw)
		g.withdraw = nil
	}
}

// heldFrom is the lowest level of the gate that holds a request.
func (s *server) heldFrom(h *fuse.InHeader) gateLevel {
	const never = gateAll + 1
	switch {
	case s.cache.IsInternal(h), isForget(h):
		return never
	case isRelease(h): // An internal open has no handle.
		return pick((*fuse.ReleaseIn)(unsafe.Pointer(h)).Fh == 0, never, gateAll)
	case h.Opcode == kernelWrite && (*fuse.WriteIn)(unsafe.Pointer(h)).WriteFlags&fuse.WRITE_CACHE != 0, s.mount.takeover().ContinuesCall(h):
		return gateAll
	}
	return gateCalls
}

func isRelease(h *fuse.InHeader) bool {
	return h.Opcode == kernelRelease || h.Opcode == kernelReleasedir
}

// serveHeld serves requests that were held, each in a goroutine. Releases come first, as in the backlog.
func (s *server) serveHeld(requests []*heldRequest) {
	var released sync.WaitGroup
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range requests {
		if r.release != nil {
			r.release()
		}
		if isRelease(r.header()) {
			released.Add(1)
		}
	}
	if s.ended {
		return
	}
	for _, r := range requests {
		b, h := newBuffers(), r.header()
		b.in[0] = r.bytes
		b.unique = h.Unique
		if isFrequent(h) {
			s.serving[h.Unique] = b
		}
		s.workers.Go(func() {
			if isRelease(h) {
				defer released.Done()
			} else {
				released.Wait()
			}
			s.answer(b)
			s.giveBuffers(b)
		})
	}
}
