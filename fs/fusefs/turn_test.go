package fusefs

import (
	"testing"
	"testing/synctest"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/internal/base/handover"
)

// Time stands still here, so no reader is started by the timer.
func TestWhenATurnIsHandedOn(t *testing.T) {
	for _, c := range []struct {
		name          string
		opcode, size  uint32
		alone         bool
		took, waiting int // readers started by then
	}{
		{"a lookup, when it waits", kernelLookup, 0, false, 0, 1},
		{"a small write, when it waits", kernelWrite, bufferAlign, false, 0, 1},
		{"a read, at once", kernelRead, bufferAlign, false, 1, 1},
		{"a listing, at once", kernelReaddir, 0, false, 1, 1},
		{"a large write of a lone task, at once", kernelWrite, maxWrite, true, 1, 1},
		{"a create of a lone task, never", kernelCreate, 0, true, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var s turns
				s.init(func(*reader) {}, func() bool { return false }, nil)
				s.most, s.readers = 1, 1
				if c.alone {
					s.run = aloneAfter
				}
				b := newBuffers()
				b.in[0] = b.smallIn[:]
				*requestOf[fuse.ReadIn](b) = fuse.ReadIn{InHeader: fuse.InHeader{Opcode: c.opcode}, Size: c.size}
				if s.took(&reader{b: b}); s.readers != c.took {
					t.Errorf("%d readers started before the request, want %d", s.readers, c.took)
				}
				w := watcher{turns: &s}
				w.start()
				defer w.close()
				ctx := w.begin(b.cancel, 0)
				if ctx.Done(); s.readers != c.took {
					t.Error("Done has started a reader")
				}
				handover.WillWait(ctx)
				if handover.WillWait(ctx); s.readers != c.waiting {
					t.Errorf("%d readers started when it waits, want %d", s.readers, c.waiting)
				}
			})
		})
	}
}
