package osc

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/base/handover"
)

// postponedMax bounds the bytes of a mount's postponed writes. It is a quarter of the default for dirty data.
const postponedMax = 64 << 20

// postponed has the WRITEs of mapped pages that the kernel has had its reply to, and that are not yet dirty data under a lock.
// The kernel counts their pages as clean, so whatever it would have kept waiting for such a WRITE has to wait here.
type postponed struct {
	bytes atomic.Int64 // changed under mu

	mu    sync.Mutex
	files map[fid.FID][]*postponedWrite // oldest first; guarded by mu
}

type postponedWrite struct {
	extent extent.Extent
	done   chan struct{}
}

// Postpone enters a WRITE of the mapped pages in e, before the kernel gets its reply. The caller calls write in a goroutine. It waits for
// earlier postponed writes of these pages, and then runs fn. write is nil if the mount has too many such bytes.
func (k *Kernel) Postpone(f fid.FID, e extent.Extent, fn func()) (write func()) {
	p := &k.postponed
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.bytes.Load()+int64(e.Len()) > postponedMax {
		return nil
	}
	if p.files == nil {
		p.files = map[fid.FID][]*postponedWrite{}
	}
	earlier := p.overlappingLocked(f, e)
	w := &postponedWrite{extent: e, done: make(chan struct{})}
	p.files[f] = append(p.files[f], w)
	p.bytes.Add(int64(e.Len()))
	return func() {
		for _, done := range earlier {
			<-done
		}
		fn()
		p.remove(f, w)
	}
}

func (p *postponed) remove(f fid.FID, w *postponedWrite) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.files[f] = slices.DeleteFunc(p.files[f], func(other *postponedWrite) bool { return other == w })
	if len(p.files[f]) == 0 {
		delete(p.files, f)
	}
	p.bytes.Add(-int64(w.extent.Len()))
	close(w.done)
}

func (p *postponed) overlappingLocked(f fid.FID, e extent.Extent) (done []chan struct{}) {
	for _, w := range p.files[f] {
		if w.extent.Overlaps(e) {
			done = append(done, w.done)
		}
	}
	return done
}

// HasPostponed reports whether a file has postponed writes.
func (k *Kernel) HasPostponed(f fid.FID) bool {
	p := &k.postponed
	if p.bytes.Load() == 0 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.files[f]) > 0
}

// AwaitPostponed waits for the writes into e that are postponed now. Its error is ctx's.
func (k *Kernel) AwaitPostponed(ctx context.Context, f fid.FID, e extent.Extent) error {
	p := &k.postponed
	if p.bytes.Load() == 0 {
		return nil
	}
	p.mu.Lock()
	writes := p.overlappingLocked(f, e)
	p.mu.Unlock()
	for _, done := range writes {
		if err := handover.Await(ctx, done); err != nil {
			return err
		}
	}
	return nil
}
