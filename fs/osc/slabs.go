package osc

import (
	"slices"

	"github.com/strakefs/strake/fs/huge"
)

// slabs is where the large buffers of a busy Cache come from. A stream passes hundreds of MiB of them, and in huge pages pays less for faults and TLB misses.
//
// The collector frees a slab only with the last of its buffers, so a few that stay would hold all the memory. Therefore when one has to go all do, and
// buffers are ordinary ones until the cache has been idle.
//
// Invariant: while they are retired, no buffer of a slab is in a free list.
type slabs struct {
	source  huge.Source
	retired bool
}

// cuts reports whether a cache that has so many bytes in use takes a new large buffer from a slab. For a few writes that would waste most of one.
func (s *slabs) cuts(inUse int64) bool { return !s.retired && inUse > huge.MaxBytes }

func (c *Cache) retireSlabsLocked() {
	before := len(c.large)
	c.large = slices.DeleteFunc(c.large, func(p *page) bool { return p.huge })
	c.free -= int64(before-len(c.large)) * largeBytes
	c.slabs.retired = true
}
