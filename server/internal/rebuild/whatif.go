package rebuild

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
)

// This file tells what it would mean to stop some OSTs.

// serves reports whether clients can use the OST now. One that is in recovery is up, and keeps them waiting.
func (o ostState) serves() bool { return o.up && !o.expected && !o.deactivated }

// Serves reports whether clients could use an OST a moment ago, and whether it takes new objects.
func (h *Healer) Serves(ost layout.OSTIndex) (serves, open bool) {
	o := h.osts.view.Load().osts[ost]
	return o.serves(), o.open
}

// UnusableWithout counts the files that would have a stripe without a usable copy if the OSTs were down. It takes as
// long as a recount.
func (h *Healer) UnusableWithout(ctx context.Context, osts []layout.OSTIndex) (uint64, error) {
	now := h.osts.refresh()
	then := &view{osts: maps.Clone(now.osts), pools: now.pools}
	for ost, o := range then.osts {
		o.up = o.serves() && !slices.Contains(osts, ost)
		then.osts[ost] = o
	}
	return h.counter.countUnusable(ctx, then)
}

// Unverified counts the files with a copy in sync on one of the OSTs whose copies wait for a comparison or a repair.
// Such a copy may be the only one with the right bytes.
func (h *Healer) Unverified(ctx context.Context, osts []layout.OSTIndex) (uint64, error) {
	v, unverified := h.osts.refresh(), map[fid.FID]bool{}
	look := func(f fid.FID, damaged bool) {
		file, err := h.o.Files.File(f)
		if err != nil || !file.Layout.HasCopies() || !(damaged || situation{view: v, file: file}.needsVerification()) {
			return
		}
		for c := range file.Layout.Objects {
			if inSync(c) && slices.Contains(osts, c.OST) {
				unverified[f] = true
			}
		}
	}
	for _, f := range h.queue.awaitingRepair() {
		look(f, true)
	}
	err := eachQueued(ctx, h.o.Files, func(f fid.FID) { look(f, false) })
	return uint64(len(unverified)), err
}

// OnlyOn counts the files that have a stripe whose copies in sync all lie on the given OSTs. It takes as long as a
// recount.
func (h *Healer) OnlyOn(ctx context.Context, osts []layout.OSTIndex) (uint64, error) {
	now := h.osts.refresh()
	count := func(down []layout.OSTIndex) (uint64, error) {
		then := &view{osts: maps.Clone(now.osts), pools: now.pools}
		for ost, o := range then.osts {
			o.up = !slices.Contains(down, ost)
			then.osts[ost] = o
		}
		return h.counter.countUnusable(ctx, then)
	}
	anyhow, err := count(nil)
	without, other := count(osts)
	return without - min(without, anyhow), cmp.Or(err, other)
}
