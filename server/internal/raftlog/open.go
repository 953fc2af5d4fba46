package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	pb "go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"
)

// Open reads and verifies the log of a directory, and overwrites a torn frame with a seal. A log that is missing counts as ErrDamaged.
func Open(dir string) (*Log, error) {
	l, err := open(dir, os.O_RDWR)
	if err != nil {
		return nil, err
	}
	s := l.segments[len(l.segments)-1]
	s.seal(s.size) // Truncating would give up the reserve.
	if err := errors.Join(s.file.Sync(), l.syncDir()); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// OpenToRead is Open that changes nothing.
func OpenToRead(dir string) (*Log, error) { return open(dir, os.O_RDONLY) }

func open(dir string, flag int) (*Log, error) {
	l, numbers, err := openDir(dir)
	if err != nil {
		return nil, err
	}
	for i, n := range numbers {
		s := &segment{number: n}
		if s.file, err = l.dir.OpenFile(segmentName(n), flag, 0); err != nil {
			return nil, errors.Join(err, l.Close())
		}
		l.segments = append(l.segments, s)
		b, err := readFromDisk(s.file)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("%w: %w", ErrUnreadable, err), l.Close())
		}
		if err = l.loadFrames(s, b); err == nil && n != numbers[0]+uint64(i) {
			err = errors.New("the segment before it is missing")
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("%w: %s: %w", ErrDamaged, s.file.Name(), err), l.Close())
		}
	}
	if at, commit := l.checkpoint.GetMetadata().GetIndex(), l.saved.GetCommit(); l.checkpoint == nil || l.base > at || at > commit || commit > l.lastLocked() {
		return nil, errors.Join(fmt.Errorf("%w: segments are missing from %s", ErrDamaged, dir), l.Close())
	}
	l.hard = l.saved
	return l, nil
}

// openDir returns a Log without segments, and the numbers of those in its directory.
func openDir(path string) (*Log, []uint64, error) {
	dir, err := os.OpenRoot(path)
	if err != nil {
		return nil, nil, err
	}
	numbers, err := segmentNumbers(dir.FS())
	if err != nil {
		return nil, nil, errors.Join(err, dir.Close())
	}
	return &Log{dir: dir}, numbers, nil
}

func segmentNumbers(dir fs.FS) (numbers []uint64, err error) {
	files, err := fs.ReadDir(dir, ".")
	for _, f := range files {
		if n, bad := strconv.ParseUint(strings.TrimSuffix(f.Name(), ".log"), 16, 64); bad == nil && f.Name() == segmentName(n) {
			numbers = append(numbers, n)
		}
	}
	return numbers, err
}

// readFromDisk reads a segment past the page cache, which after a kill or a failed flush shows frames that a loss of
// power would take away.
func readFromDisk(f *os.File) ([]byte, error) {
	_ = f.Sync() // This one may report a failed write of an earlier run, which nobody was told was durable.
	if err := f.Sync(); err != nil && !errors.Is(err, unix.EROFS) && !errors.Is(err, unix.EINVAL) {
		return nil, err
	}
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) // Not every file system has a cache.
	return io.ReadAll(f)
}

func (l *Log) loadFrames(s *segment, b []byte) error {
	copy(s.salt[:], b)
	for {
		records, ok := parseFrame(b[s.size:], s.salt)
		if !ok || len(records) == 0 {
			break
		}
		for s.size += frameFixed; len(records) > 0; {
			kind, body, ok := parseRecord(records)
			size := recordFixed + len(body)
			if !ok || !l.loadRecord(kind, body, place{segment: s, offset: uint32(s.size), size: uint32(size)}) {
				return fmt.Errorf("the record at offset %d does not fit those before it", s.size)
			}
			records = records[size:]
			s.size = s.size + int64(size)
			if kind == recordHardState { // It is the last record of its frame.
				l.position = s.position()
			}
		}
	}
	if s.size == 0 || hasLaterFrame(b[s.size:], s.salt) {
		return fmt.Errorf("the frame at offset %d fails its checksum", s.size)
	}
	return nil
}

func (l *Log) loadRecord(kind byte, body []byte, p place) bool {
	switch kind {
	case recordHardState:
		l.saved = new(pb.HardState)
		return proto.Unmarshal(body, l.saved) == nil
	case recordCheckpoint:
		l.checkpoint = new(pb.Snapshot)
		return l.places != nil && proto.Unmarshal(body, l.checkpoint) == nil
	}
	e := new(pb.Entry)
	if proto.Unmarshal(body, e) != nil {
		return false
	}
	switch {
	case kind == recordNote:
		l.note = e.Data
		return true
	case kind == recordEntry && l.places != nil && e.GetIndex() <= l.lastLocked()+1:
		p.term = e.GetTerm()
		l.enterLocked(e, p)
		return true
	case kind == recordReset, kind == recordPrevious && l.places == nil:
		l.resetLocked(e)
	case kind != recordPrevious:
		return false
	}
	p.segment.previous = e.GetIndex()
	return e.GetIndex() == l.lastLocked() && e.GetTerm() == l.places[len(l.places)-1].term
}

// Salvage calls fn for the entries of all intact frames, in the order in which they were written. Some may have been
// replaced by later ones, and any may be missing.
func Salvage(dir string, fn func(*pb.Entry)) error {
	numbers, err := segmentNumbers(os.DirFS(dir))
	if err != nil {
		return err
	}
	for _, n := range numbers {
		b, err := os.ReadFile(filepath.Join(dir, segmentName(n)))
		if err != nil && !errors.Is(err, os.ErrNotExist) { // An open log may just have dropped it.
			return fmt.Errorf("%w: %w", ErrUnreadable, err)
		}
		var s salt
		copy(s[:], b)
		for at := bytes.Index(b, s[:]); at >= 0; at = bytes.Index(b, s[:]) {
			records, _ := parseFrame(b[at:], s)
			b = b[at+saltBytes+len(records):]
			for kind, body, ok := parseRecord(records); ok; kind, body, ok = parseRecord(records) {
				records = records[recordFixed+len(body):]
				if e := new(pb.Entry); kind == recordEntry && proto.Unmarshal(body, e) == nil {
					fn(e)
				}
			}
		}
	}
	return nil
}
