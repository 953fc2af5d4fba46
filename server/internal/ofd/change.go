package ofd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store"
)

// Op is what a Change does.
type Op string

// The changes other than a write.
const (
	// OpTruncate sets the size to Extent.Start.
	OpTruncate Op = "truncate"
	// OpResize is OpTruncate that can also set the mtime back, to that of another copy.
	OpResize Op = "resize"
	// OpPunch makes Extent a hole, and keeps the size.
	OpPunch Op = "punch"
	// OpFallocate is fallocate(2) of Extent with Mode.
	OpFallocate Op = "fallocate"
	// OpRefresh changes no byte. It takes size and blocks from the file, and gives the object a new transno.
	OpRefresh Op = "refresh"
)

// Change is a truncate, punch or fallocate of one object.
type Change struct {
	ID     fid.ObjectID
	Op     Op
	Extent extent.Extent
	// Mode has the flags store.Falloc*.
	Mode uint32
	// Owner counts if the object has none yet. Its IDs count only if the change allocates space.
	Owner Owner
	Mtime attr.Time
	// Replay and ByHealer are as in Write.
	Replay   uint64
	ByHealer bool
	// Outdated says that the change is meant for an outdated object, and is refused for any other.
	Outdated bool
	// Reserved says that the sender has announced the change to the Preserver.
	Reserved bool
	// Overdraws lets the Preserver use the disk's reserve for the old bytes. The change must free as much, and be small.
	Overdraws bool
}

// Frees reports whether the change frees the room of the bytes that it makes zeros or cuts off.
func (c *Change) Frees() bool { return !c.allocates() && !c.zeroed().Empty() }

func (c *Change) truncates() bool { return c.Op == OpTruncate || c.Op == OpResize }

func (c *Change) allocates() bool { return c.Op == OpFallocate && c.Mode&store.FallocPunchHole == 0 }

// zeroed is the bytes that the change makes zeros or cuts off.
func (c *Change) zeroed() extent.Extent {
	switch {
	case c.truncates():
		return extent.Extent{Start: c.Extent.Start, End: extent.EOF}
	case c.Op == OpPunch, c.Op == OpFallocate && c.Mode&(store.FallocPunchHole|store.FallocZeroRange) != 0:
		return c.Extent
	}
	return extent.Extent{}
}

// Zeroing describes the change for a Preserver.
func (c *Change) Zeroing() Zeroing {
	z := Zeroing{Extent: c.zeroed(), Truncates: c.truncates(), Mtime: c.Mtime, Reserved: c.Reserved, Overdraws: c.Overdraws}
	if c.allocates() && c.Mode&store.FallocKeepSize == 0 {
		z.LeastSize = c.Extent.End
	}
	return z
}

// applyTo makes the change in the file.
func (c *Change) applyTo(ob *Object) error {
	start := int64(c.Extent.Start)
	switch c.Op {
	case OpResize:
		ob.mu.Lock()
		ob.rec.mtime = attr.Time{}
		ob.rec.ctime = attr.Time{}
		ob.mu.Unlock()
		return ob.file.Truncate(start)
	case OpTruncate:
		return ob.file.Truncate(start)
	case OpPunch:
		if end := int64(min(c.Extent.End, MaxObjectBytes)); end > start {
			return ob.file.Fallocate(store.FallocKeepSize|store.FallocPunchHole, start, end-start)
		}
	case OpFallocate:
		return ob.file.Fallocate(c.Mode, start, int64(c.Extent.Len()))
	}
	return nil
}

// Change makes a change while no other I/O runs on the object. It goes the same way as a Write.
func (w *Writer) Change(ctx context.Context, e *env.Env, c *Change) (Result, error) {
	ob, err := w.acquireFor(ctx, e, c)
	if err != nil {
		return Result{}, err
	}
	if ob == nil {
		return Result{}, w.groups.CheckCreated(c.ID)
	}
	defer w.objects.release(ob, ioExclusive)
	if ob.hasApplied(c.Replay) {
		return Result{}, nil
	}
	if err := w.preserver.BeforeZeroing(ctx, e, ob, c.Zeroing()); err != nil {
		return Result{}, err
	}
	defer w.preserver.After()
	floor := uint64(extent.EOF)
	if c.truncates() {
		floor = c.Extent.Start
	}
	lock, err := w.begin(ctx, e, ob, c.zeroed().Intersect(extent.Extent{End: ob.Size()}), floor)
	if err != nil {
		return Result{}, err
	}
	changeErr := w.zero(ctx, e, ob, c.zeroed(), func() error { return c.applyTo(ob) })

	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.rec.noteAuthor(c.ByHealer, ob.dataVersionLocked())
	if changeErr == nil {
		ob.rec.touch(c.Mtime)
	}
	// Even a change that has failed may have done something, so size, blocks and transno follow the file.
	statErr := w.followFileLocked(ob, c)
	transno := w.endLocked(ob, lock, c.Replay)
	if err := cmp.Or(changeErr, statErr); err != nil {
		return Result{}, fmt.Errorf("ost: %s of object %v: %w", c.Op, ob.id, err)
	}
	return Result{Transno: transno, Attr: w.objects.attrLocked(ob)}, nil
}

// acquireFor acquires the object of a change exclusively, with a file of the object's size.
func (w *Writer) acquireFor(ctx context.Context, e *env.Env, c *Change) (*Object, error) {
	if !c.Outdated {
		return w.acquire(ctx, e, c.ID, ioExclusive)
	}
	ob, err := w.objects.acquireAny(e, c.ID, ioExclusive)
	if ob == nil {
		return nil, err
	}
	ob.mu.Lock()
	outdated := w.damage.refuseOutdatedLocked(ob) != nil
	ob.mu.Unlock()
	if outdated {
		err = w.restoreLength(ctx, e, ob)
	} else {
		err = status.Errorf(status.Invalid, "%s: object %v is neither held nor outdated", w.target, c.ID)
	}
	if err != nil {
		w.objects.release(ob, ioExclusive)
		return nil, err
	}
	return ob, nil
}

// followFileLocked takes size and blocks from the file after a change.
func (w *Writer) followFileLocked(ob *Object, c *Change) error {
	ob.rec.adoptFile(c.Owner) // Damage is reported by file.
	if c.allocates() {
		w.accounting.adoptLocked(ob, c.Owner)
	}
	sizeBefore := ob.size.Load()
	size, hostBlocks, err := ob.file.Stat()
	if err != nil {
		return err
	}
	ob.size.Store(size)
	switch {
	case c.allocates() && c.Mode&store.FallocKeepSize != 0 && c.Extent.End > uint64(size):
		ob.rec.ahead = true
	case c.truncates() && size <= sizeBefore: // That frees the space behind the end.
		ob.rec.ahead = false
	}
	w.accounting.recountLocked(ob, size, hostBlocks)
	return nil
}

// zero runs apply, which makes the bytes of ext zeros or cuts them off, and sets their checksums.
func (w *Writer) zero(ctx context.Context, e *env.Env, ob *Object, ext extent.Extent, apply func() error) error {
	size := ob.Size()
	if ext.Start >= size || ext.Empty() {
		return apply()
	}
	if ext.End >= size {
		ext.End = blockEnd(size)
	}
	// middle is the whole blocks of ext, and edges are the parts of blocks before and behind them.
	headEnd := min(blockEnd(ext.Start), ext.End)
	middle := extent.Extent{Start: headEnd, End: max(blockStart(ext.End), headEnd)}
	edges := [2]extent.Extent{{Start: ext.Start, End: middle.Start}, {Start: middle.End, End: ext.End}}
	var entries [2]entry
	for i, edge := range edges {
		if edge.Empty() {
			continue
		}
		var err error
		if entries[i], err = w.patchedEntry(ctx, e, ob, edge.Start, make([]byte, edge.Len())); err != nil {
			return err
		}
	}

	applyErr := apply()
	if errors.Is(applyErr, syscall.EOPNOTSUPP) {
		return applyErr
	}
	set := func(off uint64, list []entry) error {
		if applyErr != nil {
			return w.reconcile(e, ob, off, list)
		}
		return w.setEntries(e, ob, off, list, 0)
	}
	for i, edge := range edges {
		if edge.Empty() {
			continue
		}
		if err := set(blockStart(edge.Start), entries[i:i+1]); err != nil {
			return errors.Join(applyErr, err)
		}
	}
	if applyErr == nil {
		if err := w.trimLost(ob, middle); err != nil {
			return err
		}
	}
	return errors.Join(applyErr, w.zeroEntries(e, ob, middle, set))
}

// zeroEntries calls set with entries of zeros for ext, which is whole blocks. It skips segments that are zeros already.
func (w *Writer) zeroEntries(e *env.Env, ob *Object, ext extent.Extent, set func(off uint64, list []entry) error) error {
	zeros := new(segment)
	for {
		list, err := w.sums.recordedOrLostSegments(e, ob, ext, segmentBatch)
		if err != nil {
			return err
		}
		for _, index := range list {
			part := ext.Intersect(segmentExtent(index))
			if err := set(part.Start, zeros.entries(part)); err != nil {
				return err
			}
			ext.Start = part.End
		}
		last := len(list) < segmentBatch
		if !last || w.sums.overBound() {
			if _, err := w.sums.spill(ob); err != nil {
				return err
			}
		}
		if last {
			return nil
		}
	}
}
