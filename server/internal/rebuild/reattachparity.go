package rebuild

import (
	"slices"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// This file decides which parity objects a file takes back after a restore. Like reattach.go it does no I/O.

// parityOf describes the data that the parity of a set was computed from.
func parityOf(c *layout.Component, set layout.Set) *wirepb.Placement_Parity {
	p := &wirepb.Placement_Parity{
		Data: uint32(c.Code.Data), Parity: uint32(c.Code.Parity), SealGen: c.Seal.Gen, MtimeNs: c.Seal.MtimeNs,
	}
	for shard := range int(set.Data) {
		p.Lengths = append(p.Lengths, c.LengthAt(set.Index(shard)))
	}
	return p
}

// isParityOf reports whether the orphan is parity of the file's component i, and nothing has thawed it.
func (o orphan) isParityOf(l *layout.Layout, i int) bool {
	c, p := &l.Components[i], o.placement.GetParity()
	if p == nil || !o.fits(l, i) || p.Data != uint32(c.Code.Data) || p.Parity != uint32(c.Code.Parity) {
		return false
	}
	if !c.IsParity(o.index) || int(o.index) >= len(c.Stripes)+c.SetCount()*int(c.Code.Parity) {
		return false
	}
	return o.fence == p.SealGen && len(p.Lengths) == int(c.SetOf(o.index).Data) && o.size == slices.Max(p.Lengths)
}

// attachParity gives the components of l the parity of their newest seals, and returns the orphans that it has taken.
func (r reattachment) attachParity(l *layout.Layout) (taken []orphan) {
	for i := range l.Components {
		c := &l.Components[i]
		parity := slices.DeleteFunc(slices.Clone(r.orphans), func(o orphan) bool { return !o.isParityOf(l, i) })
		if len(parity) == 0 {
			continue
		}
		gen := slices.MaxFunc(parity, func(a, b orphan) int { return int(a.fence) - int(b.fence) }).fence
		parity = slices.DeleteFunc(parity, func(o orphan) bool { return o.fence != gen })
		switch {
		case c.Coded() && c.Seal.Gen == gen:
			taken = append(taken, r.replaceParity(c, parity)...)
		case (c.Seal == nil || c.Seal.Gen <= gen) && !r.file.Writers:
			taken = append(taken, r.recode(c, parity)...)
		}
	}
	for _, o := range taken {
		l.Gen = max(l.Gen, o.fence)
	}
	return taken
}

// replaceParity puts orphans in the place of the parity objects of a coded component that are gone.
func (r reattachment) replaceParity(c *layout.Component, parity []orphan) (taken []orphan) {
	for _, o := range parity {
		if old, listed := c.ShardAt(o.index); listed && r.present(old) {
			continue
		}
		c.Seal.Objects = slices.DeleteFunc(c.Seal.Objects, func(old layout.Copy) bool { return old.Index == o.index })
		c.Seal.Objects = append(c.Seal.Objects, layout.Copy{Stripe: o.Stripe, Index: o.index})
		c.Arrange()
		taken = append(taken, o)
	}
	return taken
}

// recode makes a component coded, as it has become after the backup. It changes nothing unless the objects prove that
// the seal of the parity has lasted, and give all of the component's bytes.
func (r reattachment) recode(c *layout.Component, parity []orphan) (taken []orphan) {
	made := parity[0].placement.Parity
	coded := *c
	coded.Stripes = slices.Clone(c.Stripes)
	coded.Copies = nil
	coded.Seal = &layout.Seal{Gen: made.SealGen, Coded: true, MtimeNs: made.MtimeNs}
	for o := range c.Objects {
		if r.hasOutgrown(o, coded.Seal) {
			return nil
		}
	}
	for index := range layout.StripeIndex(len(c.Stripes)) {
		kept, shard, ok := r.shardOf(c, index, parity)
		if !ok {
			return nil
		}
		coded.Stripes[index] = kept.Stripe
		coded.Copies = append(coded.Copies, kept)
		coded.Seal.Shards = append(coded.Seal.Shards, shard)
	}
	taken = r.replaceParity(&coded, parity)
	if !provesSeal(&coded) {
		return nil
	}
	*c = coded
	return taken
}

// hasOutgrown reports whether an object of a component shows, or may show, that the component was written after a seal.
func (r reattachment) hasOutgrown(o layout.Copy, seal *layout.Seal) bool {
	state, known := r.states[o.Stripe]
	if !known {
		return !r.isGivenUp(o.OST)
	}
	writtenLater := state.mtime.Go().UnixNano() > seal.MtimeNs && state.size > 0
	return !state.missing && (state.fence > seal.Gen || writtenLater)
}

// shardOf returns the copy of a stripe that the coding has kept. If that is gone, it returns any copy, and a shard that
// is lost. ok is false if the stripe does not fit the parity, or nothing tells its length.
func (r reattachment) shardOf(
	c *layout.Component, index layout.StripeIndex, parity []orphan,
) (kept layout.Copy, shard layout.Shard, ok bool) {
	set := c.SetOf(index)
	own := slices.IndexFunc(parity, func(o orphan) bool { return c.SetOf(o.index) == set })
	if own >= 0 {
		shard.Length = parity[own].placement.Parity.Lengths[set.Shard(index)]
		shard.Blocks = min((shard.Length+511)/512, parity[own].blocks)
	}
	copies := c.CopiesOf(index)
	at := slices.IndexFunc(copies, func(o layout.Copy) bool {
		return r.present(o) && r.states[o.Stripe].fence == parity[0].fence
	})
	if at < 0 {
		shard.Lost = true
		lost := slices.IndexFunc(copies, func(o layout.Copy) bool { return !r.present(o) })
		if lost < 0 || slices.ContainsFunc(copies, r.usable) { // Another copy serves, and its mirror is made anew.
			return kept, shard, false
		}
		kept = copies[lost]
		kept.State = layout.InSync
		return kept, shard, own >= 0
	}
	kept = copies[at]
	kept.State = layout.InSync
	state := r.states[kept.Stripe]
	return kept, layout.Shard{Length: state.size, Blocks: state.blocks}, !state.unfinished &&
		(own < 0 || state.size == shard.Length)
}

// provesSeal reports whether each set of a coded component can be read, and one of them shows that there was no thaw. A
// thaw under K+M raises the fences of at least K shards of each set, so M+1 shards with the seal's fence show that.
func provesSeal(c *layout.Component) bool {
	proven := false
	for set := range c.Sets {
		count := countShards(shardOf(c, set.Index(0)), func(layout.Copy) bool { return true })
		if count < int(set.Data) {
			return false
		}
		proven = proven || count > int(set.Parity)
	}
	return proven
}
