package fair

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// pacedSlots is how many requests all paced flows have in flight together: half of the default for an OST.
	pacedSlots = 4
	// pacedReplies is how many replies in a row must be under the limit until a flow is paced no more.
	pacedReplies = 8
	// pacedIdle is how long a flow without requests stays paced.
	pacedIdle = 10 * time.Second
	// pacedMax bounds the paced flows. Further ones are not paced.
	pacedMax = 1024
)

// Pacer keeps flows that a server delays for a rate limit from filling a client's request slots. Such a flow is paced: it has one request in
// flight, and its others wait here in the order of their arrival. The zero value paces nobody. It is safe for concurrent use.
//
// Precondition: the requests of one Pacer could share a single slot. So none of them waits at the server for another.
type Pacer struct {
	count atomic.Int32 // of flows; written with mu held

	mu      sync.Mutex
	flows   map[Flow]*Lane // guarded by mu
	slots   chan struct{}  // has a token for each paced request in flight; made with flows
	sweptAt time.Time      // guarded by mu
}

// Lane is the state of one paced flow.
type Lane struct {
	turn chan struct{} // has a token while a request of the flow has its turn
	// left is what remains of pacedReplies, and usedAt is the time of the last reply. guarded by Pacer.mu
	left   int
	usedAt time.Time
}

// Active reports whether any flow is paced, by one atomic load. If not, Enter and Pass need not be called.
func (p *Pacer) Active() bool { return p.count.Load() > 0 }

// Lane returns that of a flow, or nil if it is not paced.
func (p *Pacer) Lane(flow Flow) *Lane {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); now.Sub(p.sweptAt) > pacedIdle {
		p.sweptAt = now
		for idle, l := range p.flows {
			if len(l.turn) == 0 && now.Sub(l.usedAt) > pacedIdle {
				delete(p.flows, idle)
			}
		}
		p.count.Store(int32(len(p.flows)))
	}
	return p.flows[flow]
}

// Note takes the reply to a request of a flow. limited says that the request was over a limit.
func (p *Pacer) Note(flow Flow, limited bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.flows[flow]
	if l == nil {
		if !limited || len(p.flows) >= pacedMax {
			return
		}
		if p.flows == nil {
			p.flows = map[Flow]*Lane{}
			p.slots = make(chan struct{}, pacedSlots)
		}
		l = &Lane{turn: make(chan struct{}, 1)}
		p.flows[flow] = l
	}
	l.usedAt = time.Now()
	l.left--
	if limited {
		l.left = pacedReplies
	}
	if l.left == 0 {
		delete(p.flows, flow)
	}
	p.count.Store(int32(len(p.flows)))
}

// Enter waits until a request of a lane may be sent, or until ctx ends. Unless it fails, Leave must follow.
func (p *Pacer) Enter(ctx context.Context, l *Lane) error {
	if err := putToken(ctx, l.turn); err != nil {
		return err
	}
	err := putToken(ctx, p.slots)
	if err != nil {
		<-l.turn
	}
	return err
}

// Leave ends what Enter began.
func (p *Pacer) Leave(l *Lane) {
	<-p.slots
	<-l.turn
}

// Pass waits for the requests that are in the lane now, or until ctx ends.
func (l *Lane) Pass(ctx context.Context) error {
	err := putToken(ctx, l.turn)
	if err == nil {
		<-l.turn
	}
	return err
}

func putToken(ctx context.Context, tokens chan<- struct{}) error {
	select {
	case tokens <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
