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

func TestOnlyLargeWritesFarIntoAnObjectAreStreams(t *testing.T) {
	var o OST
	o.cachedMiB.Store(2)
	for _, c := range []struct {
		off, size int64
		stream    bool
	}{{2<<20 - 1, streamBytes, false}, {2 << 20, streamBytes - 1, false}, {2 << 20, streamBytes, true}} {
		h := &streamed{stream: !c.stream}
		if err := o.writeFile(h, make([]byte, c.size), c.off); err != nil || h.stream != c.stream {
			t.Errorf("%+v: stream %v, %v", c, h.stream, err)
		}
	}
}
