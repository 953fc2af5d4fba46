package writeback

import (
	"sync/atomic"

	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
)

// This file stops deferring creates under Options.UntilClose while a directory gets large files. A deferred file that outgrows the
// MDT takes a batch and an open, where one create would do.

// outgrownInARow is after how many such files the next create is an ordinary one.
const outgrownInARow = 2

// sizeTrend counts the latest new files of a directory that have outgrown the MDT. Its methods take nil for no trend.
type sizeTrend struct{ outgrown atomic.Int64 }

// trendOf may give several directories the same one. It returns nil without Options.UntilClose.
func (c *Cache) trendOf(dir fid.FID) *sizeTrend {
	if c == nil || !c.o.UntilClose {
		return nil
	}
	return &c.trends[dir.Ino()%uint64(len(c.trends))]
}

func (t *sizeTrend) expectsLarge() bool { return t != nil && t.outgrown.Load() >= outgrownInARow }

// closed takes the handle of a new file, which is nil if that has stayed deferred.
func (t *sizeTrend) closed(h *client.Handle) {
	switch {
	case t == nil:
	case h != nil && !h.AllOnMDT():
		t.outgrown.Add(1)
	default:
		t.outgrown.Store(0)
	}
}
