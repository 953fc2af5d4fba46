package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
)

// work is one run of a step.
type work struct {
	files fileStore
	view  func() *view
	// x is the situation in which the step began.
	x situation
	// failures counts the runs before it that have failed.
	failures int
	// advance is called with bytes that are done, and expect with those that a thaw begins with.
	advance, expect func(bytes uint64)
}

// change makes an own change. edit gets the situation as it is once LAYOUT has been recalled, which can take seconds. The change
// fails if edit puts an object in sync whose OST was rolled back during the step.
func (w work) change(
	ctx context.Context, edit func(x situation, l *layout.Layout) error, reserved ...*osp.Allocation,
) (*heal.File, error) {
	return w.files.Change(ctx, w.x.file.FID, func(file *heal.File) error {
		x := w.x
		x.view = w.view()
		x.file = file
		undone := w.undoneObjects(file)
		if err := edit(x, &file.Layout); err != nil {
			return err
		}
		for c := range file.Layout.Objects {
			if inSync(c) && slices.Contains(undone, c.Stripe) {
				return errChanged
			}
		}
		return nil
	}, reserved...)
}

// undoneObjects lists the objects of file that are being filled on an OST which was rolled back during the step.
func (w work) undoneObjects(file *heal.File) (undone []layout.Stripe) {
	for c := range file.Layout.Objects {
		if c.State == layout.Syncing && file.RolledBackSince(w.x.file, c.OST) {
			undone = append(undone, c.Stripe)
		}
	}
	return undone
}

// stepRunner passes each step to the part that executes it.
type stepRunner struct {
	mirrors  *mirrorer
	coder    *coder
	restorer *restorer
	running  *atomic.Int64 // counts the calls of run
}

// run is queueOptions.run.
func (r stepRunner) run(ctx context.Context, s step, w work) (err error) {
	r.running.Add(1)
	defer r.running.Add(-1)
	switch s {
	case stepTidy:
		if w.x.file.Restored && w.x.mayElect() {
			err = r.restorer.elect(ctx, w)
		} else {
			err = r.mirrors.tidy(ctx, w)
		}
	case stepAlign:
		err = r.mirrors.align(ctx, w)
	case stepRepair:
		err = r.mirrors.repair(ctx, w)
	case stepCompare:
		err = r.mirrors.compare(ctx, w)
	case stepCopy:
		err = r.mirrors.copy(ctx, w)
	case stepThaw:
		err = r.coder.thaw(ctx, w)
	case stepReconstruct:
		err = r.coder.reconstruct(ctx, w)
	case stepEncode:
		err = r.coder.encode(ctx, w)
	default: // Success would put the job back into its lane at once, and forever.
		err = fmt.Errorf("rebuild: no part executes the step %v", s)
	}
	if missing, ok := errors.AsType[missingError](err); ok {
		if err := r.mirrors.dropMissing(ctx, w, missing); err != nil {
			return err
		}
	}
	return err
}
