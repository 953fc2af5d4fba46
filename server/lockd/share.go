package lockd

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
)

const (
	// sharePools is a client's share at first, in limits of the pool: one that heeds the lock volume stays far below.
	sharePools = 4
	// recountEvery is after how many requests at most a client's locks are counted, and so a new max_client_locks is noticed.
	recountEvery = 4096
	// recountRest is how many times as long as a count took it is believed of a client that has no room.
	recountRest = 20
)

// shares bounds the locks of each client, ranges of applications included.
type shares struct {
	most    atomic.Int64
	refused *stats.Refusals
}

// share is one client's. To count its locks visits every shard, so a count is good for as many requests as there was room.
type share struct {
	room atomic.Int64 // requests until the next count

	mu   sync.Mutex
	full time.Duration // until when it has no room, without a count; guarded by mu
}

func (h *shares) init(s *Server) {
	h.most.Store(sharePools * s.shared.PoolLimit())
	s.o.Stats.Number(s.path()+".max_client_locks", "Locks of one client, at most; from three quarters on its oldest are called back.",
		&h.most, stats.Range{Min: 1024, Max: 1 << 40})
	h.refused = stats.NewRefusals(s.o.Stats, s.log, s.path()+".refused_locks", "Lock requests refused because the client has too many.")
}

// hasRoom reports whether the client may have one more lock. With recall, one that is near its bound is asked for its oldest, so that
// a client that gives locks back never reaches it.
func (s *Server) hasRoom(k *work, cl *Client, recall bool) bool {
	if cl.share.room.Add(-1) >= 0 {
		return true
	}
	ok, over := s.recount(cl)
	if recall && over > 0 {
		s.ns.ReclaimOf(s.now(), cl.id, int(min(over, 4*recountEvery)), &k.fx)
		s.run(k)
	}
	return ok
}

// takesBack reports whether locks that are handed back may pass a client's share: it may have been larger, and data lies under them.
func (s *Server) takesBack() bool {
	return s.o.Recovering != nil && s.o.Recovering() && !s.shared.full()
}

// recount gives the client new room, and says by how many locks it is over three quarters of its share.
func (s *Server) recount(cl *Client) (ok bool, over int64) {
	h := &cl.share
	h.mu.Lock()
	defer h.mu.Unlock()
	began := s.now()
	if began < h.full {
		return false, 0
	}
	most, has := s.shares.most.Load(), int64(s.ns.ClientLockCount(cl.id)+s.ns.ClientFlockCount(cl.id))
	if has >= most {
		h.full = began + min(recountRest*(s.now()-began), time.Second)
	}
	h.room.Store(min(most-has, most/32, recountEvery) - 1)
	return has < most, has - most/4*3
}

// refuse is the answer to a client without room.
func (s *Server) refuse(cl *Client) error {
	s.shares.refused.Note("lock refused: the client has max_client_locks", "client", cl.name, "limit", s.shares.most.Load())
	return status.NoMemory
}
