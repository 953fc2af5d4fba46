package raftlog

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// reserve is disk space that the log keeps allocated, so that it goes on when another program fills the disk: some
// behind the last frame, and two spares. A segment can be dropped once two newer ones exist, and then becomes a spare.
// So on a full disk three files take turns, and no block is freed for the other program to take.
type reserve struct {
	bytes int64   // of each part; 0 before Reserve
	ready [2]bool // the spare of that number is allocated
}

func spareName(i int) string { return fmt.Sprint("spare", i) }

// Reserve allocates size bytes for each part of the reserve, as far as the disk has room. It reports whether the
// caller should Rotate, because the newest segment cannot grow and a spare is ready.
func (l *Log) Reserve(size int64) (rotate bool) {
	r, s := &l.reserve, l.segments[len(l.segments)-1]
	r.bytes = size
	cramped := func() bool { return s.held-s.size < size/2 }
	if cramped() {
		s.held = allocate(s.file, s.size+size)
	}
	for i, ready := range r.ready {
		if ready {
			continue
		}
		f, err := l.dir.OpenFile(spareName(i), os.O_WRONLY|os.O_CREATE, 0o600)
		if err == nil { // If the disk has failed, the next write finds out.
			r.ready[i] = allocate(f, size) >= size
			_ = f.Close() // Nothing was written.
		}
	}
	return cramped() && slices.Contains(r.ready[:], true)
}

// allocate returns how much of a file is allocated. Where the file system cannot allocate ahead, it returns size.
func allocate(f *os.File, size int64) int64 {
	var err error = unix.EINTR
	for err == unix.EINTR {
		err = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size)
	}
	var st unix.Stat_t
	if errors.Is(noRoom(err), ErrNoRoom) && unix.Fstat(int(f.Fd()), &st) == nil {
		return st.Blocks * 512
	}
	return size
}

// takeSpare returns the name of the file for a new segment.
func (r *reserve) takeSpare() string {
	i := slices.Index(r.ready[:], true)
	if i < 0 {
		return "segment.new"
	}
	r.ready[i] = false
	return spareName(i)
}

// release frees what is allocated behind a finished segment, unless that needs it to be a spare later.
func (r *reserve) release(s *segment) {
	if r.bytes > 0 && s.size >= r.bytes {
		_ = s.file.Truncate(s.size + frameFixed) // Otherwise it is freed with the segment.
	}
}

// recycle makes a dropped segment a spare if one is missing, and else removes it.
func (r *reserve) recycle(l *Log, s *segment) error {
	i := slices.Index(r.ready[:], false)
	if i < 0 || r.bytes == 0 {
		return l.removeFile(segmentName(s.number))
	}
	if l.dir.Rename(segmentName(s.number), spareName(i)) != nil {
		return l.removeFile(segmentName(s.number))
	}
	r.ready[i] = max(s.held, s.size) >= r.bytes // If not, Reserve measures it.
	return l.syncDir()
}
