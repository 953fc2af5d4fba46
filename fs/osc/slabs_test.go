package osc

import (
	"runtime"
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/huge"
)

func TestSlabsGoTogether(t *testing.T) {
	c := NewCache(2 * LeastLimit)
	s := c.join()
	fill := func() (held []*page) {
		for c.take(s, largeBytes) {
			held = append(held, c.page(largeBytes))
		}
		return held
	}
	isHuge := func(p *page) bool { return p.huge }
	held := fill()
	if first := slices.IndexFunc(held, isHuge); first != huge.MaxBytes/largeBytes {
		t.Fatalf("the first buffer of a slab is number %d", first)
	}
	last := len(held) - 1
	c.give(s, held[:last])
	c.SetLimit(2*LeastLimit - largeBytes)
	c.give(s, held[last:])
	if slices.ContainsFunc(c.large, isHuge) || c.free != bytesOf(c.large) {
		t.Errorf("one had to go, and others stay; %d bytes are free, %d in the list", c.free, bytesOf(c.large))
	}
	if held = fill(); slices.ContainsFunc(held, isHuge) {
		t.Error("new slabs were made at once")
	}
	c.give(s, held)
	c.trim()
	if runtime.GC(); !slices.ContainsFunc(fill(), isHuge) {
		t.Error("no slabs after the cache was idle")
	}
}
