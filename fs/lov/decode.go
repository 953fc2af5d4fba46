package lov

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/rules/erasure"
)

// This file computes the bytes of a coded stripe from the other shards of its set.

// codedSet is the shards of one set, in one view.
type codedSet struct {
	layout.Set
	v *view
	c *layout.Component
	// members are by shard, and nil where the layout has none.
	members []*member
}

// shardSet is some shards of a set.
type shardSet uint32

func (s shardSet) has(shard int) bool { return s>>shard&1 != 0 }

func (s *codedSet) length(shard int) uint64 { return s.c.LengthAt(s.Index(shard)) }

// within is how many of n bytes at off a shard has.
func (s *codedSet) within(shard int, off uint64, n int) int {
	length := s.length(shard)
	return int(min(uint64(n), length-min(length, off)))
}

// usable returns a shard's member if it can be asked, and else nil.
func (s *codedSet) usable(shard int) *member {
	if m := s.members[shard]; m != nil && m.found.Load() {
		return m
	}
	return nil
}

func (s *codedSet) health(shard int) osc.Health { return s.members[shard].health() }

// byHealth lists the usable shards but for some, the healthiest first. Data precedes parity, since its OSTs are being read anyway.
func (s *codedSet) byHealth(without shardSet) []int { return s.appendByHealth(nil, without) }

func (s *codedSet) appendByHealth(list []int, without shardSet) []int {
	var health [layout.MaxShards]osc.Health // It may change during the sort.
	for shard := range s.members {
		if !without.has(shard) && s.usable(shard) != nil {
			list = append(list, shard)
			health[shard] = s.health(shard)
		}
	}
	slices.SortStableFunc(list, func(a, b int) int { return cmp.Compare(health[a], health[b]) })
	return list
}

// offer makes the first of some shards the alternatives of a wait.
func (s *codedSet) offer(to *osc.Alternatives, shards []int) {
	for i, shard := range shards[:min(len(shards), len(to.OSTs))] {
		to.OSTs[i] = s.members[shard].OSC()
	}
}

// awaitShard runs fn on a member. cut says that the wait has ended because an alternative would serve better.
func awaitShard(
	ctx context.Context, m *member, p osc.Purpose, others *osc.Alternatives, fn func(context.Context, *member) error,
) (cut bool, err error) {
	w := m.Await(ctx, p|osc.Yielding, others)
	err = fn(w, m)
	switch {
	case !w.End() || err == nil:
		return false, err
	case m.Outdated():
		return false, errLeft
	}
	return true, nil
}

// errShortShard is the error of an object that ends before its length. Its bytes are lost, and are no zeros.
var errShortShard = status.Errorf(status.IO, "lov: an object of a coded component is missing or short")

func isFaultOfShard(ctx context.Context, err error) bool {
	return isFaultOfCopy(ctx, err) || status.Of(err) == status.NotExist
}

// readShard fills b, which lies within the shard's length. The OST takes the lock.
func readShard(ctx context.Context, m *member, b []byte, off uint64) error {
	for len(b) > 0 {
		n, err := m.ReadThrough(ctx, b, off)
		if err != nil {
			return err
		}
		if n == 0 {
			return errShortShard
		}
		b = b[n:]
		off = off + uint64(n)
	}
	return nil
}

var (
	// errOtherShards asks for another step.
	errOtherShards  = errors.New("lov: other shards have to be read")
	errTooFewShards = status.Errorf(status.IO, "more objects of a coded component are lost or damaged than it has parity: see 'lctl rebuild_status'")
)

// decoding is what one read has learnt of the shards. release follows.
type decoding struct {
	set *codedSet
	// failed shards have given an error. read has the bytes of those in have.
	failed, have shardSet
	read         []shardRead
	sibling      *sibling
}

// shardRead is the same range of another shard.
type shardRead struct {
	shard  int
	buffer *[]byte
	cut    bool
	err    error
}

func (d *decoding) noteFailure(shard int, err error) {
	if err != nil {
		d.failed |= 1 << shard
	}
}

func (d *decoding) release() {
	for _, r := range d.read {
		d.set.v.f.set.shardBuffers.Put(r.buffer)
	}
	d.read = nil
	d.have = 0
}

func (d *decoding) keep(r shardRead) {
	d.read = append(d.read, r)
	d.have |= 1 << r.shard
}

func (d *decoding) newRead(shard, n int) shardRead {
	buffer, _ := d.set.v.f.set.shardBuffers.Get().(*[]byte)
	if buffer == nil {
		buffer = new([]byte)
	}
	*buffer = slices.Grow((*buffer)[:0], n)[:n]
	return shardRead{shard: shard, buffer: buffer}
}

// step reads as many further shards as are needed, and fills b if all of them have answered.
func (d *decoding) step(ctx context.Context, o *coded, b []byte, off uint64) error {
	s := o.set
	for shard := range int(s.Data) { // A shard is known to be zeros behind its end, wherever its object is.
		if !d.have.has(shard) && s.within(shard, off, len(b)) == 0 {
			d.keep(d.newRead(shard, 0))
		}
	}
	needed, candidates := int(s.Data)-len(d.read), s.byHealth(d.failed|d.have|1<<o.shard)
	if len(candidates) < needed {
		if !d.failed.has(o.shard) && s.usable(o.shard) != nil && d.failed != 0 {
			return d.insist(ctx, o, b, off)
		}
		return s.v.f.fail(errTooFewShards)
	}
	spare := slices.Clone(candidates[needed:])
	if !d.failed.has(o.shard) && s.usable(o.shard) != nil {
		spare = slices.Insert(spare, 0, o.shard)
	}
	if err := d.fetch(ctx, candidates[:needed], spare, off, len(b)); err != nil {
		return err
	}
	return d.apply(o, b)
}

// insist waits for the stripe's own OST, which is slow or away, after too many other shards have failed.
func (d *decoding) insist(ctx context.Context, o *coded, b []byte, off uint64) error {
	_, err := awaitShard(ctx, o.set.members[o.shard], osc.ToRead|osc.OnDisk, nil, func(ctx context.Context, m *member) error {
		return readShard(ctx, m, b, off)
	})
	if !isFaultOfShard(ctx, err) {
		return err
	}
	d.noteFailure(o.shard, err)
	return errOtherShards
}

// fetch reads n bytes at off of some shards in parallel. It gives up on one when a spare one would serve better.
func (d *decoding) fetch(ctx context.Context, shards, spare []int, off uint64, n int) error {
	s := d.set
	alternatives := osc.Alternatives{Limit: osc.Slow}
	s.offer(&alternatives, spare)
	reads := make([]shardRead, len(shards))
	for i, shard := range shards {
		reads[i] = d.newRead(shard, s.within(shard, off, n))
	}
	shared := withoutParking(ctx)
	_ = fanOut(reads, func(r *shardRead) error { // The errors are in reads.
		r.cut, r.err = awaitShard(shared, s.members[r.shard], osc.ToRead|osc.OnDisk, &alternatives, func(ctx context.Context, m *member) error {
			return readShard(ctx, m, *r.buffer, off)
		})
		return nil
	})
	var fatal, again error
	for _, r := range reads {
		switch {
		case !r.cut && r.err == nil:
			d.keep(r)
			continue
		case isFaultOfShard(ctx, r.err):
			d.noteFailure(r.shard, r.err)
			s.v.f.readFailed()
		default:
			fatal = cmp.Or(fatal, r.err)
		}
		again = errOtherShards
		d.set.v.f.set.shardBuffers.Put(r.buffer)
	}
	return cmp.Or(fatal, again)
}

// apply fills b from the shards that were read.
func (d *decoding) apply(o *coded, b []byte) error {
	f := o.set.v.f
	// A reader that has stood still may have read some shards before a thaw, and others after the writes that followed it.
	if !f.set.codes.Leased(f.fid) {
		f.Doubt()
		return errLeft
	}
	shards, sources := make([]int, len(d.read)), make([][]byte, len(d.read))
	for i, r := range d.read {
		shards[i] = r.shard
		sources[i] = *r.buffer
	}
	recipe, err := erasure.NewRecipe(o.set.Code, shards, o.shard)
	if err != nil {
		return f.fail(err)
	}
	recipe.Apply(b, sources)
	other := d.sibling
	if other == nil || d.have.has(other.shard) {
		return nil
	}
	if recipe, err = erasure.NewRecipe(o.set.Code, shards, other.shard); err != nil {
		return f.fail(err)
	}
	other.buffer = d.newRead(other.shard, other.n).buffer
	recipe.Apply(*other.buffer, sources)
	return nil
}
