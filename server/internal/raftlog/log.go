package raftlog

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// ErrDamaged means that something which was flushed cannot be read. The replica has then forgotten what it promised, and must not vote again.
var ErrDamaged = errors.New("the log is damaged")

// ErrUnreadable means that the disk has failed a read. That may pass, so it says nothing about what the log holds.
var ErrUnreadable = errors.New("the log cannot be read")

// Position is a segment's number above an offset of 32 bits.
type Position uint64

func (s *segment) position() Position { return Position(s.number<<32 | uint64(s.size)) }

// Position is that of what has been flushed.
func (l *Log) Position() Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.position
}

// Note is the last one that was saved. Only the goroutine that writes may call it.
func (l *Log) Note() []byte { return l.note }

// InMemory reports whether Entries needs no disk from an index on.
func (l *Log) InMemory(index uint64) bool {
	e, _, err := l.find(index)
	return e != nil || err != nil
}

// Log is an open log. Its methods that read are those of raft.Storage.
type Log struct {
	// dir stays open, because its path may lead to another disk by the time one that hangs goes on.
	dir *os.Root

	// Of the goroutine that writes:
	hard    *pb.HardState // the newest, whose commit may not be on disk
	buf     []byte
	note    []byte
	reserve reserve

	mu          sync.Mutex
	saved       *pb.HardState // guarded by mu
	position    Position      // guarded by mu
	checkpoint  *pb.Snapshot  // guarded by mu
	segments    []*segment    // oldest first; guarded by mu
	base        uint64        // guarded by mu
	places      []place       // of the base and the entries behind it; guarded by mu
	recent      []*pb.Entry   // the last entries, which followers and the database are about to need; guarded by mu
	recentBytes int           // guarded by mu
	lastChange  uint64        // index of the newest change of members; guarded by mu
}

// Bounds of Log.recent.
const (
	recentMaxBytes   = 8 << 20
	recentMaxEntries = 4096
)

type segment struct {
	file     *os.File
	number   uint64
	salt     salt
	previous uint64 // the last index when it was begun
	size     int64  // of its frames; changes under Log.mu
	zeroed   int64  // the file has been written up to here
	held     int64  // the file is known to be allocated up to here
}

// place is where an entry's record is.
type place struct {
	term         uint64
	segment      *segment
	offset, size uint32
}

// HardState is the one on disk. It must not be changed.
func (l *Log) HardState() *pb.HardState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.saved
}

// Checkpoint is the newest one. It must not be changed.
func (l *Log) Checkpoint() *pb.Snapshot {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checkpoint
}

// Bounds returns the index of the base and that of the last entry.
func (l *Log) Bounds() (base, last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.base, l.lastLocked()
}

func (l *Log) lastLocked() uint64 { return l.base + uint64(len(l.places)) - 1 }

// Bytes returns the size of all segments, and that of the newest.
func (l *Log) Bytes() (all, newest int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.segments {
		all = all + s.size
		newest = s.size
	}
	return all, newest
}

// Term returns the term of an entry or of the base. Errors: raft.ErrCompacted, raft.ErrUnavailable.
func (l *Log) Term(index uint64) (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case index < l.base:
		return 0, raft.ErrCompacted
	case index > l.lastLocked():
		return 0, raft.ErrUnavailable
	}
	return l.places[index-l.base].term, nil
}

// Entries returns the entries in [lo, hi), as far as they fit into maxBytes, and at least one. They must not be changed.
// Errors: those of Term, ErrDamaged and ErrUnreadable.
func (l *Log) Entries(lo, hi, maxBytes uint64) (entries []*pb.Entry, err error) {
	for size := uint64(0); lo < hi; lo++ {
		e, p, err := l.find(lo)
		if size += uint64(p.size) - recordFixed; err == nil && size > maxBytes && len(entries) > 0 {
			break
		}
		if err == nil && e == nil {
			e, err = p.read(lo)
		}
		if err != nil {
			return nil, err
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// find returns the place of an entry, and the entry if it is in memory.
func (l *Log) find(index uint64) (*pb.Entry, place, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := l.lastLocked()
	switch {
	case index <= l.base:
		return nil, place{}, raft.ErrCompacted
	case index > last:
		return nil, place{}, raft.ErrUnavailable
	case last-index < uint64(len(l.recent)):
		return l.recent[uint64(len(l.recent))-1-(last-index)], l.places[index-l.base], nil
	}
	return nil, l.places[index-l.base], nil
}

func (p place) read(index uint64) (*pb.Entry, error) {
	b, e := make([]byte, p.size), new(pb.Entry)
	switch _, err := p.segment.file.ReadAt(b, int64(p.offset)); {
	case errors.Is(err, os.ErrClosed):
		return nil, raft.ErrCompacted
	case err == io.EOF:
		return nil, fmt.Errorf("%w: %s is truncated", ErrDamaged, segmentName(p.segment.number))
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrUnreadable, err)
	}
	if _, body, ok := parseRecord(b); !ok || proto.Unmarshal(body, e) != nil || e.GetIndex() != index {
		return nil, fmt.Errorf("%w: entry %d in %s fails its checksum", ErrDamaged, index, segmentName(p.segment.number))
	}
	return e, nil
}

// enterLocked makes e the last entry. Precondition: its index is at most one above the last.
func (l *Log) enterLocked(e *pb.Entry, p place) {
	index := e.GetIndex()
	if index <= l.lastLocked() {
		l.recent = nil
		l.recentBytes = 0
	}
	l.base = min(l.base, index) // Only Open meets an entry that replaced one of a segment that has been removed since.
	l.places = append(l.places[:index-l.base], p)
	if e.GetType() != pb.EntryNormal {
		l.lastChange = index
	}
	l.recent = append(l.recent, e)
	l.recentBytes += len(e.Data)
	for len(l.recent) > recentMaxEntries || l.recentBytes > recentMaxBytes {
		l.recentBytes -= len(l.recent[0].Data)
		l.recent[0] = nil
		l.recent = l.recent[1:]
	}
}

// resetLocked empties the log, with base as its base.
func (l *Log) resetLocked(base *pb.Entry) {
	l.base = base.GetIndex()
	l.places = []place{{term: base.GetTerm()}}
	l.recent = nil
	l.recentBytes = 0
}

// Close closes the files. It writes nothing.
func (l *Log) Close() (err error) {
	for _, s := range l.segments {
		err = errors.Join(err, s.file.Close())
	}
	return errors.Join(err, l.dir.Close())
}

// CheckPresent fails with ErrDamaged if a segment has been deleted or replaced under the open log.
// Only the goroutine that writes may call it.
func (l *Log) CheckPresent() error {
	for _, s := range l.segments {
		named, err := os.Lstat(filepath.Join(l.dir.Name(), segmentName(s.number)))
		if errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		open, openErr := s.file.Stat()
		if err == nil && openErr == nil && !os.SameFile(named, open) {
			return fmt.Errorf("%w: %s has been replaced", ErrDamaged, segmentName(s.number))
		}
	}
	return nil
}
