package lov

import (
	"context"
	"sync"

	"github.com/strakefs/strake/internal/base/handover"
)

// Two missing stripes of a set are decoded from the same shards, and a sequential reader needs them one after the other. So the read of one
// stripe decodes the other too, and leaves those bytes here. A read either waits for such bytes or makes them, so no two wait for each other.

// siblingsMax bounds the ranges that a mount keeps.
const siblingsMax = 16

// sibling is a range of one stripe that the read of another stripe decodes.
type sibling struct {
	set   *codedSet
	shard int
	off   uint64
	n     int
	// ready is closed when that read has ended. buffer is nil then if it has decoded nothing.
	ready  chan struct{}
	buffer *[]byte
}

// siblings has the latest of them that nobody has taken.
type siblings struct {
	mu     sync.Mutex
	ranges [siblingsMax]*sibling // guarded by mu
	next   int                   // guarded by mu
}

// takeOrOffer removes and returns the range that has n bytes of a stripe at offer.off. If there is none, it enters offer and returns nil.
func (s *siblings) takeOrOffer(o *coded, n int, offer *sibling) *sibling {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, r := range s.ranges {
		if r != nil && r.set == o.set && r.shard == o.shard && r.off == offer.off && r.n >= n {
			s.ranges[i] = nil
			return r
		}
	}
	s.ranges[s.next] = offer
	s.next = (s.next + 1) % siblingsMax
	return nil
}

// missingSibling returns another stripe of the set that has to be decoded, if this one has to.
func (o *coded) missingSibling() (shard int, found bool) {
	if o.own() != nil {
		return 0, false
	}
	for shard := range int(o.set.Data) {
		if other := (coded{set: o.set, shard: shard}); shard != o.shard && other.own() == nil {
			return shard, true
		}
	}
	return 0, false
}

// readShared is readData that shares its work with the read of a missing sibling.
func (o *coded) readShared(ctx context.Context, sp *span, b []byte, off uint64) error {
	shard, found := o.missingSibling()
	if !found {
		return o.readData(ctx, sp, b, off, nil)
	}
	mount := o.set.v.f.set
	offer := &sibling{set: o.set, shard: shard, off: off, n: o.set.within(shard, off, len(b)), ready: make(chan struct{})}
	taken := mount.siblings.takeOrOffer(o, len(b), offer)
	if taken == nil {
		defer close(offer.ready)
		return o.readData(ctx, sp, b, off, offer)
	}
	if err := handover.Await(ctx, taken.ready); err != nil {
		return err
	}
	if taken.buffer == nil {
		return o.readData(ctx, sp, b, off, nil)
	}
	copy(b, *taken.buffer)
	mount.shardBuffers.Put(taken.buffer)
	return nil
}
