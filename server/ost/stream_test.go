package ost

import (
	"testing"

	"github.com/strakefs/strake/store"
)

// streamed notes how it was written last.
type streamed struct {
	store.Object
	stream bool
}

func (s *streamed) WriteAt([]byte, int64) error  { s.stream = false; return nil }
func (s *streamed) StreamAt([]byte, int64) error { s.stream = true; return nil }

func TestOnlyLargeWritesOfLongObjectsAreStreams(t *testing.T) {
	var o OST
	o.cachedMiB.Store(2)
	for _, c := range []struct {
		object, off, size int64
		stream            bool
	}{
		{0, 2<<20 - 1, streamBytes, false}, {0, 2 << 20, streamBytes - 1, false}, {0, 2 << 20, streamBytes, true},
		{2 << 20, 0, streamBytes, false}, {2<<20 + 1, 0, streamBytes - 1, false}, {2<<20 + 1, 0, streamBytes, true},
	} {
		h := &streamed{stream: !c.stream}
		if err := o.writeFile(h, c.object, make([]byte, c.size), c.off); err != nil || h.stream != c.stream {
			t.Errorf("%+v: stream %v, %v", c, h.stream, err)
		}
	}
}
