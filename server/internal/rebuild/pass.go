package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
	"golang.org/x/sync/errgroup"
)

// passKind says what a pass does with the differences that it finds.
type passKind uint8

const (
	// passCopy makes its second member, which is Syncing, equal to the first.
	passCopy passKind = iota
	// passCompare makes all members equal to the first, which is the primary, and repairs them.
	passCompare
	// passRepair rewrites damaged blocks, and nothing else.
	passRepair
	// passVerify changes nothing.
	passVerify
	// passHistory makes what the snapshots have of the members equal, and changes no live byte (history.go).
	passHistory
	// passSet computes its last members from the first ones, which are other shards of their set (combine.go).
	passSet
)

// errDamaged is the error for blocks that cannot be repaired or copied.
var errDamaged = errors.New("it has blocks that no copy in sync can supply: restore it from a backup, unless an OST with a sound copy returns")

// pass is one walk over copies of a stripe.
type pass struct {
	copier *copier
	kind   passKind
	pace   *pacer
	// file is as it was before the pass. fence is its generation if the pass sets fences, and 0 otherwise.
	file    *heal.File
	fence   uint32
	members []*member
	// sources counts the members that a passSet reads. With compare it only reads the others too.
	sources int
	compare bool
	// patience is how often the first range is tried again.
	patience int
	// advance, if not nil, is called with the size of each range with data that is done.
	advance func(bytes uint64)

	lost     atomic.Bool
	repaired atomic.Int64

	// changed says that a passHistory has written. history is such a pass, which has to count for this one to count.
	changed bool
	history *pass
}

// newPass makes a pass over copies of one stripe.
// Precondition: for a copy or a comparison, file is the result of an own change.
func (cp *copier) newPass(kind passKind, file *heal.File, copies []layout.Copy) *pass {
	p := &pass{copier: cp, kind: kind, pace: cp.express, file: file, patience: holdTries}
	if kind == passCopy || kind == passCompare {
		p.fence = file.Layout.Gen
	}
	if kind == passCopy {
		p.pace = cp.pace
	}
	for _, c := range copies {
		p.members = append(p.members, &member{Copy: c, link: cp.osts.link(c.OST), object: &wirepb.Object{
			Group: c.Object.Group, Id: c.Object.ID, OwnerSeq: uint64(file.FID.Seq), OwnerOid: file.FID.OID,
			Stripe: uint32(c.Index),
		}})
	}
	return p
}

func (p *pass) writes(m *member) bool {
	if p.kind == passSet {
		return !p.compare && slices.Index(p.members, m) >= p.sources
	}
	return p.kind == passCompare || p.kind == passRepair || !inSync(m.Copy)
}

// valid reports whether a layout has all members in the state in which the pass has found them.
func (p *pass) valid(l *layout.Layout) bool {
	return !slices.ContainsFunc(p.members, func(m *member) bool {
		_, c := l.FindCopy(m.Stripe)
		if c == nil && p.kind == passVerify { // It may read a component without mirrors.
			return !slices.Contains(slices.Collect(l.Objects), m.Copy)
		}
		return c == nil || c.State != m.State
	})
}

// equalizeRange makes the members equal in one range.
func (p *pass) equalizeRange(ctx context.Context, r *heldRange) error {
	r.direct = p.canFetch()
	for {
		err := p.withRange(ctx, r, p.equalize)
		if errors.Is(err, errNotFetched) { // The range is held anew, because relaying takes a thread of the MDS.
			r.direct = false
			continue
		}
		wish, ok := errors.AsType[raiseError](err)
		if !ok {
			if err == nil && p.advance != nil && r.holds[0].state.Next < r.start+rangeBytes {
				p.advance(min(r.holds[0].state.Size-r.start, rangeBytes))
			}
			return err
		}
		if err := p.raise(ctx, wish.primary); err != nil {
			return err
		}
	}
}

// raise sets Since of the stripe's copies to a new generation, that of the first member only if asked to. Copies that
// are not overwritten are included: they would let a client give up the source, while an overwritten copy stays in sync
// without the client's write.
func (p *pass) raise(ctx context.Context, first bool) error {
	_, err := p.copier.files.Change(ctx, p.file.FID, func(file *heal.File) error {
		if !p.valid(&file.Layout) {
			return errChanged
		}
		raiseSince(&file.Layout, p.members[0].Stripe, first)
		return nil
	})
	return err
}

func raiseSince(l *layout.Layout, source layout.Stripe, sourceToo bool) {
	component, c := l.FindCopy(source)
	copies := component.CopiesOf(c.Index)
	for i := range copies {
		if inSync(copies[i]) && (sourceToo || copies[i].Stripe != source) {
			copies[i].Since = l.Gen
		}
	}
}

// run fences the members and makes them equal. What clients write after the first range reaches all members, so the
// pass neither chases a growing file nor needs to hold the holes that it skips.
func (p *pass) run(ctx context.Context) error {
	first := &heldRange{whole: true}
	if err := p.equalizeRange(ctx, first); err != nil {
		return err
	}
	return p.eachRange(ctx, first.next(), first.holds[0].state.Size, p.equalizeRange)
}

// eachRange runs fn on the ranges from next to size that are no holes, on several at once.
func (p *pass) eachRange(ctx context.Context, next, size uint64, fn func(context.Context, *heldRange) error) error {
	var mu sync.Mutex
	claim := func(from uint64) uint64 {
		mu.Lock()
		defer mu.Unlock()
		start := min(max(next, from), size)
		next = start + rangeBytes
		return start
	}
	all, ctx := errgroup.WithContext(ctx)
	for range min(uint64(p.pace.threads.Load()), size/rangeBytes) {
		all.Go(func() error {
			for r := (&heldRange{start: claim(0)}); r.start < size; r.start = claim(r.next()) {
				if err := fn(ctx, r); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return all.Wait()
}

// runHistory follows run, with the same copies or more.
func (p *pass) runHistory(ctx context.Context, copies []layout.Copy, needsVerification bool) (err error) {
	p.history, err = p.copier.equalizeHistory(ctx, p.file, copies, needsVerification)
	return err
}

// confirm makes the passes' OSTs commit, and returns the passes that count. The error is that of another one.
func (cp *copier) confirm(passes []*pass) (good []*pass, failure error) {
	commits := map[layout.OSTIndex]error{}
	for _, p := range passes {
		for _, m := range p.involved() {
			commits[m.OST] = nil
		}
	}
	cp.osts.commitAll(commits) // Before the checks: they must notice a restart that has lost the pass's writes.
	for _, p := range passes {
		var err error
		for _, m := range p.members {
			fenceErr := p.checkFence(m) // Also after a failure, so that the file's job learns of a newer fence.
			err = cmp.Or(err, commits[m.OST], fenceErr)
		}
		if p.history != nil && p.history.changed {
			for _, m := range p.history.members {
				fenceErr := p.history.checkFence(m)
				err = cmp.Or(err, commits[m.OST], fenceErr)
			}
		}
		failure = cmp.Or(failure, err)
		if err == nil {
			good = append(good, p)
		}
	}
	return good, failure
}

// involved are the members whose OSTs have to commit.
func (p *pass) involved() []*member {
	if p.history != nil && p.history.changed {
		return slices.Concat(p.members, p.history.members)
	}
	return p.members
}

func (p *pass) checkFence(m *member) error {
	state, err := m.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_STAT})
	switch {
	case err != nil || p.fence == 0 || state.Fence == p.fence:
		return err
	case state.Fence < p.fence:
		return errors.New("a client that is too old for mirrors has written it meanwhile")
	}
	p.copier.jobs.noteFence(p.file.FID, state.Fence)
	return errChanged
}

// repair rewrites the ranges in which m is damaged.
func (p *pass) repair(ctx context.Context, m *member) error {
	for start := uint64(0); start < layout.MaxObjectSize; start += rangeBytes {
		found, err := m.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_FIND_DAMAGE, Start: start})
		if err != nil {
			return err
		}
		if found.Next == extent.EOF {
			break
		}
		start = max(start, found.Next&^(rangeBytes-1))
		if err := p.equalizeRange(ctx, &heldRange{start: start}); err != nil {
			return err
		}
	}
	if p.repaired.Load() > 0 {
		if _, err := p.copier.confirm([]*pass{p}); err != nil {
			return err
		}
	}
	return nil
}

// noteRepairs makes an event of the blocks that the pass has repaired.
func (p *pass) noteRepairs() {
	if n := p.repaired.Load(); n > 0 {
		p.copier.log.note(stats.Event{
			Kind:    stats.EventDamage,
			Subject: p.file.FID.String(),
			Title:   "was repaired from another copy",
			Cause:   fmt.Sprintf("damaged blocks: %d", n),
		})
	}
}

// placement describes the target of a copy pass.
func (p *pass) placement() *wirepb.Placement {
	component, target := p.file.Layout.FindCopy(p.members[1].Stripe)
	return p.placementOf(component, *target)
}

// placementOf describes an object that the pass fills for component c.
func (p *pass) placementOf(c *layout.Component, object layout.Copy) *wirepb.Placement {
	placement := osp.PlacementOf(&p.file.Attr, &p.file.Layout, c, object)
	placement.DataId = p.file.DataID.AppendKey(nil)
	return placement
}

// markComplete stores in the target of a copy pass that it has all data. That has to be on disk before the copy that
// it replaces is destroyed, so it precedes confirm.
func (p *pass) markComplete() error {
	placement := p.placement()
	placement.Complete = true
	_, err := p.members[1].heal(&wirepb.HealRequest{
		Verb: wirepb.HealRequest_STAT, Placement: placement, Uid: p.file.UID, Gid: p.file.GID, Project: p.file.ProjID,
	})
	return err
}
