package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/internal/history"
)

// A cut can fall between a client's writes to two copies. So before a snapshot is shown, the healer aligns the files that
// were being written: it gives all copies in sync the primary's version.

// alignsAhead is how many files are being aligned at a time.
const alignsAhead = 256

// Cut is a pending snapshot.
type Cut struct {
	Epoch fid.Epoch
	// Missed are the OSTs that were absent.
	Missed map[layout.OSTIndex]uint64

	mu     sync.Mutex
	unsure map[layout.OSTIndex][]history.UnsureObject // guarded by mu
}

// noteUnsure notes the copies in sync of an unsettled file that have missed the cut. They may lack a write of the others.
func (c *Cut) noteUnsure(file *heal.File) {
	if len(c.Missed) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unsure == nil {
		c.unsure = map[layout.OSTIndex][]history.UnsureObject{}
	}
	for s := range stripesOf(&file.Layout) {
		copies := s.filter(inSync)
		for _, o := range copies {
			if c.missed(o) && len(copies) > 1 {
				c.unsure[o.OST] = append(c.unsure[o.OST], history.UnsureObject{
					Group: o.Object.Group, ID: o.Object.ID, Seq: file.FID.Seq, OID: file.FID.OID, Stripe: o.Index,
				})
			}
		}
	}
}

// Unsure returns the objects that Align could not reach, by OST. They must not serve the snapshot until they are repaired.
func (c *Cut) Unsure() map[layout.OSTIndex][]history.UnsureObject {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.unsure)
}

func (c *Cut) missed(o layout.Copy) bool {
	_, missed := c.Missed[o.OST]
	return missed
}

// alignment is the order to align one file. done gets its outcome, and has room for it.
type alignment struct {
	cut  *Cut
	done chan error
}

func (j *job) endAlignment(err error) {
	if j.align != nil {
		j.align.done <- err
		j.align, j.retry[stepAlign] = nil, backoff{}
	}
}

// PauseSettling keeps unsettled files so until resume is called. Only one caller may pause at a time.
func (h *Healer) PauseSettling() (resume func()) {
	h.settling.Lock()
	return h.settling.Unlock
}

// Unaligned lists the files whose copies may differ in a pending snapshot: the unsettled ones that had a writer at the cut,
// or are in doubt. Settling must have been paused since before the cut.
func (h *Healer) Unaligned(ctx context.Context, cut *Cut, written []fid.FID) (files []fid.FID, err error) {
	written = slices.SortedFunc(slices.Values(written), fid.FID.Compare)
	v := h.refresh()
	err = h.eachQueued(ctx, func(f fid.FID) {
		file, err := h.o.Files.File(f)
		if err != nil || !file.Layout.Unsettled { // A snapshot cannot read a damaged inode either.
			return
		}
		_, hadWriter := slices.BinarySearchFunc(written, f, fid.FID.Compare)
		if hadWriter || file.Restored || (situation{view: v, file: file}).doubted() {
			files = append(files, f)
		} else {
			cut.noteUnsure(file) // An absent OST may have lost writes that it had not committed.
		}
	})
	return files, err
}

// Align makes the copies of files equal in a pending snapshot. It waits for a step that is running on a file.
func (h *Healer) Align(ctx context.Context, cut *Cut, files []fid.FID) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(alignsAhead)
	for _, f := range slices.Compact(slices.SortedFunc(slices.Values(files), fid.FID.Compare)) {
		all.Go(func() error {
			order := &alignment{cut: cut, done: make(chan error, 1)}
			h.consider(f, func(j *job) { j.align = order })
			select {
			case err := <-order.done:
				if err != nil {
					return fmt.Errorf("comparing the copies of %s: %w", h.o.NameOf(f), err)
				}
				return nil
			case <-ctx.Done():
				h.consider(f, func(j *job) { j.endAlignment(nil) })
				return ctx.Err()
			}
		})
	}
	return all.Wait()
}

// align is the step.
func (w work) align(ctx context.Context) error {
	cut, file := w.x.align.cut, w.x.file
	if file.Restored {
		return errors.New("its newest copy is not known since the restore: start its OSTs")
	}
	// A client discards what it has not sent of a removed file.
	thorough := w.x.doubted() || file.Nlink == 0
	var changed []*pass
	for s := range stripesOf(&file.Layout) {
		present := slices.DeleteFunc(s.filter(inSync), cut.missed)
		if len(present) < 2 {
			continue
		}
		sources := slices.DeleteFunc(w.view.Load().sources(s), cut.missed)
		if len(sources) < len(present) {
			return errors.New("an OST with one of its copies has gone down")
		}
		p := w.newHistoryPass(file, sources, []fid.Epoch{cut.Epoch})
		p.doubted, p.aligning = thorough, true
		if err := p.run(ctx); err != nil {
			return err
		}
		if p.changed {
			changed = append(changed, p.pass)
		}
	}
	if _, err := w.confirm(changed); err != nil {
		return err
	}
	now, err := w.o.Files.File(file.FID)
	if err != nil {
		return err
	}
	if !thorough && (situation{view: w.view.Load(), file: now}.doubted() || now.Nlink == 0) {
		return errChanged
	}
	cut.noteUnsure(now)
	return nil
}

// OnlyOn counts the files that have a stripe whose copies in sync all lie on the given OSTs. It takes as long as a census.
func (h *Healer) OnlyOn(ctx context.Context, osts []layout.OSTIndex) (uint64, error) {
	now := h.refresh()
	count := func(down []layout.OSTIndex) (uint64, error) {
		then := &view{osts: maps.Clone(now.osts), pools: now.pools}
		for ost, o := range then.osts {
			o.up = !slices.Contains(down, ost)
			then.osts[ost] = o
		}
		return h.countUnusable(ctx, then)
	}
	anyhow, err := count(nil)
	without, other := count(osts)
	return without - min(without, anyhow), cmp.Or(err, other)
}

// ignoreGone is for work that a file's removal makes needless.
func ignoreGone(err error) error {
	if errors.Is(err, heal.ErrGone) {
		return nil
	}
	return err
}
