package ofd

import (
	"testing"

	"github.com/strakefs/strake/store"
)

// streamed notes how it was used last.
type streamed struct {
	store.Object
	stream bool
}

func (s *streamed) WriteAt([]byte, int64) error  { s.stream = false; return nil }
func (s *streamed) StreamAt([]byte, int64) error { s.stream = true; return nil }

func (s *streamed) ReadAt([]byte, int64) (int, error)       { s.stream = false; return 0, nil }
func (s *streamed) ReadStreamAt([]byte, int64) (int, error) { s.stream = true; return 0, nil }

func TestOnlyLargeReadsOfALongObjectsOnlyReaderAreStreams(t *testing.T) {
	h := new(streamed)
	ob := &Object{file: h}
	for _, c := range []struct {
		client       uint32
		object, size int64
		stream       bool
	}{
		{1, 32 << 20, streamBytes, false}, {1, 33 << 20, streamBytes - 1, false}, {0, 32<<20 + 1, streamBytes, true}, {0, 33 << 20, streamBytes, true},
		{0, 2 << 20, 1<<20 - 1, false}, {0, 2 << 20, 1 << 20, true}, {1, 33 << 20, streamBytes, false}, {0, 33 << 20, streamBytes, false},
	} {
		h.stream = !c.stream
		ob.size.Store(c.object)
		if _, err := readFile(ob, c.client, make([]byte, c.size), 0, 32); err != nil || h.stream != c.stream {
			t.Errorf("%+v: stream %v, %v", c, h.stream, err)
		}
	}
}

func TestOnlyLargeWritesOfLongObjectsAreStreams(t *testing.T) {
	for _, c := range []struct {
		object, off, size int64
		stream            bool
	}{
		{0, 4<<20 - 1, streamBytes, false}, {0, 4 << 20, streamBytes - 1, false}, {0, 4 << 20, streamBytes, true},
		{4 << 20, 0, streamBytes, false}, {4<<20 + 1, 0, streamBytes - 1, false}, {4<<20 + 1, 0, streamBytes, true},
		{0, 0, 512<<10 - 1, false}, {0, 0, 512 << 10, true},
	} {
		h := &streamed{stream: !c.stream}
		if err := writeFile(h, c.object, make([]byte, c.size), c.off, 4); err != nil || h.stream != c.stream {
			t.Errorf("%+v: stream %v, %v", c, h.stream, err)
		}
	}
}
