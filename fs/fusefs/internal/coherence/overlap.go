package coherence

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/status"
)

// This file keeps the write-back of a mapped page from undoing an overwrite, which is a write past the page cache that is no append.
//
// The kernel drops the pages before an overwrite, but a page fault can bring one back, with the old bytes, before the WRITE is executed. A store then
// makes the kernel write that whole page. So:
//
//   - An overwrite waits for the mapped WRITEs that began before it, and ends only after it has dropped its pages again.
//   - A mapped WRITE that begins meanwhile leaves out the overwrite's bytes.
//   - A READ that ends meanwhile waits until the overwrite is executed, and reads again. Its pages have the new bytes, so nothing is left out of them:
//     a store there may be an answer to those bytes.

// overwrite is the state of a WRITE that is one. Its lists are guarded by the mutex of the WRITE's shard.
type overwrite struct {
	// earlier are the mapped WRITEs of the same bytes that began before it.
	earlier []*writing
	// executed says that READs find its bytes, or that it has failed.
	executed atomic.Bool
	// refilled has the pages that were read since.
	refilled []extent.Extent
	// leftOut says that a mapped WRITE has left some of its bytes out.
	leftOut atomic.Bool
}

func (w *writing) bytes() extent.Extent {
	return extent.Extent{Start: uint64(w.off), End: uint64(w.end)}
}

// meetLocked notes what a WRITE that begins has to do about one that is under way.
func (w *writing) meetLocked(other *writing) {
	both := w.bytes().Intersect(other.bytes())
	switch {
	case both.Empty():
	case w.overwrites && other.mapped:
		w.earlier = append(w.earlier, other)
	case w.mapped && other.overwrites:
		stale := without(both, other.refilled)
		w.leaveOut = append(w.leaveOut, stale...)
		if len(stale) > 0 {
			other.leftOut.Store(true)
		}
	}
}

// without lists the parts of e that are in none of holes.
func without(e extent.Extent, holes []extent.Extent) (rest []extent.Extent) {
	from := e.Start
	for _, hole := range slices.SortedFunc(slices.Values(holes), func(a, b extent.Extent) int { return cmp.Compare(a.Start, b.Start) }) {
		if end := min(hole.Start, e.End); end > from {
			rest = append(rest, extent.Extent{Start: from, End: end})
		}
		from = max(from, hole.End)
	}
	if from < e.End {
		rest = append(rest, extent.Extent{Start: from, End: e.End})
	}
	return rest
}

// refill notes that pages are going to be read again after the executed overwrites that overlap them. It returns whether any of those were not noted
// yet, and an overwrite that has still to be executed, nil if there is none.
func (t *writeTable) refill(node uint64, pages extent.Extent, noted *[]*writing) (again bool, pending *writing) {
	s := &t.shards[node%64]
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.m[node] {
		if !w.overwrites || !w.bytes().Overlaps(pages) || slices.Contains(*noted, w) {
			continue
		}
		if !w.executed.Load() {
			return true, w
		}
		again = true
		*noted = append(*noted, w)
		if !slices.Contains(w.refilled, pages) {
			w.refilled = append(w.refilled, pages)
		}
	}
	return again, nil
}

// readAfterOverwrites is h.Read for a READ into the page cache. The pages have the bytes of each overwrite that is under way when it returns.
func (t *writeTable) readAfterOverwrites(ctx context.Context, h File, in *fuse.ReadIn, buf []byte) (int, error) {
	pages := extent.Extent{Start: in.Offset, End: in.Offset + uint64(len(buf))}
	var noted []*writing
	for {
		n, err := h.Read(ctx, buf, in.Offset)
		if err != nil {
			return n, err
		}
		again, pending := t.refill(in.NodeId, pages, &noted)
		if !again {
			return n, nil
		}
		for pending != nil {
			h.WaitWithPages(pages, func() { err = pollUntil(ctx, pending.executed.Load) })
			if err != nil {
				return 0, status.Interrupted
			}
			_, pending = t.refill(in.NodeId, pages, &noted)
		}
	}
}

// writeAround executes a mapped WRITE without the bytes that it has to leave out.
func writeAround(w *writing, plan WritePlan, write func(WritePlan) (WriteResult, error)) (WriteResult, error) {
	data := bytes.Join(plan.Data, nil)
	for _, e := range without(w.bytes(), w.leaveOut) {
		part := plan
		part.Offset = e.Start
		part.Data = [][]byte{data[e.Start-plan.Offset : e.End-plan.Offset]}
		if _, err := write(part); err != nil {
			return WriteResult{Offset: plan.Offset}, err
		}
	}
	return WriteResult{Offset: plan.Offset, Count: len(data)}, nil
}
