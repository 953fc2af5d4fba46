package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
)

// This file finds out whether a file can do without some of its copies.

// checkRemoval is heal.Hooks.CheckRemoval. It reads every stripe that would lose a copy.
func (h *Healer) checkRemoval(ctx context.Context, file *heal.File, rest *layout.Layout) ([]layout.Stripe, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	stays := map[layout.Stripe]bool{}
	for c := range rest.Objects {
		stays[c.Stripe] = true
	}
	var verified []layout.Stripe
	for s := range stripesOf(&file.Layout) {
		if !slices.ContainsFunc(s.copies, func(c layout.Copy) bool { return !stays[c.Stripe] }) {
			continue
		}
		if file.Restored {
			return nil, status.Errorf(status.Busy, "since the restore it is not known which copy is the newest: start the OSTs of all")
		}
		staying, err := h.checkStripe(ctx, file, s, stays)
		if h.ctx.Err() != nil {
			return nil, status.Stopping
		}
		if err != nil {
			return nil, status.Errorf(status.Busy, "the mirror may have the last good copy of stripe %d, and is kept: %v", s.index, err)
		}
		verified = append(verified, staying...)
	}
	return verified, nil
}

// awaitOSTs returns a view in which none of the OSTs that matter is connecting or in recovery.
func (h *Healer) awaitOSTs(ctx context.Context, matters func(layout.OSTIndex) bool) (*view, error) {
	for ctx.Err() == nil {
		v, expected := h.refresh(), false
		for ost, o := range v.osts {
			expected = expected || (o.expected && matters(ost))
		}
		if !expected {
			return v, nil
		}
		sleep(ctx, busyTick/4)
	}
	return nil, ctx.Err()
}

func (s stripe) uses(ost layout.OSTIndex) bool {
	return slices.ContainsFunc(s.copies, func(c layout.Copy) bool { return c.OST == ost })
}

// checkStripe returns the staying copies of a stripe that it has read, if they have every block, and no copy in sync
// contradicts them.
func (h *Healer) checkStripe(ctx context.Context, file *heal.File, s stripe, stays map[layout.Stripe]bool) ([]layout.Stripe, error) {
	v, err := h.awaitOSTs(ctx, s.uses)
	if err != nil {
		return nil, err
	}
	present, err := h.statAll(file, v.sources(s))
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
				return nil, fmt.Errorf("mirror %d is on OST %d, which is down: start it, or wait for the rebuild", c.Mirror, c.OST)
			}
		}
		return nil, errors.New("the other mirrors have lost their objects: run lfs mirror resync first")
	}
	p := h.newPass(passVerify, file, copies)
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
