package lov

import (
	"context"
	"errors"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
)

// coded is the object of a stripe of a coded component, in one view. Its bytes do not change while the view is relied on, so the layout tells
// its size, and it needs a lock only to have the kernel's pages dropped later. decode.go reads it when its own OST cannot.
type coded struct {
	set   *codedSet
	shard int
}

// addCoded adds the slots of a coded component.
func (v *view) addCoded(c *layout.Component, known map[layout.Stripe]*member) {
	for set := range c.Sets {
		s := &codedSet{Set: set, v: v, c: c, members: make([]*member, set.Domains())}
		for shard := range s.members {
			index := set.Index(shard)
			if object, ok := c.ShardAt(index); ok {
				s.members[shard] = v.addMember(c, index, object.Stripe, known)
				s.members[shard].belongTo(nil)
				s.members[shard].isShard.Store(true)
			}
			if !c.IsParity(index) {
				object := &coded{set: s, shard: shard}
				v.objects = append(v.objects, slot{object: object, striped: object, c: c, s: index, tag: len(v.objects)})
			}
		}
	}
}

func (o *coded) length() uint64 { return o.set.length(o.shard) }

// own is the member that has the stripe's bytes, or nil if it is lost or decoding would serve better.
func (o *coded) own() *member {
	m := o.set.usable(o.shard)
	if m == nil || m.health() == osc.Healthy {
		return m
	}
	if others := o.set.byHealth(1 << o.shard); len(others) >= int(o.set.Data) && o.set.health(others[o.set.Data-1]) < min(m.health(), osc.Away) {
		return nil
	}
	return m
}

// onOwn runs fn on the stripe's own member. It reports false if decoding has to take over, with the member's error if it has failed.
func (o *coded) onOwn(ctx context.Context, p osc.Purpose, fn func(context.Context, *member) error) (done bool, err error) {
	for m := o.own(); m != nil; m = o.own() {
		alternatives := osc.Alternatives{Limit: osc.Slow}
		var memory [layout.MaxShards]int
		if others := o.set.appendByHealth(memory[:0], 1<<o.shard); len(others) >= int(o.set.Data) {
			o.set.offer(&alternatives, others[o.set.Data-1:])
		}
		switch cut, err := awaitShard(ctx, m, p, &alternatives, fn); {
		case cut:
		case isFaultOfShard(ctx, err):
			o.set.v.f.readFailed()
			return false, err
		default:
			return true, err
		}
	}
	return false, nil
}

// tryLock takes no write lock: whoever asks for one only needs the size to stand still.
func (o *coded) tryLock(mode ldlm.Mode, sp *span) bool {
	m := o.own()
	return mode == ldlm.PW || m == nil || m.TryLock(mode, sp.e, &sp.pin.Pin)
}

// lock goes without a lock where the stripe's OST cannot give one.
func (o *coded) lock(ctx context.Context, a osc.Ask, sp *span) error {
	if a.Mode == ldlm.PW {
		return nil
	}
	a.Extent = sp.e
	done, err := o.onOwn(ctx, osc.ToRead, func(ctx context.Context, m *member) error { return m.Lock(ctx, a, &sp.pin.Pin) })
	if !done {
		return nil
	}
	return err
}

func (o *coded) read(ctx context.Context, sp *span, b []byte, off uint64, paged bool) (uint64, error) {
	if paged && !sp.pin.held() {
		o.set.v.f.noteLoose(extent.Extent{Start: sp.fileOffset(off), End: sp.fileOffset(off+uint64(len(b))-1) + 1})
	}
	n := o.set.within(o.shard, off, len(b))
	clear(b[n:])
	if n == 0 {
		return 0, nil
	}
	return 0, o.readShared(ctx, sp, b[:n], off)
}

// readData reads bytes that lie within the stripe's length. If it decodes them in one piece, it also fills other, which may be nil.
func (o *coded) readData(ctx context.Context, sp *span, b []byte, off uint64, other *sibling) error {
	d := decoding{set: o.set, sibling: other}
	defer d.release()
	for {
		if !d.failed.has(o.shard) {
			done, err := o.onOwn(ctx, osc.ToRead|osc.OnDisk, func(ctx context.Context, m *member) error {
				if size, _, known := sp.pin.Size(); known && size >= off+uint64(len(b)) {
					return m.Read(ctx, b, off, sp.pin.Handle())
				}
				return readShard(ctx, m, b, off)
			})
			if done {
				return err
			}
			d.noteFailure(o.shard, err)
		}
		err := d.step(ctx, o, b, off)
		switch half := halfway(off, len(b)); {
		case errors.Is(err, errOtherShards):
		case errors.Is(err, errTooFewShards) && half > 0: // The shards may be damaged in different blocks.
			d.release()
			if err := o.readData(ctx, sp, b[:half], off, nil); err != nil {
				return err
			}
			return o.readData(ctx, sp, b[half:], off+uint64(half), nil)
		default:
			return err
		}
	}
}

// halfway is the length of the first half of n bytes at off, which ends with a block. It is 0 if they lie in one block.
func halfway(off uint64, n int) int {
	first, last := off/pageSize, (off+uint64(n)-1)/pageSize
	if first == last {
		return 0
	}
	return int((first+last+1)/2*pageSize - off)
}

// seek takes all of the stripe for data where its OST cannot tell.
func (o *coded) seek(ctx context.Context, sp *span, off uint64, hole bool) (at uint64, found bool, err error) {
	if size, _, known := sp.pin.Size(); known && size >= o.length() {
		done, err := o.onOwn(ctx, osc.ToRead|osc.OnDisk, func(ctx context.Context, m *member) (err error) {
			at, found, err = m.Seek(ctx, off, hole, sp.pin.Handle())
			return err
		})
		if done {
			return at, found, err
		}
	}
	if hole {
		return max(off, o.length()), true, nil
	}
	return off, off < o.length(), nil
}

func (o *coded) fileSize(_ context.Context, sp *span) (uint64, error) {
	return sp.c.FileSize(sp.s, o.length()), nil
}

func (o *coded) glimpse(ctx context.Context, sp *span) (Sizes, error) {
	return o.glimpseUnlocked(ctx, sp.slot)
}

func (o *coded) glimpseUnlocked(_ context.Context, sl *slot) (Sizes, error) {
	blocks := sl.usage().Blocks
	s := Sizes{Size: sl.c.FileSize(sl.s, o.length()), Blocks: blocks, Written: blocks, Held: true}
	if ns := sl.c.Seal.MtimeNs; ns != 0 {
		s.Mtime = attr.TimeOf(time.Unix(0, ns))
		s.Ctime = s.Mtime
	}
	return s, nil
}

func (o *coded) Version(context.Context) (uint64, error) { return o.set.c.CodedVersion(), nil }

func (o *coded) reader(uint64) *osc.Object {
	if m := o.own(); m != nil {
		return &m.Object
	}
	return nil
}

func (o *coded) reachable() bool {
	m := o.own()
	return m == nil || m.answers()
}

func (o *coded) advise(ctx context.Context, drop bool, e extent.Extent) error {
	if m := o.own(); m != nil && m.answers() {
		return m.Advise(ctx, drop, e)
	}
	return nil
}

// errSealed is what a change of a coded stripe would get. File.relyUnsealed has the component thawed before any change.
var errSealed = status.Errorf(status.IO, "lov: a coded component was about to be changed")

func (*coded) write(context.Context, *span, writing, layout.Chunk, []byte) (int, error) {
	return 0, errSealed
}

func (*coded) truncate(*span, attr.Time) error { return errSealed }

func (*coded) fallocate(*span, uint32, attr.Time) error { return errSealed }

// The rest is about data that has been written.

func (*coded) dirty() bool                            { return false }
func (*coded) flush(context.Context, flushMode) error { return nil }
func (*coded) failed(avoided) copySet                 { return 0 }
func (*coded) setSpace(uint64, uint64, bool)          {}
func (*coded) hide(*osc.Curtain)                      {}
func (*coded) show(*osc.Curtain)                      {}
func (*coded) start(extent.Extent)                    {}
func (*coded) awaitKilled(context.Context) error      { return nil }
func (*coded) sync(context.Context) error             { return nil }

func (*coded) awaitWrites(context.Context, func(context.Context, *osc.Object) error) error {
	return nil
}
