package lfs

import (
	"cmp"
	"slices"

	"github.com/strakefs/strake/fs/layout"
)

// choice says which components are meant; the zero choice means all.
type choice struct {
	// on says that something is chosen.
	on         bool
	id         uint32 // 0: any
	flags      flagChoice
	start, end bound
	// mirror and mirrorIndex are about the id of a mirror, and its place from 1.
	mirror, mirrorIndex bound
	osts                []layout.OSTIndex // empty: any
}

// bound is a place in a file that others are held against.
type bound struct {
	on bool
	// side is 0 for the place itself, 1 for what is larger, -1 for what is smaller.
	side int
	at   uint64
}

func (b bound) has(v uint64) bool { return !b.on || cmp.Compare(v, b.at) == b.side }

// parseBound reads a place with + for larger or - for smaller before it.
func parseBound(text string) (bound, error) {
	b := bound{on: true}
	if text != "-1" {
		b.side, text = cutSign(text)
	}
	var err error
	b.at, err = parseOffset(text)
	return b, err
}

// has reports whether a component is meant.
func (w *choice) has(c *layout.Component) bool {
	switch {
	case !w.on:
		return true
	case !w.mirror.has(uint64(mirrorID(c))), w.id != 0 && w.id != c.ID && entryID(mirrorID(c), w.id) != c.ID, !w.flags.has(c), !w.start.has(c.Extent.Start), !w.end.has(c.Extent.End):
		return false
	}
	return len(w.osts) == 0 || usesOST(c, func(ost layout.OSTIndex) bool { return slices.Contains(w.osts, ost) })
}

// optional is a flag whose argument may be left out: with one it chooses components, without it asks for a value of theirs. It implements pflag.Value.
type optional struct {
	on     *bool
	choose func(text string) error
}

// Set takes the argument, or "true" for none.
func (o optional) Set(text string) error {
	if text == "true" {
		*o.on = true
		return nil
	}
	return o.choose(text)
}

// String is the default, which is nothing.
func (o optional) String() string { return "" }

// Type is a flag's that needs no argument.
func (o optional) Type() string { return "bool" }
