package lov_test

import (
	"errors"
	"testing"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
)

// A size that the client keeps after a partial change would be reported to the MDT as exact.
func TestChangeThatFailsOnOneStripeLeavesTheSizeToTheOSTs(t *testing.T) {
	for op, change := range map[wire.Op]func(*lov.File) error{
		wire.OpFallocate: func(f *lov.File) error { return f.Fallocate(bg, 0, 0, 1<<20, now()) },
		wire.OpPunch:     func(f *lov.File) error { return f.Truncate(bg, 1<<20, now()) },
	} {
		for failing := range 2 {
			w := newWorld(t, worldOptions{osts: 2, grant: 1 << 30})
			f := w.open(t, 2, layout.MinStripeSize)
			full := func(r *rpc.Request) error {
				if r.Op == op {
					return status.NoSpace
				}
				return nil
			}
			w.osts[failing].fail.Store(&full)
			if err := change(f); !errors.Is(err, status.NoSpace) || f.Losses() == 0 {
				t.Errorf("%v with OST %d full: error %v, and the size was doubted %d times", op, failing, err, f.Losses())
			}
		}
	}
}
