package rebuild

import (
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

// noteUnsure notes the copies in sync of a write-pending file that have missed the cut. They may lack a write of the
// others.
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

// Unsure returns the objects that Align could not reach, by OST. They must not serve the snapshot until they are
// repaired.
func (c *Cut) Unsure() map[layout.OSTIndex][]history.UnsureObject {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.unsure)
}

func (c *Cut) missed(o layout.Copy) bool {
	_, missed := c.Missed[o.OST]
	return missed
}

// unaligned implements Healer.Unaligned.
func (mr *mirrorer) unaligned(ctx context.Context, cut *Cut, written []fid.FID) (files []fid.FID, err error) {
	written = slices.SortedFunc(slices.Values(written), fid.FID.Compare)
	v := mr.osts.refresh()
	err = eachQueued(ctx, mr.files, func(f fid.FID) {
		file, err := mr.files.File(f)
		if err != nil || !file.Layout.Unsettled { // A snapshot cannot read a damaged inode either.
			return
		}
		_, hadWriter := slices.BinarySearchFunc(written, f, fid.FID.Compare)
		mayDiffer := hadWriter || file.Restored || (situation{view: v, file: file}).needsVerification()
		if mayDiffer || (len(cut.Missed) > 0 && mr.copier.checkWitnessesAligned(file, cut.Epoch) != nil) {
			files = append(files, f)
		} else {
			cut.noteUnsure(file) // An absent OST may have lost writes that it had not committed.
		}
	})
	return files, err
}

// alignFiles implements Healer.Align.
func (mr *mirrorer) alignFiles(ctx context.Context, cut *Cut, files []fid.FID) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(alignsAhead)
	for _, f := range slices.Compact(slices.SortedFunc(slices.Values(files), fid.FID.Compare)) {
		all.Go(func() error {
			command := &alignment{cut: cut, done: make(chan error, 1)}
			mr.queue.consider(f, func(j *job) { j.align = command })
			select {
			case err := <-command.done:
				if err != nil {
					return fmt.Errorf("comparing the copies of %s: %w", mr.nameOf(f), err)
				}
				return nil
			case <-ctx.Done():
				mr.queue.consider(f, func(j *job) { j.endAlignment(nil) })
				return ctx.Err()
			}
		})
	}
	return all.Wait()
}

// align is the step.
func (mr *mirrorer) align(ctx context.Context, w work) error {
	cut, file := w.x.align.cut, w.x.file
	if file.Restored {
		return errors.New("its newest copy is not known since the restore: start its OSTs")
	}
	// A client discards what it has not sent of a removed file.
	thorough := w.x.needsVerification() || file.Nlink == 0
	var changed []*pass
	for s := range stripesOf(&file.Layout) {
		present := slices.DeleteFunc(s.filter(inSync), cut.missed)
		if len(present) < 2 {
			continue
		}
		sources := slices.DeleteFunc(mr.osts.view.Load().sources(s), cut.missed)
		if len(sources) < len(present) {
			return errors.New("an OST with one of its copies has gone down")
		}
		p := mr.copier.newHistoryPass(file, sources, []fid.Epoch{cut.Epoch})
		p.needsVerification = thorough
		p.aligning = true
		if err := p.run(ctx); err != nil {
			return err
		}
		if p.changed {
			changed = append(changed, p.pass)
		}
	}
	if _, err := mr.copier.confirm(changed); err != nil {
		return err
	}
	now, err := mr.files.File(file.FID)
	if err != nil {
		return err
	}
	if !thorough && (situation{view: mr.osts.view.Load(), file: now}.needsVerification() || now.Nlink == 0) {
		return errChanged
	}
	if err := mr.copier.checkWitnessesAligned(now, cut.Epoch); err != nil {
		return err
	}
	cut.noteUnsure(now)
	return nil
}

// ignoreGone is for work that a file's removal makes needless.
func ignoreGone(err error) error {
	if errors.Is(err, heal.ErrGone) {
		return nil
	}
	return err
}
