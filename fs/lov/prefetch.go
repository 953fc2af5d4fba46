package lov

import (
	"context"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/osc"
)

// Prefetch begins to read the first size bytes of a file's stripes into the cache, for an open that is expected soon, and ends the use of the File.
// It waits for locks, and stops when wanted reports false. The bytes lie under their objects' locks, so any File of the same objects finds them.
// Precondition: the File is new, and does not follow its layout.
func (f *File) Prefetch(ctx context.Context, size uint64, wanted func() bool) {
	f.objMu.Lock()
	f.viewParts.close() // The prefix is not read here.
	f.objMu.Unlock()
	v, limits := f.view.Load(), f.set.limits.Load()
	if limits == nil || v.ready() != nil {
		return
	}
	for i := range v.stripes {
		sl := &v.stripes[i]
		e := sl.extentOf(extent.Extent{End: size})
		if e.Empty() {
			continue
		}
		o := sl.reader(e.Start)
		if o == nil || o.Prefetch(ctx, e, limits.Max, wanted) != osc.AheadStarted {
			return
		}
	}
}
