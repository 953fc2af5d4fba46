package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/strakefs/strake/server/internal/raftlog"
)

// readAheadBytes is how much of the log is read at once for a follower that is behind.
const readAheadBytes = 8 << 20

// storage implements raft.Storage. raft calls it under node.mu, which guards its fields. Leases and reports need that
// lock, so old entries are read by readLoop, and raft is put off meanwhile.
type storage struct {
	*raftlog.Log
	state  *state
	wanted chan uint64 // the index to read from; capacity 1, and raft asks again for what is dropped
	runs   []entryRun  // at most maxMembers
	putOff bool        // the last call of Entries was
}

// entryRun is committed entries in a row.
type entryRun struct {
	entries []*pb.Entry
	read    bootTime
}

// InitialState implements raft.Storage.
func (s *storage) InitialState() (*pb.HardState, *pb.ConfState, error) {
	return s.HardState(), s.Checkpoint().GetMetadata().GetConfState(), nil
}

// FirstIndex implements raft.Storage.
func (s *storage) FirstIndex() (uint64, error) {
	base, _ := s.Bounds()
	return base + 1, nil
}

// LastIndex implements raft.Storage.
func (s *storage) LastIndex() (uint64, error) {
	_, last := s.Bounds()
	return last, nil
}

// Entries implements raft.Storage. raft asks for applied entries only to send them. If it is told that they are gone
// it asks for a snapshot, and that request may be put off.
func (s *storage) Entries(lo, hi, maxBytes uint64) ([]*pb.Entry, error) {
	s.putOff = false
	if lo > s.state.Index || s.InMemory(lo) {
		return s.Log.Entries(lo, hi, maxBytes)
	}
	for _, run := range s.runs {
		if entries := run.slice(lo, hi, maxBytes); entries != nil {
			return entries, nil
		}
	}
	select {
	case s.wanted <- lo:
	default:
	}
	s.putOff = true
	return nil, raft.ErrCompacted
}

// slice returns nil unless the run has the entry lo.
func (r entryRun) slice(lo, hi, maxBytes uint64) (entries []*pb.Entry) {
	first, size := r.entries[0].GetIndex(), uint64(0)
	for i := lo; i >= first && i < min(hi, first+uint64(len(r.entries))); i++ {
		e := r.entries[i-first]
		size += uint64(len(e.Data))
		if size > maxBytes && entries != nil {
			break
		}
		entries = append(entries, e)
	}
	return entries
}

// Snapshot implements raft.Storage.
func (s *storage) Snapshot() (*pb.Snapshot, error) {
	if s.putOff {
		s.putOff = false
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return s.state.snapshot(), nil
}

// forget drops the runs that were read before a time.
func (s *storage) forget(before bootTime) {
	s.runs = slices.DeleteFunc(s.runs, func(r entryRun) bool { return r.read < before })
}

func (n *node) readLoop() {
	s := &n.storage
	for {
		var from uint64
		select {
		case from = <-s.wanted:
		case <-n.ctx.Done():
			return
		}
		entries, err := n.log.Entries(from, n.view().Index+1, readAheadBytes)
		if err == raft.ErrCompacted {
			continue
		}
		if err != nil {
			n.end(err)
			return
		}
		n.step(func() {
			if len(s.runs) == maxMembers {
				s.runs = slices.Delete(s.runs, 0, 1)
			}
			s.runs = append(s.runs, entryRun{entries, n.o.Uptime()})
			select {
			case <-s.wanted: // most likely the same again
			default:
			}
			if n.leading != nil {
				n.raft.ReadIndex(n.leading.request()) // The reply to its heartbeat makes raft ask again.
			}
		})
	}
}

// errDiverged ends a replica whose log contradicts its group's. Its directory may have the only copy of some commits.
var errDiverged = errors.New("its log contradicts that of its group, as if a majority had been put back to older copies")

// raftLogger passes raft's errors on as warnings, and the rest at the debug level.
type raftLogger struct {
	raft.Logger
	log *slog.Logger
}

func newRaftLogger(log *slog.Logger) raftLogger {
	log = log.With("part", "raft")
	return raftLogger{&raft.DefaultLogger{Logger: slog.NewLogLogger(log.Handler(), slog.LevelDebug)}, log}
}

// Errorf implements raft.Logger.
func (l raftLogger) Errorf(format string, v ...any) { l.log.Warn(fmt.Sprintf(format, v...)) }

// Panicf implements raft.Logger. raft calls it when a peer's message does not fit the log. node.step recovers.
func (l raftLogger) Panicf(format string, v ...any) {
	panic(fmt.Errorf("%w: %s", errDiverged, fmt.Sprintf(format, v...)))
}
