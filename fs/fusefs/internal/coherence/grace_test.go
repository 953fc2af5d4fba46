package coherence

import "testing"

func TestPaddedPageIsHeldOnlyAfterARemovalWithoutProof(t *testing.T) {
	evict := func(p *paddedPage) { p.beginProof()() }
	fill := func(p *paddedPage) { p.fill(false) }
	beginCut := func(p *paddedPage) { p.addRemovals(1) }
	endCut := func(p *paddedPage) { p.addRemovals(-1) }
	fillDoomed := func(p *paddedPage) { p.fill(true) }
	fillDuringEviction := func(p *paddedPage) {
		proven := p.beginProof()
		p.fill(false)
		proven()
	}
	type steps = []func(*paddedPage)
	for _, c := range []struct {
		name  string
		steps steps
		held  bool
	}{
		{"a page that stays", steps{fill}, false},
		{"a cut after an eviction", steps{fill, evict, beginCut, endCut, fill}, false},
		{"a cut of a cache that is not known", steps{beginCut}, true},
		{"a cut without an eviction", steps{evict, fill, beginCut, endCut}, true},
		{"a READ during the eviction", steps{fillDuringEviction, beginCut, endCut}, true},
		{"a READ during the cut", steps{evict, beginCut, fill, evict, endCut}, true},
		{"a READ that a cut waits for", steps{evict, fillDoomed}, true},
	} {
		var p paddedPage
		for _, step := range c.steps {
			step(&p)
		}
		if got := p.mayBeHeld(); got != c.held {
			t.Errorf("%s: mayBeHeld is %v", c.name, got)
		}
	}
}
