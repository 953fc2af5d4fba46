package stats

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// TryPermanent gives a setting to the parameters that it matches, ahead of the SetPermanent that will bring it, and returns the first refusal.
// One that matches only what cannot be set is refused with ErrReadOnly. One that matches nothing is not refused.
func (r *Registry) TryPermanent(s Setting) error {
	found, err := r.matching(s.Pattern)
	if err != nil || len(found) == 0 {
		return err
	}
	settable := slices.DeleteFunc(slices.Clone(found), func(e *Entry) bool { return e.Kind != KindParam || e.set == nil })
	if !slices.ContainsFunc(found, (*Entry).Writable) {
		return fmt.Errorf("%s: %w", found[0].Path, ErrReadOnly)
	}
	var before []string
	for _, e := range settable {
		was := e.Text()
		if err := e.set(s.Value); err != nil {
			for i, text := range before {
				_ = settable[i].set(text) // One that does not take its own text keeps a value that it has accepted.
			}
			return fmt.Errorf("%s: %w", e.Path, err)
		}
		before = append(before, was)
	}
	r.addPermanent(s)
	for _, e := range settable {
		r.settle(e, s.Value, true) // Another setting may count more.
	}
	return nil
}

// addPermanent enters a setting without applying it. Precondition: its pattern is valid.
func (r *Registry) addPermanent(s Setting) {
	p, _ := compile(s.Pattern)
	r.mu.Lock()
	defer r.mu.Unlock()
	settings := slices.DeleteFunc(slices.Clone(r.permanent.settings), func(c compiledSetting) bool { return c.Pattern == s.Pattern })
	r.permanent.settings = append(settings, compiledSetting{Setting: s, pattern: p, glob: isGlob(s.Pattern)})
	r.permanent.sort()
	r.permanent.epoch++
	if r.permanent.refused == nil {
		r.permanent.refused = func(string, error) {}
	}
}

// CanMatch reports whether a pattern can match a path of a form, in which an element "*" stands for any device and {a,b} for either.
func CanMatch(pattern, form string) bool {
	p, _ := compile(pattern) // One that is malformed matches nothing.
	f, _ := compile(form)
	for _, a := range p.alternatives {
		if slices.ContainsFunc(f.alternatives, a.canMatch) {
			return true
		}
	}
	return p.all
}

func (a alternative) canMatch(form alternative) bool {
	globs, elements := strings.Split(a.glob, "/"), strings.Split(form.glob, "/")
	if len(elements) < len(globs) || a.rest != (len(elements) > len(globs)) {
		return false
	}
	for i, glob := range globs {
		if ok, _ := path.Match(glob, elements[i]); !ok && elements[i] != "*" {
			return false
		}
	}
	return true
}
