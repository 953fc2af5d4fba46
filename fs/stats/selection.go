package stats

import (
	"slices"
	"strings"
	"sync/atomic"
)

// Selection follows the permanent settings whose names have a prefix. It is for settings that are data, and belong to no parameter.
type Selection struct {
	prefix   string
	settings atomic.Pointer[[]Setting]
}

// Load returns the settings, or nil if there are none. They must not be changed. The pointer changes only when they do.
func (s *Selection) Load() *[]Setting { return s.settings.Load() }

// Select returns the selection of a prefix, which lasts as long as the tree. That of a nil registry is always empty.
func (r *Registry) Select(prefix string) *Selection {
	s := &Selection{prefix: prefix}
	if r == nil {
		return s
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, have := range r.selections {
		if have.prefix == prefix {
			return have
		}
	}
	r.selections = append(r.selections, s)
	s.update(&r.permanent)
	return s
}

// update takes the selection's settings from p. Precondition: the tree's mutex is held.
func (s *Selection) update(p *permanent) {
	var next []Setting
	for _, c := range p.settings {
		if strings.HasPrefix(c.Pattern, s.prefix) {
			next = append(next, c.Setting)
		}
	}
	if len(next) == 0 {
		s.settings.Store(nil)
	} else if last := s.Load(); last == nil || !slices.Equal(*last, next) {
		s.settings.Store(&next)
	}
}
