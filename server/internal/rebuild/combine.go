package rebuild

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/erasure"
	"github.com/strakefs/strake/server/internal/heal"
	"golang.org/x/sync/errgroup"
)

// setPass computes shards of one set from others. It encodes, reconstructs, repairs and verifies.
type setPass struct {
	*pass
	set layout.Set
	// lengths are by shard.
	lengths []uint64
	// rewrites says that targets in sync are written whole, and not only where they are damaged.
	rewrites bool
	// differing is what a pass that compares has found. It works on one range at a time.
	differing []difference
}

// difference is some bytes of a target that are damaged, or are not what the sources make.
type difference struct {
	target  layout.Copy
	ext     extent.Extent
	damaged bool
}

// newSetPass makes a pass in a coded component, or in one that has its Seal.Shards at least.
func (cp *copier) newSetPass(file *heal.File, c *layout.Component, sources, targets []layout.Copy) *setPass {
	p := &setPass{pass: cp.newPass(passSet, file, slices.Concat(sources, targets)), set: c.SetOf(targets[0].Index)}
	p.sources = len(sources)
	for shard := range p.set.Domains() {
		p.lengths = append(p.lengths, c.LengthAt(p.set.Index(shard)))
	}
	return p
}

func (p *setPass) length(m *member) uint64 { return p.lengths[p.set.Shard(m.Index)] }

// run fills all of the targets, which are new objects.
func (p *setPass) run(ctx context.Context) error {
	var size uint64
	for _, m := range p.members[p.sources:] {
		size = max(size, p.length(m))
	}
	first := &heldRange{}
	if err := p.onRange(ctx, first); err != nil {
		return err
	}
	return p.eachRange(ctx, first.next(), size, p.onRange)
}

// onRange computes the targets in one range.
func (p *setPass) onRange(ctx context.Context, r *heldRange) error {
	return p.withTransport(ctx, r, p.computeTargets)
}

// withTransport is withRange, again with the MDS in between if the OSTs cannot reach each other.
func (p *setPass) withTransport(ctx context.Context, r *heldRange, fn func(*heldRange) error) error {
	r.direct = p.canFetch() && !slices.ContainsFunc(p.members[p.sources:], func(m *member) bool { return !m.link.Combines() })
	for {
		err := p.withRange(ctx, r, fn)
		if !errors.Is(err, errNotFetched) {
			return err
		}
		r.direct = false
	}
}

func (p *setPass) computeTargets(r *heldRange) error {
	end, empty := r.start+rangeBytes, true
	for _, h := range r.holds {
		if inSync(h.Copy) && h.state.Size != p.length(h.member) {
			return missingError{h.Stripe, h.link.Name()}
		}
		empty = empty && h.state.Next >= end
	}
	if empty {
		return nil
	}
	var all errgroup.Group
	written := make([]uint64, len(r.holds))
	if p.compare {
		all.SetLimit(1)
	}
	for i := p.sources; i < len(r.holds); i++ {
		all.Go(func() (err error) {
			written[i], err = p.computeTarget(r, r.holds[i])
			return err
		})
	}
	err := all.Wait()
	for _, n := range written {
		r.copied += n
	}
	p.copier.counters.computed.Add(int64(r.copied))
	if err == nil && p.advance != nil {
		p.advance(r.copied)
	}
	return err
}

// computeTarget first tries the first sources. Where that meets damage, or where a target in sync is to be repaired, it
// goes block by block.
func (p *setPass) computeTarget(r *heldRange, target hold) (written uint64, err error) {
	all := extent.Extent{Start: r.start, End: min(r.start+rangeBytes, p.length(target.member))}
	repairs := inSync(target.Copy) && !p.compare && !p.rewrites
	if all.Empty() {
		return 0, nil
	}
	if !repairs && p.sources >= int(p.set.Data) {
		if written, err = p.combine(r, r.holds[:p.set.Data], target, all); p.compare || !isDamage(err) {
			return written, err
		}
	}
	blocks, err := r.describe(wirepb.HealRequest_DIGEST, len(r.holds), true)
	if err != nil {
		return 0, err
	}
	at := slices.IndexFunc(r.holds, func(h hold) bool { return h.member == target.member })
	for _, run := range soundRuns(blocks[:p.sources], blocks[at], int(p.set.Data), int((all.Len()+blockBytes-1)/blockBytes)) {
		ext := run.extent(r.start).Intersect(all)
		switch {
		case repairs && !run.damaged:
		case run.sources == nil:
			p.lost.Store(true)
		default:
			var sources []hold
			for _, i := range run.sources {
				sources = append(sources, r.holds[i])
			}
			n, err := p.combine(r, sources, target, ext)
			if err != nil {
				return written, err
			}
			written += n
			if repairs {
				p.repaired.Add(int64(run.end - run.first))
				p.copier.countRepair(target.link.Name(), int64(run.end-run.first))
			}
		}
	}
	return written, nil
}

// blockRun is blocks [first, end) of a range that are computed from the same sources, or nil if too few are sound.
type blockRun struct {
	first, end int
	sources    []int
	// damaged says that the target's blocks are.
	damaged bool
}

func (b blockRun) extent(start uint64) extent.Extent {
	return fix{first: b.first, end: b.end}.extent(start)
}

func isDamage(err error) bool { return errors.Is(err, status.IO) }

// soundRuns chooses for each of so many blocks the first needed sources in which it is not damaged.
func soundRuns(sources []blockMap, target blockMap, needed, blocks int) (runs []blockRun) {
	for block := range blocks {
		kind, _ := target.at(block)
		run := blockRun{first: block, end: block + 1, damaged: kind == wire.BlockDamaged}
		for i, m := range sources {
			if kind, _ := m.at(block); kind != wire.BlockDamaged && len(run.sources) < needed {
				run.sources = append(run.sources, i)
			}
		}
		if len(run.sources) < needed {
			run.sources = nil
		}
		if n := len(runs) - 1; n >= 0 && runs[n].damaged == run.damaged && slices.Equal(runs[n].sources, run.sources) {
			runs[n].end++
		} else {
			runs = append(runs, run)
		}
	}
	return runs
}

// combination is some bytes of a target, and how they are made.
type combination struct {
	sources []hold
	recipe  erasure.Recipe
	target  hold
	ext     extent.Extent
}

// combine computes ext of a target, and returns how many bytes it has written. Damage gives an error of kind IO.
func (p *setPass) combine(r *heldRange, sources []hold, target hold, ext extent.Extent) (written uint64, err error) {
	shards := make([]int, len(sources))
	for i, s := range sources {
		shards[i] = p.set.Shard(s.Index)
	}
	c := combination{sources: sources, target: target}
	if c.recipe, err = erasure.NewRecipe(p.set.Code, shards, p.set.Shard(target.Index)); err != nil {
		return 0, err
	}
	transport := p.combineAtMDS
	if r.direct {
		transport = p.combineAtOST
	}
	for start := ext.Start; start < ext.End; start += wire.CombineBytes {
		c.ext = extent.Extent{Start: start, End: min(start+wire.CombineBytes, ext.End)}
		n, differs, err := transport(c, r.file)
		if err != nil {
			return written, err
		}
		written += n
		if differs {
			p.differing = append(p.differing, difference{target: target.Copy, ext: c.ext})
		}
	}
	return written, nil
}

// within is how many bytes of ext a source has.
func (p *setPass) within(source hold, ext extent.Extent) uint32 {
	length := p.length(source.member)
	return uint32(min(length, ext.End) - min(length, ext.Start))
}

func (p *setPass) combineAtOST(c combination, file *heal.File) (written uint64, differs bool, err error) {
	request := &wirepb.HealRequest{
		Verb: wirepb.HealRequest_COMBINE, Hold: c.target.number, Start: c.ext.Start, End: c.ext.End,
		Uid: file.UID, Gid: file.GID, Project: file.ProjID, Sparse: !inSync(c.target.Copy), Compare: p.compare,
	}
	for i, s := range c.sources {
		if len(s.state.Capability) == 0 { // It was downgraded since canFetch.
			return 0, false, errNotFetched
		}
		if n := p.within(s, c.ext); n > 0 {
			request.Terms = append(request.Terms, &wirepb.Term{Source: s.asSource(), Factor: uint32(c.recipe[i]), Length: n})
		}
	}
	reply, err := c.target.heal(request)
	switch {
	case err != nil:
		return 0, false, err
	case len(reply.FetchError) == 0:
		return uint64(reply.Fetched), reply.Differs, nil
	case !reply.Unreachable:
		return 0, false, status.Errorf(status.IO, "%s: %s", c.target.link.Name(), reply.FetchError)
	}
	for _, s := range c.sources { // The reply does not say which.
		p.noteUnreachable(s, c.target, reply)
	}
	return 0, false, errNotFetched
}

// combineAtMDS is for OSTs that cannot reach each other, or are too old. It reads one source at a time, so that a
// thread needs one buffer.
func (p *setPass) combineAtMDS(c combination, file *heal.File) (written uint64, differs bool, err error) {
	buffer := p.copier.buffers.Get().(*[rangeBytes]byte)
	defer p.copier.buffers.Put(buffer)
	sum := buffer[:c.ext.Len()]
	scratch := buffer[wire.CombineBytes:]
	read := func(h hold) ([]byte, error) {
		n := p.within(h, c.ext)
		r := rpc.Request{
			Op: wire.OpRead, Into: scratch[:n],
			Body: &wirepb.ReadRequest{Object: h.object, Lock: h.number, Offset: c.ext.Start, Length: n},
		}
		err := h.link.do(&r)
		if err == nil && r.N < int(n) {
			err = missingError{h.Stripe, h.link.Name()}
		}
		p.copier.counters.relayed.Add(int64(r.N))
		return r.Into, err
	}
	clear(sum)
	for i, s := range c.sources {
		data, err := read(s)
		if err != nil {
			return 0, false, err
		}
		c.recipe.Add(sum, i, data)
	}
	if p.compare {
		own, err := read(c.target)
		return 0, !bytes.Equal(own, sum), err
	}
	runs := []extent.Extent{c.ext}
	if !inSync(c.target.Copy) {
		sum, runs = erasure.PackData(sum, c.ext.Start)
	}
	for _, run := range runs {
		body := &wirepb.WriteRequest{
			Object: c.target.object, Lock: c.target.number, Offset: run.Start, Uid: file.UID, Gid: file.GID,
			Project: file.ProjID,
		}
		if err := c.target.link.do(&rpc.Request{Op: wire.OpWrite, Bulk: [][]byte{sum[written:][:run.Len()]}, Body: body}); err != nil {
			return written, false, err
		}
		written += run.Len()
	}
	return written, false, nil
}

func (p *setPass) fillParity(ctx context.Context, c *layout.Component) error {
	if err := p.run(ctx); err != nil {
		return err
	}
	if p.lost.Load() {
		return errDamaged // The mirrors repair it first.
	}
	for _, m := range p.members[p.sources:] {
		if err := p.finishShard(ctx, c, m); err != nil {
			return err
		}
	}
	return nil
}

// repair rewrites the ranges in which the one target is damaged.
func (p *setPass) repair(ctx context.Context) error {
	m := p.members[p.sources]
	for start := uint64(0); start < p.length(m); start += rangeBytes {
		found, err := m.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_FIND_DAMAGE, Start: start})
		if err != nil {
			return err
		}
		if found.Next == extent.EOF {
			break
		}
		start = max(start, found.Next&^(rangeBytes-1))
		if err := p.onRange(ctx, &heldRange{start: start}); err != nil {
			return err
		}
	}
	if err := p.forgetHistory(ctx, m); err != nil { // Each repair leaves a lost image.
		return err
	}
	if p.repaired.Load() > 0 {
		if _, err := p.copier.confirm([]*pass{p.pass}); err != nil {
			return err
		}
	}
	return m.recheck()
}

// findDamage reads a range of all members from their disks, and notes the blocks that fail their checksums.
func (p *setPass) findDamage(r *heldRange) error {
	shards, err := r.describe(wirepb.HealRequest_DIGEST, len(r.holds), true)
	for i := 0; err == nil && i < len(shards); i++ {
		for _, run := range soundRuns(nil, shards[i], 0, len(shards[i].kinds)) {
			if run.damaged {
				p.differing = append(p.differing, difference{target: r.holds[i].Copy, ext: run.extent(r.start), damaged: true})
			}
		}
	}
	return err
}

// finishShard gives a filled target its length, mtime, owner and placement, and the fence of its seal.
func (p *pass) finishShard(ctx context.Context, c *layout.Component, m *member) error {
	err := p.setLength(ctx, c, m)
	if err != nil {
		return err
	}
	placement := p.placementOf(c, m.Copy)
	placement.Complete = true
	if c.IsParity(m.Index) {
		placement.DataId = nil // Parity has no history, and its lengths need the room.
		placement.Parity = parityOf(c, c.SetOf(m.Index))
	}
	_, err = m.heal(&wirepb.HealRequest{
		Verb: wirepb.HealRequest_STAT, Placement: placement, Uid: p.file.UID, Gid: p.file.GID, Project: p.file.ProjID,
	})
	return err
}

func (p *pass) setLength(ctx context.Context, c *layout.Component, m *member) error {
	var mtime attr.Time
	if c.Seal.MtimeNs != 0 {
		mtime = attr.TimeOf(time.Unix(0, c.Seal.MtimeNs))
	}
	return p.holdWhole(ctx, m, c.Seal.Gen, func(h hold) error {
		_, err := h.heal(&wirepb.HealRequest{
			Verb: wirepb.HealRequest_RESIZE, Hold: h.number, Start: c.LengthAt(m.Index), MtimeSec: mtime.Sec,
			MtimeNsec: mtime.Nsec,
		})
		return err
	})
}
