package rebuild

import (
	"context"
	"maps"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/heal"
)

// This file tells what it would mean to stop some OSTs.

// serves reports whether clients can use the OST now. One that is in recovery is up, and keeps them waiting.
func (o ostState) serves() bool { return o.up && !o.expected && !o.deactivated }

// Serves reports whether clients could use an OST a moment ago, and whether it takes new objects.
func (h *Healer) Serves(ost layout.OSTIndex) (serves, open bool) {
	o := h.view.Load().osts[ost]
	return o.serves(), o.open
}

// UnusableWithout counts the files that would have a stripe without a usable copy if the OSTs were down. It takes as long as a census.
func (h *Healer) UnusableWithout(ctx context.Context, osts []layout.OSTIndex) (uint64, error) {
	now := h.refresh()
	then := &view{osts: maps.Clone(now.osts), pools: now.pools}
	for ost, o := range then.osts {
		o.up = o.serves() && !slices.Contains(osts, ost)
		then.osts[ost] = o
	}
	return h.countUnusable(ctx, then)
}

// countUnusable counts the files that have a stripe without a usable copy in a view.
func (h *Healer) countUnusable(ctx context.Context, then *view) (uint64, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var c *census
	err := h.o.Files.Count(ctx, func() heal.Counter {
		c = newCensus(then)
		return c
	})
	if err != nil {
		return 0, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return unsigned(c.byCopies[0]), nil
}

// Unverified counts the files with a copy in sync on one of the OSTs whose copies wait for a comparison or a repair. Such a copy may
// be the only one with the right bytes.
func (h *Healer) Unverified(ctx context.Context, osts []layout.OSTIndex) (uint64, error) {
	v, unverified := h.refresh(), map[fid.FID]bool{}
	look := func(f fid.FID, damaged bool) {
		file, err := h.o.Files.File(f)
		if err != nil || !file.Layout.HasCopies() || !(damaged || situation{view: v, file: file}.doubted()) {
			return
		}
		for c := range file.Layout.Objects {
			if inSync(c) && slices.Contains(osts, c.OST) {
				unverified[f] = true
			}
		}
	}
	for _, f := range h.awaitingRepair() {
		look(f, true)
	}
	err := h.eachQueued(ctx, func(f fid.FID) { look(f, false) })
	return uint64(len(unverified)), err
}

// awaitingRepair lists the damaged files, but for those that no copy can mend.
func (h *Healer) awaitingRepair() (files []fid.FID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for f, j := range h.jobs {
		if _, hopeless := h.unrepairable[j]; j.damaged && !hopeless {
			files = append(files, f)
		}
	}
	return files
}
