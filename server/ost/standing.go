package ost

import (
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/incarnation"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/store"
)

// Standing is what an OST stores beside its history to tell whether it and its MDT are current: see package incarnation. Its record is in
// the meta table, under "standing". All numbers are big-endian:
//
//	 0   1  version, 1
//	 1   1  flags: 1 the history is lost, 2 the MDT is replicated
//	 2   8  Rollback
//	10   8  Baseline
//	18  16  the MDT's incarnation and transno
//	34   8  the MDT's last restore
type Standing struct {
	// Rollback is a random number while the directory is outdated, and 0 otherwise.
	Rollback uint64
	// Baseline is the MDT's transno up to which the directory has all file data.
	Baseline uint64

	mdt incarnation.MDT
	// historyLost says that the database has lost records while the object files stayed. See standing.containsLocked.
	historyLost bool
}

const (
	standingKey         = "standing"
	standingSize        = 42
	standingHistoryLost = 1
	standingReplicated  = 2
)

func (s Standing) encode() []byte {
	v := []byte{tableVersion, 0}
	if s.historyLost {
		v[1] |= standingHistoryLost
	}
	if s.mdt.Replicated {
		v[1] |= standingReplicated
	}
	for _, n := range []uint64{s.Rollback, s.Baseline, s.mdt.Incarnation, s.mdt.Committed, s.mdt.Restore} {
		v = binary.BigEndian.AppendUint64(v, n)
	}
	return v
}

// DecodeStanding reads a record of the meta table, if it is the standing.
func DecodeStanding(k, v []byte) (Standing, bool) {
	if string(k) != standingKey || len(v) != standingSize || v[0] != tableVersion {
		return Standing{}, false
	}
	mdt := incarnation.MDT{
		Position:   incarnation.Position{Incarnation: number(v, 18), Committed: number(v, 26)},
		Restore:    number(v, 34),
		Replicated: v[1]&standingReplicated != 0,
	}
	return Standing{Rollback: number(v, 2), Baseline: number(v, 10), mdt: mdt, historyLost: v[1]&standingHistoryLost != 0}, true
}

// LastMDT returns the MDT that a stopped OST has served last, or the zero value if that cannot be read.
func LastMDT(kv store.KV) incarnation.MDT {
	v, _ := kv.Get(env.New(), ofd.TableMeta, []byte(standingKey))
	s, _ := DecodeStanding([]byte(standingKey), v)
	return s.mdt
}

// StoredHistory returns RegisterRequest.history for an OST's device.
func StoredHistory(kv store.KV) []*wirepb.Position {
	lost := false
	history, err := incarnation.Load(kv, ofd.TableMeta, func(k, v []byte) {
		if s, ok := DecodeStanding(k, v); ok {
			lost = s.historyLost
		}
	})
	if err != nil || lost {
		return nil
	}
	return history.Wire()
}

// standing decides whether the OST may serve clients. It implements ofd.History, and does no I/O after Load. Its
// mutex is taken last.
type standing struct {
	// outdated repeats whether state.Rollback is set, for requests. rolledBack stays set until outdated=accept succeeds.
	outdated, rolledBack atomic.Bool

	mu        sync.Mutex
	state     Standing            // guarded by mu
	history   incarnation.History // guarded by mu
	self      uint64              // this incarnation; guarded by mu
	connected incarnation.MDT     // the one that was accepted last; guarded by mu
	previous  uint64              // the incarnation before it by the table of clients, or 0; guarded by mu
	// offered is the next baseline, which counts once all writes that came before it are flushed; guarded by mu
	offered uint64
	// atStart is the baseline that this incarnation has found; guarded by mu
	atStart uint64
	// highest is the highest transno of this OST that anybody has seen; guarded by mu
	highest uint64
	// stated is the highest transno that this incarnation has told an MDT; guarded by mu
	stated uint64
	// gate is closed while the OST is admitted; guarded by mu
	gate     chan struct{}
	admitted bool // guarded by mu
}

// Load reads the records. committed is the directory's last transno. lost says that the database has lost commits or tables.
func (s *standing) Load(kv store.KV, committed uint64, lost bool) (err error) {
	s.gate = make(chan struct{})
	s.history, err = incarnation.Load(kv, ofd.TableMeta, func(k, v []byte) {
		if state, ok := DecodeStanding(k, v); ok {
			s.state = state
		}
	})
	if len(s.history.Ends) == 0 { // Clients have seen incarnations of an older format, which kept no history.
		s.history.Floor = committed + 1
	}
	s.state.historyLost = s.state.historyLost || lost || s.history.Damaged
	s.atStart = s.state.Baseline
	s.highest = max(committed, s.history.Last().Committed)
	s.outdated.Store(s.state.Rollback != 0)
	s.rolledBack.Store(s.state.Rollback != 0)
	return err
}

// UnusedTransnos returns the start of a range of transnos that no copy of the directory is known to have used.
func (s *standing) UnusedTransnos() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return (s.highest>>store.CountBits + 1) << store.CountBits
}

// begin enters this incarnation, whose transnos lie above start.
func (s *standing) begin(self, previous, start uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.self = self
	s.previous = previous
	s.history.Ends[self] = start
	s.highest = max(s.highest, start)
}

// Put adds the records to tx. The objects are flushed up to the transno covers, by a flush that began after NextBaseline had returned
// baseline. Either may be 0 for no change.
func (s *standing) Put(tx *store.Tx, covers, baseline uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.Baseline = max(s.state.Baseline, min(baseline, s.offered)) // The offer may have been withdrawn during the flush.
	s.highest = max(s.highest, covers)
	if s.self != 0 {
		s.history.Ends[s.self] = max(s.history.Ends[s.self], covers)
		incarnation.PutPosition(tx, ofd.TableMeta, incarnation.Position{Incarnation: s.self, Committed: s.history.Ends[s.self]})
	}
	incarnation.PutFloor(tx, ofd.TableMeta, s.history.Floor)
	tx.Put(ofd.TableMeta, []byte(standingKey), s.state.encode())
}

// NextBaseline is the baseline that counts once all writes so far are flushed.
func (s *standing) NextBaseline() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.offered
}

func (s *standing) current() Standing {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// admission returns a channel that is closed when the OST is admitted.
func (s *standing) admission() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gate
}

// admit lets clients in, unless the directory is outdated.
func (s *standing) admit() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.admitted && s.state.Rollback == 0 {
		s.admitted = true
		close(s.gate)
	}
}

func (s *standing) outdateLocked() {
	s.state.Rollback = rand.Uint64() | 1
	s.state.Baseline = s.atStart // Later ones were taken in the belief that the directory is current.
	s.offered = 0
	s.outdated.Store(true)
	s.rolledBack.Store(true)
	if s.admitted {
		s.admitted = false
		s.gate = make(chan struct{})
	}
}

// containsLocked reports whether the directory has been at p. If the history is lost, it is enough that p is of the directory's last start.
func (s *standing) containsLocked(p incarnation.Position) bool {
	_, known := s.history.Ends[p.Incarnation]
	ranHere := known || p.Incarnation == s.previous || s.previous == 0
	return s.history.Contains(p) || (s.state.historyLost && ranHere)
}

// noteStated records a transno that is about to be told to the MDT.
func (s *standing) noteStated(committed uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stated = max(s.stated, committed)
}

// checkProof decides on an MDT's proof, and changes nothing. forgot is OST.forgotReplies.
func (s *standing) checkProof(proof *wirepb.Proof, replicated, forgot bool) incarnation.Decision {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := incarnation.FromWire(proof.Ost)
	// A virtual machine that was rolled back with its memory may have used the lost transnos again by now.
	neverStated := seen.Incarnation == s.self && seen.Committed > s.stated && seen.Committed >= s.history.Floor
	behind := forgot || neverStated || !s.containsLocked(seen)
	return incarnation.Decide(incarnation.Meeting{Proof: proof, Replicated: replicated, OSTBehind: behind, Last: s.state.mdt})
}

// accept takes note of an MDT that checkProof has not refused.
func (s *standing) accept(proof *wirepb.Proof, replicated bool, d incarnation.Decision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.highest = max(s.highest, proof.Ost.GetCommitted())
	s.connected = incarnation.MDT{Position: incarnation.FromWire(proof.Mdt), Restore: proof.Restore, Replicated: replicated}
	// Otherwise follow stores it. Another OST may yet find this MDT outdated, and its position would then keep the current MDT out.
	if !d.Descends || proof.TakesOver {
		s.state.mdt = s.connected
	}
	if !d.Descends {
		s.state.Baseline = 0
		s.atStart = 0
		s.offered = 0
	}
	if d.Verdict == wirepb.ConnectReply_OST_OUTDATED && s.state.Rollback == 0 {
		s.outdateLocked()
	}
}

// follow takes the MDT's position. With complete, no client has writes left to replay, so the position is also the next baseline.
func (s *standing) follow(mdt incarnation.Position, complete bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.connected.Position = mdt
	s.state.mdt = s.connected
	if complete && s.admitted {
		s.offered = mdt.Committed
	}
}

// checkClient reports whether the history contains what a client has seen. A trusted client that has seen more of one of the history's
// incarnations makes the directory outdated: the MDT learns of an OST's last commits only a second later. That can be
// this very incarnation, if a virtual machine was rolled back with its memory.
func (s *standing) checkClient(seen incarnation.Position, trusted bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.containsLocked(seen) {
		return true
	}
	_, known := s.history.Ends[seen.Incarnation]
	plausible := known && seen.Committed>>store.CountBits <= s.highest>>store.CountBits
	if trusted && plausible && !s.state.mdt.IsZero() && s.state.Rollback == 0 {
		s.outdateLocked()
	}
	return false
}

// forgive makes all positions below floor part of the history, and ends the rollback of that number.
func (s *standing) forgive(floor, rollback uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.history.Floor = floor
	s.state.historyLost = false
	if s.state.Rollback == rollback {
		s.state.Rollback = 0
		s.outdated.Store(false)
	}
}
