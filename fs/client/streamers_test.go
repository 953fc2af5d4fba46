package client

import (
	"syscall"
	"testing"
)

// namedThreads has the program of each thread.
type namedThreads struct {
	Processes
	names map[uint32][]byte
}

func (n namedThreads) NameOf(thread uint32) []byte { return n.names[thread] }

func TestHabitsBelongToPrograms(t *testing.T) {
	threads := namedThreads{names: map[uint32][]byte{1: []byte("ior"), 2: []byte("ior"), 3: []byte("cc")}}
	var s streamers
	writer := s.programOf(threads, 1, syscall.O_WRONLY)
	s.learn(writer, habitStreams)
	s.learn(s.programOf(threads, 4, syscall.O_WRONLY), habitStreams)
	for _, c := range []struct {
		name          string
		thread, flags uint32
		streams       bool
	}{
		{"another task of the program", 2, syscall.O_WRONLY | syscall.O_CREAT, true},
		{"another access mode", 1, syscall.O_RDWR, false},
		{"another program", 3, syscall.O_WRONLY, false},
		{"a thread that cannot be seen", 4, syscall.O_WRONLY, false},
	} {
		if got := s.has(s.programOf(threads, c.thread, c.flags), habitStreams); got != c.streams {
			t.Errorf("%s is expected to stream: %v", c.name, got)
		}
	}
	s.learn(writer, habitReads)
	s.learn(writer, habitStreams)
	if s.has(writer, habitStreams) {
		t.Error("a program that reads its streams back loses the page cache again")
	}
}
