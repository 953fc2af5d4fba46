package lfs

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// This file shows erasure codes, and finds files by them.

// stateLost is the state of a shard that has to be reconstructed.
const stateLost = "lost"

// codeState is the state of a component with a code and with objects.
func codeState(c *layout.Component) string {
	switch {
	case c.Coded():
		return "coded"
	case c.Seal != nil:
		return "coding"
	}
	return "mirrored"
}

// sealObjects returns a component's parity, and the copies that a thaw or a reconstruction is filling.
func sealObjects(c *layout.Component) []layout.Copy {
	if c.Seal == nil {
		return nil
	}
	return c.Seal.Objects
}

// usesOST reports whether an entry of byMirror has data or parity on one of some OSTs.
func usesOST(entry *layout.Component, meant func(layout.OSTIndex) bool) bool {
	return slices.ContainsFunc(entry.Stripes, func(s layout.Stripe) bool { return meant(s.OST) }) ||
		slices.ContainsFunc(sealObjects(entry), func(o layout.Copy) bool { return meant(o.OST) })
}

// objectState is the state of one of a component's objects.
func objectState(c *layout.Component, o layout.Copy) string {
	if c.Coded() && !c.IsParity(o.Index) && c.Stripes[o.Index] == o.Stripe && c.Seal.Shards[o.Index].Lost {
		return stateLost
	}
	return o.State.String()
}

// listedObjects returns the objects that are printed with an entry of byMirror. What all mirrors of a sealed component share is printed with
// the first of its entries. The index of parity counts from 0.
func (s *subject) listedObjects(entry *layout.Component) (data, parity []layout.Copy) {
	if entry.Seal == nil {
		return slices.Collect(entry.Objects), nil
	}
	first := !slices.Contains(s.listed, entry.Seal)
	if first || !entry.Coded() {
		data = slices.Clone(entry.Copies)
	}
	if !first {
		return data, nil
	}
	s.listed = append(s.listed, entry.Seal)
	stripes := layout.StripeIndex(entry.StripeCount) // The entry may lack some of the Stripes.
	for _, o := range entry.Seal.Objects {
		if o.Index < stripes {
			data = append(data, o)
		} else {
			o.Index -= stripes
			parity = append(parity, o)
		}
	}
	return data, parity
}

// codeMap prints the sets of the chosen components, as YAML.
func (p *printer) codeMap(s *subject, places []int) {
	printed := false
	for i := range s.stored.Components {
		c := &s.stored.Components[i]
		chosen := slices.ContainsFunc(places, func(k int) bool { return s.layout.Components[k].Extent == c.Extent })
		if !chosen || c.SetCount() == 0 {
			continue
		}
		printed = true
		p.f("- component: %d\n  e_start:   %d\n  e_end:     %s\n", c.ID, c.Extent.Start, endText(c.Extent.End))
		p.f("  ec:        %v\n  ec_state:  %s\n  sets:\n", c.Code, codeState(c))
		for number := range c.SetCount() {
			p.f("  - set: %d\n    shards:\n", number)
			for set, shard := c.Set(number), 0; shard < set.Domains(); shard++ {
				p.shard(c, set.Index(shard))
			}
		}
	}
	if !printed {
		p.f("# has no objects with an erasure code\n")
	}
}

// shard prints a line for each object of a shard, and one for parity that is lost.
func (p *printer) shard(c *layout.Component, index layout.StripeIndex) {
	name := fmt.Sprintf("data: %d", index)
	if c.IsParity(index) {
		name = fmt.Sprintf("parity: %d", int(index)-len(c.Stripes))
		if c.Coded() {
			if _, present := c.ShardAt(index); !present {
				p.f("    - { %s, l_state: %s }\n", name, stateLost)
			}
		}
	}
	for o := range c.Objects {
		if o.Index == index {
			p.f("    - { %s, l_ost_idx: %d, l_state: %s }\n", name, o.OST, objectState(c, o))
		}
	}
}

// codeWord is find's test -ec.
func codeWord() word {
	return word{names: codeFlag, optional: regexp.MustCompile(`^(\d+\+\d+|none)$`), test: func(_ *query, text string) (test, error) {
		if text == "" {
			return layoutTest((*layout.Layout).HasCode), nil
		}
		code, err := parseCode(text)
		return layoutTest(func(l *layout.Layout) bool {
			if code.IsZero() {
				return !l.HasCode()
			}
			return slices.ContainsFunc(l.Components, func(c layout.Component) bool { return c.Code == code })
		}), err
	}}
}

// lacksShards is lacksCopies for a coded component.
func lacksShards(c *layout.Component, up map[layout.OSTIndex]bool) (degraded, lost bool) {
	for set := range c.Sets {
		usable := 0
		for shard := range set.Domains() {
			if o, present := c.ShardAt(set.Index(shard)); present && up[o.OST] {
				usable++
			}
		}
		if usable < int(set.Data) {
			return false, true
		}
		degraded = degraded || usable < set.Domains()
	}
	return degraded, false
}

// codedDifference describes a difference in a coded component.
func codedDifference(d virtual.MirrorDifference) error {
	switch {
	case !d.Parity:
		return fmt.Errorf("chunk [%#x, %#x) has erasure-coded data on OST %d that is damaged or missing", d.Start, d.End, d.OST)
	case d.Damaged:
		return fmt.Errorf("chunk [%#x, %#x) has parity on OST %d that is damaged or missing", d.Start, d.End, d.OST)
	}
	return fmt.Errorf("chunk [%#x, %#x) has parity on OST %d that does not fit its data", d.Start, d.End, d.OST)
}
