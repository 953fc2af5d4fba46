package raftlog

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sys/unix"
)

// ErrNoRoom means that the disk is full. Nothing has changed, and the call may be repeated. After any other error the log must be closed.
var ErrNoRoom = errors.New("no room for the log")

// zeroBytes is how far a small frame that makes the file longer writes zeros ahead. Flushing the frames that follow then changes no
// metadata of the file, which would cost a commit of the file system's journal.
const zeroBytes = 256 << 10

func segmentName(number uint64) string { return fmt.Sprintf("%016x.log", number) }

func noRoom(err error) error {
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return fmt.Errorf("%w: %w", ErrNoRoom, err)
	}
	return err
}

// Create begins a log at a checkpoint in a directory that exists, in the place of any log that is there.
func Create(dir string, checkpoint *pb.Snapshot) (*Log, error) {
	l, numbers, err := openDir(dir)
	if err != nil {
		return nil, err
	}
	for _, n := range numbers { // Oldest first: what a crash leaves has forgotten no promise.
		if err := l.removeFile(segmentName(n)); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	l.hard = &pb.HardState{}
	if err := l.Reset(checkpoint); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

func (l *Log) removeFile(name string) error {
	return errors.Join(l.dir.Remove(name), l.syncDir())
}

func (l *Log) syncDir() error {
	f, err := l.dir.Open(".")
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Save appends entries and a hard state, which may be nil, and flushes. A new commit index alone waits for the next frame, since raft learns it
// again, unless it commits a change of members: the others that could tell it may be gone afterwards.
func (l *Log) Save(hard *pb.HardState, entries []*pb.Entry) error {
	before := l.hard
	if hard != nil {
		l.hard = hard
	}
	if len(entries) == 0 && l.hard.GetTerm() == l.saved.GetTerm() && l.hard.GetVote() == l.saved.GetVote() &&
		min(l.hard.GetCommit(), l.lastChange) <= l.saved.GetCommit() {
		return nil
	}
	s := l.segments[len(l.segments)-1]
	b, places := beginFrame(l.buf, s.salt), make([]place, len(entries))
	for i, e := range entries {
		at := len(b)
		b = appendRecord(b, recordEntry, e)
		places[i] = place{term: e.GetTerm(), segment: s, offset: uint32(s.size) + uint32(at), size: uint32(len(b) - at)}
	}
	if b = endFrame(appendRecord(b, recordHardState, l.hard)); cap(b) <= recentMaxBytes {
		l.buf = b
	}
	if err := s.write(b); err != nil {
		l.hard = before // A Rotate must not store a commit index beyond the entries.
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.saved = l.hard
	s.size = s.size + int64(len(b))
	l.position = s.position()
	for i, e := range entries {
		l.enterLocked(e, places[i])
	}
	return nil
}

// SaveNote replaces the note, and flushes if it has changed.
func (l *Log) SaveNote(note []byte) error {
	if bytes.Equal(note, l.note) {
		return nil
	}
	s := l.segments[len(l.segments)-1]
	b := endFrame(appendRecord(beginFrame(nil, s.salt), recordNote, &pb.Entry{Data: note}))
	if err := s.write(b); err != nil {
		return err
	}
	l.note = note
	l.mu.Lock()
	defer l.mu.Unlock()
	s.size += int64(len(b))
	return nil
}

// write writes a frame at the segment's end, flushes it and seals it.
func (s *segment) write(frame []byte) error {
	end := s.size + int64(len(frame))
	if end+frameFixed > s.zeroed && len(frame) < zeroBytes/8 {
		frame = slices.Concat(frame, make([]byte, zeroBytes))
	}
	_, err := s.file.WriteAt(frame, s.size)
	if errors.Is(noRoom(err), ErrNoRoom) { // Without the zeros: a frame that is refused must not be whole.
		frame = frame[:end-s.size]
		_, err = s.file.WriteAt(frame, s.size)
	}
	if err != nil {
		return noRoom(err)
	}
	s.zeroed = max(s.zeroed, s.size+int64(len(frame)))
	if err := unix.Fdatasync(int(s.file.Fd())); err != nil {
		return fmt.Errorf("flushing %s: %w", segmentName(s.number), err)
	}
	s.seal(end)
	return nil
}

func (s *segment) seal(at int64) {
	_, _ = s.file.WriteAt(endFrame(beginFrame(nil, s.salt)), at) // Without a seal the frame is as after a loss of power.
}

// Rotate begins a new segment with a checkpoint. Precondition: its index is between that of the last checkpoint and the last index.
func (l *Log) Rotate(checkpoint *pb.Snapshot) error {
	return l.begin(checkpoint, recordPrevious, &pb.Entry{Index: new(l.lastLocked()), Term: new(l.places[len(l.places)-1].term)})
}

// Reset drops all entries and goes on from a checkpoint.
func (l *Log) Reset(checkpoint *pb.Snapshot) error {
	at := checkpoint.GetMetadata()
	err := l.begin(checkpoint, recordReset, &pb.Entry{Index: at.Index, Term: at.Term})
	for err == nil && len(l.segments) > 1 {
		err = l.removeOldest()
	}
	return err
}

func (l *Log) begin(checkpoint *pb.Snapshot, kind byte, previous *pb.Entry) error {
	s, at := &segment{number: 1, previous: previous.GetIndex()}, checkpoint.GetMetadata()
	if n := len(l.segments); n > 0 {
		s.number = l.segments[n-1].number + 1
	}
	rand.Read(s.salt[:])
	hard := &pb.HardState{Term: l.hard.Term, Vote: l.hard.Vote, Commit: new(max(l.hard.GetCommit(), at.GetIndex()))}
	if at.GetTerm() > hard.GetTerm() {
		hard.Term = at.Term
		hard.Vote = nil
	}
	b := appendRecord(beginFrame(nil, s.salt), kind, previous)
	if len(l.note) > 0 {
		b = appendRecord(b, recordNote, &pb.Entry{Data: l.note})
	}
	b = appendRecord(appendRecord(b, recordCheckpoint, checkpoint), recordHardState, hard)
	if err := s.create(l, l.reserve.takeSpare(), endFrame(b)); err != nil {
		return err
	}
	if n := len(l.segments); n > 0 {
		l.reserve.release(l.segments[n-1])
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hard = hard
	l.saved = hard
	l.checkpoint = checkpoint
	l.segments = append(l.segments, s)
	l.position = s.position()
	if kind == recordReset {
		l.resetLocked(previous)
	}
	return nil
}

// create makes the segment of the file with a name. What that holds has another salt, and does no harm.
func (s *segment) create(l *Log, name string, frame []byte) (err error) {
	if s.file, err = l.dir.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return noRoom(err)
	}
	if err = s.write(frame); err == nil {
		err = noRoom(l.dir.Rename(name, segmentName(s.number)))
	}
	if err == nil {
		err = l.syncDir()
	}
	if err != nil {
		return errors.Join(err, s.file.Close())
	}
	s.size = int64(len(frame))
	return nil
}

// DropSegment removes the oldest segment if none of its entries is above index or above the checkpoint, and reports whether it did.
func (l *Log) DropSegment(index uint64) (bool, error) {
	if len(l.segments) < 2 || l.segments[1].previous > min(index, l.checkpoint.GetMetadata().GetIndex()) {
		return false, nil
	}
	l.mu.Lock()
	if base := l.segments[1].previous; base > l.base {
		l.places = l.places[base-l.base:]
		l.base = base
	}
	l.mu.Unlock()
	return true, l.removeOldest()
}

func (l *Log) removeOldest() error {
	l.mu.Lock()
	s := l.segments[0]
	l.segments = l.segments[1:]
	l.mu.Unlock()
	return errors.Join(s.file.Close(), l.reserve.recycle(l, s))
}
