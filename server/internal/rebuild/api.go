package rebuild

import (
	"context"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/osp"
)

// This file has the methods that only pass a call on to a part.

// SetPools tells the file system's pools.
func (h *Healer) SetPools(pools []layout.Pool) {
	h.osts.setPools(pools)
}

// Unrepairable returns the files that Status counts as such.
func (h *Healer) Unrepairable() (files []fid.FID) {
	return h.queue.unrepairableFiles()
}

// PauseSettling keeps write-pending files so until resume is called. Only one caller may pause at a time.
func (h *Healer) PauseSettling() (resume func()) {
	return h.mirrors.pauseSettling()
}

// Unaligned lists the files whose copies may differ in a pending snapshot: the write-pending ones that had a writer at
// the cut, or need verification. PauseSettling must have been called before the cut.
func (h *Healer) Unaligned(ctx context.Context, cut *Cut, written []fid.FID) (files []fid.FID, err error) {
	return h.mirrors.unaligned(ctx, cut, written)
}

// Align makes the copies of files equal in a pending snapshot. It waits for a step that is running on a file.
func (h *Healer) Align(ctx context.Context, cut *Cut, files []fid.FID) error {
	return h.mirrors.alignFiles(ctx, cut, files)
}

// Drain moves all objects off an OST, as far as it can. Those of an OST that is down are made from other copies.
// Precondition: the OST takes no new objects, and no other Drain of it runs.
func (h *Healer) Drain(ctx context.Context, ost layout.OSTIndex, name string) (Moved, error) {
	return h.balancer.drain(ctx, ost, name)
}

// Rebalance moves objects until the active OSTs are equally full, as far as pools and failure domains allow. disks has
// wirepb.Target.Disk of each OST.
// Precondition: no other Rebalance runs.
func (h *Healer) Rebalance(ctx context.Context, disks map[layout.OSTIndex]uint64) (Moved, error) {
	return h.balancer.rebalance(ctx, disks)
}

// Orphans returns the result of the last scan, without waiting.
func (h *Healer) Orphans() Orphans {
	return h.restorer.orphans()
}

// Reattach gives files their kept objects back and brings Orphans up to date, unless nothing has changed since it has.
func (h *Healer) Reattach(ctx context.Context) error {
	return h.restorer.reattach(ctx)
}

// Claim is osp.Options.Claim. Ranges on OSTs that are down stay kept.
func (h *Healer) Claim(_ context.Context, destroy bool, settle func(r osp.Kept, used []uint64) error) error {
	return h.restorer.claim(h.ctx, destroy, settle)
}

// CountOrphans counts all objects with data on an OST that no file lists, whether they are in a kept range or not.
// It reads all inodes. Precondition: the OST is up.
func (h *Healer) CountOrphans(ctx context.Context, ost layout.OSTIndex) (n int, err error) {
	return h.restorer.countOrphans(ctx, ost)
}
