package rebuild

import (
	"context"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/heal"
)

// This file decides whether parity still fits its data after the MDT or an OST was rolled back to an earlier state. The
// objects of a sealed component have the seal's generation as their layout fence, and only a thaw raises that.

// voidSeals lifts the seals in the layout of a backup that have not lasted. fences has those of the objects that could
// be asked. Objects that have gone to another file count too: the file and its snapshots still read them.
func voidSeals(l *layout.Layout, fences map[layout.Stripe]uint32) {
	for i := range l.Components {
		c := &l.Components[i]
		if c.Seal == nil {
			continue
		}
		thawed := func(o layout.Copy) bool { return fences[o.Stripe] > c.Seal.Gen }
		if !c.Coded() || slices.ContainsFunc(slices.Collect(c.Objects), thawed) {
			voidSeal(c)
		}
	}
}

// voidSeal makes a component mirrored. The copies that were being filled stay as such, since they may have become its
// newest.
func voidSeal(c *layout.Component) {
	seal := c.Seal
	c.Unseal()
	for _, o := range seal.Objects {
		if c.IsParity(o.Index) {
			continue
		}
		if i := slices.IndexFunc(c.Copies, func(had layout.Copy) bool { return had.Index == o.Index && had.OST == o.OST }); i >= 0 {
			o.State = layout.InSync // It shares its OST only with an object that was lost.
			c.Copies[i] = o
		} else {
			c.Copies = append(c.Copies, o)
		}
	}
	c.Arrange()
}

// attachShard is reattachment.attach for a sealed component. An orphan with the seal's fence has replaced a shard, and
// has its bytes.
func (r reattachment) attachShard(c *layout.Component, o orphan) bool {
	if !c.Coded() || o.fence > c.Seal.Gen {
		voidSeal(c)
		return r.attach(c, o)
	}
	old, present := c.ShardAt(o.index)
	hasShard := present && r.present(old)
	if o.fence < c.Seal.Gen || o.size != c.LengthAt(o.index) || hasShard {
		return false
	}
	c.Copies[o.index].Stripe = o.Stripe
	c.Stripes[o.index] = o.Stripe
	c.Seal.Shards[o.index].Lost = false
	return true
}

// countShards counts the shards of a set that the layout has, and for which counts holds.
func countShards(s stripe, counts func(layout.Copy) bool) (n int) {
	set := s.component.SetOf(s.index)
	for shard := range set.Domains() {
		if o, present := s.component.ShardAt(set.Index(shard)); present && counts(o) {
			n++
		}
	}
	return n
}

// hasAllSets reports whether each set of a file has enough shards for which counts holds.
func hasAllSets(l *layout.Layout, counts func(layout.Copy) bool) bool {
	return !slices.ContainsFunc(setsOf(l), func(s stripe) bool {
		return countShards(s, counts) < int(s.component.SetOf(s.index).Data)
	})
}

// acceptShard decides on an outdated object of a coded component. It may still have the right bytes, but nothing
// tells that. So it is reconstructed if that is possible. If not, the component gives up its parity, which may not fit
// the object.
func (rs *restorer) acceptShard(ctx context.Context, file *heal.File, c *layout.Component, offered layout.Copy) error {
	set := c.SetOf(offered.Index)
	var shards []layout.Copy
	for shard := range set.Domains() {
		if o, present := c.ShardAt(set.Index(shard)); present {
			shards = append(shards, o)
		}
	}
	aged, err := rs.ageAll(shards)
	if err != nil {
		return err
	}
	if len(slices.DeleteFunc(aged, func(o agedCopy) bool { return o.outdated || !o.hasData() })) >= int(set.Data) {
		return errors.New("it is not needed, because the other objects of its erasure code have its current bytes")
	}
	for index := range layout.StripeIndex(len(c.Stripes)) {
		if o, present := c.ShardAt(index); !present || !rs.copier.isSound(file, o) {
			return errors.New("accepting it would drop the parity, which another stripe needs: that one is lost, or its OST is down")
		}
	}
	_, err = rs.files.Change(ctx, file.FID, func(now *heal.File) error {
		if same := now.Layout.ByID(c.ID); sameObjects(c, same) && slices.Equal(same.Seal.Shards, c.Seal.Shards) {
			same.Unseal()
			return nil
		}
		return heal.ErrUnchanged
	})
	return err
}
