package ofd

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
)

// Preserver hears of each change before it is made, and can keep what the change would destroy. The caller of a Before
// method has acquired the object and holds no range lock, so the Preserver may use the Reader. An error ends the change.
type Preserver interface {
	// BeforeWrite precedes a write. Unless it fails, After follows.
	BeforeWrite(e *env.Env, ob *Object, runs []extent.Extent) error
	// BeforeZeroing precedes any other change. Unless it fails, After follows.
	BeforeZeroing(ctx context.Context, e *env.Env, ob *Object, change Zeroing) error
	// After says that a change has failed, or has its transno.
	After()
	// BeforeResize is called by the recovery for an object whose file has another size than its record, which says was.
	BeforeResize(e *env.Env, id fid.ObjectID, was Attr) error
	// Forgotten is called by the recovery for an object that was changed in commits which the database has lost.
	Forgotten(e *env.Env, id fid.ObjectID) error
}

// Zeroing is what a change other than a write does to an object.
type Zeroing struct {
	// Extent is what becomes zeros or is cut off. It may be empty.
	Extent extent.Extent
	// Truncates says that Extent.Start becomes the size. Otherwise the object grows to LeastSize, if it is shorter.
	Truncates bool
	LeastSize uint64
	Mtime     attr.Time
	// Reserved and Overdraws are those of the Change.
	Reserved, Overdraws bool
}

// SizeAfter returns the size that the change gives an object of a size.
func (z Zeroing) SizeAfter(size uint64) uint64 {
	if z.Truncates {
		return z.Extent.Start
	}
	return max(size, z.LeastSize)
}

// noPreserver keeps nothing.
type noPreserver struct{}

func (noPreserver) BeforeWrite(*env.Env, *Object, []extent.Extent) error { return nil }

func (noPreserver) BeforeZeroing(context.Context, *env.Env, *Object, Zeroing) error { return nil }

func (noPreserver) After() {}

func (noPreserver) BeforeResize(*env.Env, fid.ObjectID, Attr) error { return nil }

func (noPreserver) Forgotten(*env.Env, fid.ObjectID) error { return nil }
