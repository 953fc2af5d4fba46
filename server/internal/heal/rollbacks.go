package heal

import (
	"maps"
	"sync/atomic"

	"github.com/strakefs/strake/fs/layout"
)

// rollbackCounts has, for each OST, how often Files.Withdraw has begun. A map that was stored is never changed, so Files can share it.
type rollbackCounts map[layout.OSTIndex]uint64

// rollbacks has the present rollbackCounts.
type rollbacks struct {
	counts atomic.Pointer[rollbackCounts]
}

func (r *rollbacks) load() rollbackCounts {
	if counts := r.counts.Load(); counts != nil {
		return *counts
	}
	return nil
}

func (r *rollbacks) note(ost layout.OSTIndex) {
	for {
		was := r.counts.Load()
		now := rollbackCounts{}
		if was != nil {
			maps.Copy(now, *was)
		}
		now[ost]++
		if r.counts.CompareAndSwap(was, &now) {
			return
		}
	}
}

// RolledBackSince reports whether the MDT has learnt of a rollback of an OST between the reading of earlier and that of file. The OST may
// then lack what was written to it after the reading of earlier, even if it has committed that.
func (file *File) RolledBackSince(earlier *File, ost layout.OSTIndex) bool {
	return file.rollbacks[ost] != earlier.rollbacks[ost]
}
