package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
)

// This file has the copier's checks of objects, which change nothing.

// objectState is what an OST has of an object.
type objectState struct {
	missing bool
	size    uint64
	blocks  uint64
	// mtime is that of the last write or truncate, and only moves forward.
	mtime attr.Time
	fence uint32
	// unfinished says that the mover has begun to fill the object, and has not ended.
	unfinished bool
}

// stat asks for the state of a copy. Precondition: its OST is or was in a view.
func (cp *copier) stat(file *heal.File, c layout.Copy) (objectState, error) {
	m := cp.newPass(passVerify, file, []layout.Copy{c}).members[0]
	r, err := m.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_STAT})
	if _, missing := errors.AsType[missingError](err); missing {
		return objectState{missing: true}, nil
	} else if err != nil {
		return objectState{}, err
	}
	mtime := attr.Time{Sec: r.MtimeSec, Nsec: r.MtimeNsec}
	return objectState{size: r.Size, blocks: r.Blocks, mtime: mtime, fence: r.Fence, unfinished: r.Unfinished}, nil
}

// statedCopy is a copy and the state of its object.
type statedCopy struct {
	layout.Copy
	objectState
}

// statAll returns those of some copies that have their objects.
func (cp *copier) statAll(file *heal.File, copies []layout.Copy) (present []statedCopy, err error) {
	for _, c := range copies {
		state, err := cp.stat(file, c)
		if err != nil {
			return nil, err
		}
		if !state.missing {
			present = append(present, statedCopy{c, state})
		}
	}
	return present, nil
}

// checkLength returns a missingError unless an object of a coded component exists, and has its length.
func (cp *copier) checkLength(file *heal.File, c *layout.Component, object layout.Copy) error {
	m := cp.newPass(passVerify, file, []layout.Copy{object}).members[0]
	// Unlike STAT, this verb notices an open object whose file was deleted.
	state, err := m.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_FIND_DAMAGE})
	if err == nil && state.Size != c.LengthAt(object.Index) {
		return missingError{object.Stripe, m.link.Name()}
	}
	return err
}

// isSound reports whether the object of a shard can be reached, and has its length.
func (cp *copier) isSound(file *heal.File, o layout.Copy) bool {
	c, _ := file.Layout.FindCopy(o.Stripe)
	return cp.osts.view.Load().osts[o.OST].ready && cp.checkLength(file, c, o) == nil
}

// checkWhole returns an error unless each stripe of a file has a copy in sync that reads without one.
func (cp *copier) checkWhole(ctx context.Context, f fid.FID) error {
	file, err := cp.files.File(f)
	if err != nil {
		return err
	}
	for s := range stripesOf(&file.Layout) {
		for _, c := range s.filter(inSync) {
			s.copies = []layout.Copy{c}
			if _, err = cp.checkStripe(ctx, file, s, map[layout.Stripe]bool{c.Stripe: true}); err == nil {
				break
			}
		}
		if err != nil {
			return err
		}
	}
	if !hasAllSets(&file.Layout, func(o layout.Copy) bool { return cp.isSound(file, o) }) {
		return errDamaged
	}
	return nil
}

// checkStripe returns the staying copies of a stripe that it has read, if they have every block, and no copy in sync
// contradicts them.
func (cp *copier) checkStripe(
	ctx context.Context, file *heal.File, s stripe, stays map[layout.Stripe]bool,
) ([]layout.Stripe, error) {
	v, err := cp.osts.awaitOSTs(ctx, s.uses)
	if err != nil {
		return nil, err
	}
	present, err := cp.statAll(file, v.sources(s))
	if err != nil {
		return nil, err
	}
	var copies []layout.Copy // the staying ones first
	var staying []layout.Stripe
	for _, c := range present {
		if stays[c.Stripe] {
			copies = slices.Insert(copies, 0, c.Copy)
			staying = append(staying, c.Stripe)
		} else {
			copies = append(copies, c.Copy)
		}
	}
	if len(staying) == 0 {
		for _, c := range s.filter(inSync) {
			if stays[c.Stripe] && !v.osts[c.OST].ready {
				return nil, fmt.Errorf("mirror %d is on OST %d, which is down: start it, or wait for the rebuild",
					c.Mirror, c.OST)
			}
		}
		return nil, errors.New("the other mirrors have lost their objects: run lfs mirror resync first")
	}
	p := cp.newPass(passVerify, file, copies)
	for r := (&heldRange{whole: true}); ; r = (&heldRange{start: r.next()}) {
		if err := p.withRange(ctx, r, func(r *heldRange) error { return checkRange(r, len(staying)) }); err != nil {
			return nil, err
		}
		if r.next() >= r.holds[0].state.Size {
			return staying, nil
		}
	}
}

// checkRange is checkStripe for one range, whose first copies stay.
func checkRange(r *heldRange, staying int) error {
	const advice = "run lfs mirror resync first"
	copies, err := r.describe(wirepb.HealRequest_DIGEST, len(r.holds), true)
	if err != nil {
		return err
	}
	first := r.holds[0]
	for _, f := range diff(copies) {
		if f.from == noSource || f.from >= staying {
			return fmt.Errorf("mirror %d is damaged on %s: %s", first.Mirror, first.link.Name(), advice)
		}
		if !f.damaged {
			return fmt.Errorf("mirrors %d and %d differ: %s", r.holds[f.from].Mirror, r.holds[f.to].Mirror, advice)
		}
	}
	for i := 0; r.whole && i < len(r.holds); i++ {
		h := r.holds[i]
		if h.state.Size != first.state.Size {
			return fmt.Errorf("mirrors %d and %d differ in size: %s", first.Mirror, h.Mirror, advice)
		}
		if i >= staying {
			continue
		}
		// An OST can still read an open object whose file was deleted. Only this verb tells.
		if _, err := h.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_FIND_DAMAGE}); err != nil {
			return fmt.Errorf("%w: %s", err, advice)
		}
	}
	return nil
}
