package client

import (
	"hash/crc32"
	"sync/atomic"
	"syscall"
)

// This file learns which programs write streams. FUSE decides at the open whether a file's writes pass the page cache,
// when their sizes are not known yet (fuse_file_write_iter in Linux). So a program's first stream goes through the
// cache, and its later files go past it.

// program is a hash of a program's name and of the access mode with which it opens files. Its low bits are 0, and so is
// an unknown one.
type program uint32

// habit is what is known of a program. It lies in the low bits of a slot.
type habit uint32

const (
	habitUnknown habit = iota
	// habitStreams: the last file that it has written beyond the DoM component was a stream.
	habitStreams
	// habitReads: it has read through a handle that was opened for a stream. That is for good, since cached reads
	// cannot be seen.
	habitReads
	habitBits = 2
)

// programNamer is Processes that tell the name of a thread's program, or nil.
type programNamer interface{ NameOf(thread uint32) []byte }

// streamers has the habits of programs. One that loses its slot has its next stream cached. The zero value knows none.
type streamers struct {
	// any says that some program has written a stream. Until then no open asks for its program.
	any    atomic.Bool
	habits [256]atomic.Uint32
	// names has a thread in its upper half, and the hash of its program's name in the lower.
	names [64]atomic.Uint64
}

// programOf identifies a thread's program, for an open with these flags of open(2).
func (s *streamers) programOf(processes Processes, thread, flags uint32) program {
	namer, ok := processes.(programNamer)
	if !ok || thread == 0 {
		return 0
	}
	slot := &s.names[thread%uint32(len(s.names))]
	named := slot.Load()
	if uint32(named>>32) != thread {
		name := namer.NameOf(thread)
		if name == nil {
			return 0
		}
		named = uint64(thread)<<32 | uint64(crc32.ChecksumIEEE(name))
		slot.Store(named)
	}
	return program(uint32(named)+flags&syscall.O_ACCMODE) << habitBits
}

func (s *streamers) slot(p program) *atomic.Uint32 {
	return &s.habits[p>>habitBits%program(len(s.habits))]
}

func (s *streamers) has(p program, h habit) bool { return s.slot(p).Load() == uint32(p)|uint32(h) }

// learn notes a habit of a program, which may be unknown.
func (s *streamers) learn(p program, h habit) {
	if p != 0 && !s.has(p, habitReads) {
		s.slot(p).Store(uint32(p) | uint32(h))
		s.any.Store(true)
	}
}

// ExpectsStream reports whether a thread is likely to write a stream into an empty file that it opens with these flags
// of open(2).
func (c *Client) ExpectsStream(thread, flags uint32) bool {
	s := &c.streamers
	return writable(flags) && s.any.Load() && s.has(s.programOf(processesOf(c.kernel.Load()), thread, flags), habitStreams)
}

// noteProgram makes the handle teach the habit of its opener's program, and returns that program.
func (h *Handle) noteProgram() program {
	if h.program.Load() == 0 {
		h.program.Store(uint32(h.c.streamers.programOf(processesOf(h.c.kernel.Load()), h.thread, h.access)))
	}
	return program(h.program.Load())
}

// teachHabit follows a read or a close. Files that stay on the MDT tell nothing: jobs write such files beside their
// streams.
func (h *Handle) teachHabit() {
	switch p, file := program(h.program.Load()), h.in.file; {
	case p == 0:
	case h.bytesRead.Load() > 0:
		h.c.streamers.learn(p, habitReads)
	case !file.AllOnMDT() && file.Size() <= uint64(h.c.params.streamCached.Load()):
		h.c.streamers.learn(p, habitUnknown)
	}
}
