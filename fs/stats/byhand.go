package stats

import (
	"slices"
	"sync"
)

// byHand has the last value that each parameter was given through a Node, the oldest first. Safe for concurrent use.
type byHand struct {
	mu       sync.Mutex
	settings []Setting // guarded by mu
}

// note records a value. A command leaves none behind, and neither does "clear", which empties a cache.
func (b *byHand) note(e *Entry, value string) {
	if e.Kind != KindParam || e.command != nil || value == "clear" {
		return
	}
	b.forget(e.Path)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.settings = append(b.settings, Setting{Pattern: e.Path, Value: value})
}

func (b *byHand) forget(path string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.settings = slices.DeleteFunc(b.settings, func(s Setting) bool { return s.Pattern == path })
}

// SetByHand lists the parameters that were set through a Node and have got no permanent value since, in the order in which they were set.
func (r *Registry) SetByHand() []Setting {
	r.byHand.mu.Lock()
	defer r.byHand.mu.Unlock()
	return slices.Clone(r.byHand.settings)
}
