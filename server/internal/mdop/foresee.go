package mdop

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// This file starts commits before anybody waits for them. Where other clients keep depending on what one client has
// only just done, that client is a producer: its files are committed as soon as they are written or renamed, while the
// consumer is still reading them.

const (
	// producerWaits is how many operations in a row, each within producerGap of the last, must depend on a client's
	// uncommitted changes.
	producerWaits = 4
	producerGap   = 100 * time.Millisecond
	// producerCredit is how many commits in a row may be started for a producer in vain.
	producerCredit = 2
)

// producer is what is known of how others use one client's changes.
type producer struct {
	// credit is how many more of its changes start a commit, and hastened the transno of the last one that did.
	credit   atomic.Int32
	hastened atomic.Uint64

	mu       sync.Mutex
	waits    int       // guarded by mu
	lastWait time.Time // guarded by mu
}

func (s *Sharing) producerOf(client uint64) *producer {
	return &s.producers[client%uint64(len(s.producers))]
}

// consumed notes that an operation depends on another client's change, if the stamp is not zero. waited says that the
// change was not on disk when the operation began.
func (s *Sharing) consumed(change record.Stamp, waited bool) {
	p := s.producerOf(change.Client)
	switch {
	case change.Transno == 0:
	case uint64(change.Transno) == p.hastened.Load():
		p.credit.Store(producerCredit)
	case waited || change.Transno > s.dev.Committed():
		p.waitedFor(time.Now())
	}
}

// waitedFor counts an operation that needs the commit of one of the client's changes.
func (p *producer) waitedFor(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.lastWait) > producerGap {
		p.waits = 0
	}
	p.lastWait = now
	p.waits++
	if p.waits == producerWaits {
		p.waits = 0
		p.credit.Store(producerCredit)
	}
}

// Finished tells that a client's transaction n may be its last change of a file, and starts the commit if the client is
// a producer.
func (s *Sharing) Finished(client uint64, n store.Transno) {
	p := s.producerOf(client)
	if p.credit.Load() <= 0 || uint64(n) <= p.hastened.Load() || n <= s.dev.Committed() {
		return
	}
	p.credit.Add(-1)
	p.hastened.Store(uint64(n))
	s.start(n, s.Stats.Foreseen)
}
