package rebuild

import (
	"log/slog"
	"sync/atomic"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
	"golang.org/x/sync/semaphore"
)

// restorerOptions is what a restorer needs.
type restorerOptions struct {
	files   *heal.Files
	objects *osp.Set
	osts    *ostTable
	copier  *copier
	// retryNow is that of the job queue.
	retryNow func(fid.FID)
	epochs   func() []fid.Epoch
	nameOf   func(fid.FID) string
	log      *slog.Logger
}

// restorer makes layouts and objects agree again after the MDT was restored or an OST was rolled back. It reattaches
// orphans (orphans.go), elects the newest copies (restored.go), and decides on outdated objects (accept.go).
type restorer struct {
	restorerOptions
	turn   *semaphore.Weighted // held for a scan, and while its result is acted on
	last   *orphanScope        // of the last complete scan; guarded by turn
	result atomic.Pointer[Orphans]
}

func newRestorer(o restorerOptions) *restorer {
	rs := &restorer{restorerOptions: o, turn: semaphore.NewWeighted(1)}
	rs.result.Store(&Orphans{})
	return rs
}
