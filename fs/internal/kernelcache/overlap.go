package kernelcache

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/strakefs/strake/fs/extent"
)

// This file keeps the write-back of a mapped page from undoing a write past the page cache.
//
// The kernel drops the pages before such a write, but a page fault can bring one back, with the old bytes, before the WRITE is served. A store then
// makes the kernel write that whole page. So a mapped WRITE leaves out the bytes of such writes that are under way, which end only after they have
// dropped their pages again. A write past the page cache in turn waits for the mapped WRITEs that began before it.

// awaitRivals waits until the mapped WRITEs that began before a write past the page cache have ended. The error is ctx's.
func (t *writeTable) awaitRivals(ctx context.Context, node uint64, w *writing) error {
	if len(w.rivals) == 0 {
		return nil
	}
	return pollUntil(ctx, func() bool {
		return !t.anyOf(node, func(v *writing) bool { return slices.Contains(w.rivals, v) })
	})
}

// writeAroundRivals executes a mapped WRITE without the bytes of the writes past the page cache that began before it.
func writeAroundRivals(w *writing, plan WritePlan, write func(WritePlan) (WriteResult, error)) (WriteResult, error) {
	data := bytes.Join(plan.Data, nil)
	for _, e := range uncovered(w) {
		part := plan
		part.Offset = e.Start
		part.Data = [][]byte{data[e.Start-plan.Offset : e.End-plan.Offset]}
		if _, err := write(part); err != nil {
			return WriteResult{Offset: plan.Offset}, err
		}
	}
	return WriteResult{Offset: plan.Offset, Count: len(data)}, nil
}

// uncovered lists the ranges of a WRITE that none of its rivals writes.
func uncovered(w *writing) (list []extent.Extent) {
	rivals := slices.SortedFunc(slices.Values(w.rivals), func(a, b *writing) int { return cmp.Compare(a.off, b.off) })
	from := w.off
	for _, rival := range rivals {
		if rival.off > from {
			list = append(list, extent.Extent{Start: uint64(from), End: uint64(rival.off)})
		}
		from = max(from, rival.end)
	}
	if from < w.end {
		list = append(list, extent.Extent{Start: uint64(from), End: uint64(w.end)})
	}
	return list
}
