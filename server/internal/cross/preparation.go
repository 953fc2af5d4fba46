package cross

import (
	"context"
	"time"
)

// A participant that is slow to prepare may be waiting for a client, which in turn waits for a lock of the same
// operation at another participant. So the holds that are ready are released after a patience that doubles each time.
const (
	firstPatience   = 50 * time.Millisecond
	longestPatience = 2 * time.Second
)

// outcome is how an operation is done with a hold.
type outcome uint8

const (
	released outcome = iota
	// decided leaves the hold's end to the decision.
	decided
)

// hold is the coordinator's side of one prepare request.
type hold struct {
	id      HoldID
	session *session
	// outcome gets one value, perhaps before the reply. It has the capacity 1.
	outcome chan outcome
}

// reply is the result of a prepare request.
type reply struct {
	mdt     uint32
	records []byte
	err     error
}

// run sends the prepare request, and the release if one is due. It outlasts an operation that is cancelled, because the
// release must follow the reply.
func (h *hold) run(part []byte, replies chan<- reply) {
	s := h.session
	prepared, err := s.peer.Prepare(s.ctx, s.id, h.id, part)
	if err != nil {
		s.end(err)
		replies <- reply{mdt: s.mdt, err: errAbsent(s.mdt)}
		return
	}
	replies <- reply{mdt: s.mdt, records: prepared.Records, err: prepared.Refusal}
	if prepared.Refusal != nil || !h.needsRelease() {
		return
	}
	if err := s.peer.Release(s.ctx, s.id, h.id); err != nil {
		s.end(err)
	}
}

// needsRelease waits for the outcome.
func (h *hold) needsRelease() bool {
	select {
	case o := <-h.outcome:
		return o == released
	case <-h.session.ctx.Done(): // The next recovery releases it.
		return false
	}
}

// holdStarter is Coordinator.startHold.
type holdStarter func(mdt uint32, part []byte, replies chan<- reply) (*hold, error)

// preparation gathers the holds of one operation. Its maps are by MDT, and it belongs to one goroutine.
type preparation struct {
	parts map[uint32][]byte
	start holdStarter
	// holds has those that are asked for or ready, and records the replies of those that are ready.
	holds   map[uint32]*hold
	records map[uint32][]byte
	replies chan reply
}

func newPreparation(parts map[uint32][]byte, start holdStarter) *preparation {
	return &preparation{
		parts: parts, start: start,
		holds: map[uint32]*hold{}, records: map[uint32][]byte{}, replies: make(chan reply, len(parts)),
	}
}

// run follows startMissing, and returns nil when the holds of all participants are ready at once.
func (p *preparation) run(ctx context.Context) error {
	patience := firstPatience
	var expired <-chan time.Time // It is nil while no hold is ready.
	for len(p.records) < len(p.parts) {
		select {
		case r := <-p.replies:
			if r.err != nil {
				return r.err
			}
			p.records[r.mdt] = r.records
			if expired == nil {
				expired = time.After(patience)
			}
			if err := p.startMissing(); err != nil {
				return err
			}
		case <-expired:
			for mdt := range p.records {
				p.end(mdt, released)
			}
			expired = nil
			patience = min(2*patience, longestPatience)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (p *preparation) startMissing() error {
	for mdt, part := range p.parts {
		if p.holds[mdt] != nil {
			continue
		}
		h, err := p.start(mdt, part, p.replies)
		if err != nil {
			return err
		}
		p.holds[mdt] = h
	}
	return nil
}

func (p *preparation) end(mdt uint32, o outcome) {
	p.holds[mdt].outcome <- o
	delete(p.holds, mdt)
	delete(p.records, mdt)
}

// releaseAll releases the holds that no decision has taken over.
func (p *preparation) releaseAll() {
	for mdt := range p.holds {
		p.end(mdt, released)
	}
}
