package rebuild

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/huge"
	"github.com/strakefs/strake/server/internal/heal"
)

// fileJobs is what a copier needs of the job queue.
type fileJobs interface {
	writerWaitsFor(fid.FID) bool
	noteFence(f fid.FID, fence uint32)
}

// copierOptions is what a copier needs.
type copierOptions struct {
	files *heal.Files
	osts  *ostTable
	jobs  fileJobs
	// pace is for the passes that yield to applications.
	pace   *pacer
	epochs func() []fid.Epoch
	// storesPositions is that of osp.Set.
	storesPositions func() bool
	log             eventLog
	counters        copyCounters
}

// copier makes passes, which copy, compare or compute objects range by range, and has what they share. Its caller
// chooses the objects, and enters the result into the layout once confirm has accepted the pass.
type copier struct {
	copierOptions
	// express is for the passes that must not wait behind a rebuild.
	express *pacer
	direct  atomic.Int64  // the parameter rebuild_direct
	holds   atomic.Uint64 // the number of the last hold
	buffers sync.Pool

	mu       sync.Mutex
	repaired map[string]uint64 // blocks by OST; guarded by mu
}

func newCopier(o copierOptions) *copier {
	cp := &copier{copierOptions: o, express: newPacer(defaultThreads), repaired: map[string]uint64{}}
	memory := new(huge.Source)
	cp.buffers.New = func() any { return (*[rangeBytes]byte)(memory.Make(rangeBytes)) }
	return cp
}

// repairedBlocks returns the counts of countRepair.
func (cp *copier) repairedBlocks() map[string]uint64 {
	cp.mu.Lock()
	defer cp.mu.Unlock()
	return maps.Clone(cp.repaired)
}

// countRepair counts blocks that were rewritten on an OST.
func (cp *copier) countRepair(target string, blocks int64) {
	cp.counters.repaired.Add(blocks)
	cp.mu.Lock()
	defer cp.mu.Unlock()
	cp.repaired[target] += uint64(blocks)
}
