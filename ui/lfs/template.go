package lfs

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
)

// Long names of the flags that describe one component. They are the keys of a spec.
const (
	endFlag     = "component-end"
	countFlag   = "stripe-count"
	overFlag    = "overstripe-count"
	sizeFlag    = "stripe-size"
	indexFlag   = "stripe-index"
	ostFlag     = "ost"
	poolFlag    = "pool"
	patternFlag = "layout"
	stepFlag    = "extension-size"
)

// given is a flag of a component as it stands on the command line.
type given struct{ name, value string }

// componentFlag notes every use of a flag, in the order of the command line: the same flag may come again behind the next -E. It implements pflag.Value.
type componentFlag struct {
	name string
	to   *[]given
}

// Set notes one use. It refuses a second value for the same component, which would replace the first.
func (f componentFlag) Set(text string) error {
	for _, g := range slices.Backward(*f.to) {
		if g.name == endFlag || g.name == mirrorFlag {
			break
		}
		if g.name == f.name && g.name != ostFlag && g.value != text {
			return fmt.Errorf("it is already given as %q, and takes one value for each component", g.value)
		}
	}
	*f.to = append(*f.to, given{f.name, text})
	return nil
}

// String is the default, which is nothing.
func (f componentFlag) String() string { return "" }

// Type is the placeholder in the help.
func (f componentFlag) Type() string { return "string" }

// spec is what was said of one component, by the long names of flags. What is not there was not said.
type spec map[string]string

// specsOf parts what was given into components: each -E but the first begins another one.
func specsOf(list []given) []spec {
	last := spec{}
	all := []spec{last}
	for _, g := range list {
		if _, has := last[g.name]; has && g.name == endFlag {
			last = spec{}
			all = append(all, last)
		}
		if before, has := last[g.name]; has && g.name == ostFlag { // the lists of several -o make one
			g.value = before + "," + g.value
		}
		last[g.name] = g.value
	}
	return all
}

// templateOf makes a layout template of what was said of its components, the first of which begins at start. What is left open of stripes and pool stays
// zero, and is taken from the component before by the MDT. A template begins at 0 in any case.
func templateOf(all []spec, start uint64) (*layout.Layout, error) {
	if len(all) == 1 && all[0].wantsDefaultCoded() {
		return all[0].defaultCoded()
	}
	l := new(layout.Layout)
	var before layout.Component
	for i, s := range all {
		c, err := s.component(i)
		if err != nil {
			return nil, s.blame(patternFlag, err)
		}
		if err := s.setCode(&c, &before); err != nil {
			return nil, s.blame(codeFlag, err)
		}
		before = c
		if c.Extent.End <= start {
			return nil, s.blame(endFlag, usagef("-E %s does not lie behind %s, where the component before ends", s[endFlag], endText(start)))
		}
		c.Extent.Start, start = start, c.Extent.End
		l.Components = append(l.Components, c)
		if text, said := s[stepFlag]; said {
			step, err := parseStep(text, c.Extent)
			if err != nil {
				return nil, err
			}
			l.Components = append(l.Components, reserve(&l.Components[len(l.Components)-1], step))
		}
	}
	if len(l.Components) > layout.MaxComponents {
		return nil, usagef("%d components, extensions with them: a layout has at most %d", len(l.Components), layout.MaxComponents)
	}
	for i := range l.Components {
		l.Components[i].ID = uint32(i + 1)
	}
	l.Components[0].Extent.Start = 0
	if err := mirrorTheRest(l); err != nil {
		return nil, err
	}
	return l, l.Check()
}

// reserve cuts a component off behind its first step, and returns what it grows into step by step.
func reserve(c *layout.Component, step uint64) layout.Component {
	r := *c
	r.Flags, r.StripeSize, r.StripeOffset, r.Wanted = layout.FlagExtension, step, layout.OffsetAny, nil
	r.Mirrors = slices.Clone(c.Mirrors)
	r.Extent.Start += step
	c.Extent.End = r.Extent.Start
	return r
}

// parseStep reads by how much a component grows.
func parseStep(text string, all extent.Extent) (uint64, error) {
	step, err := parseSize(text)
	switch {
	case err != nil:
		return 0, err
	case step == 0 || step%layout.MinStripeSize != 0 || step > layout.MaxStripeSize:
		return 0, usagef("-z %s: a component grows by a multiple of 64K, at most 4G", text)
	case step >= all.End-all.Start:
		return 0, usagef("-z %s: the component is no larger than that", text)
	}
	return step, nil
}

// component makes a component of what was said of it. place counts from 0.
func (s spec) component(place int) (layout.Component, error) {
	c := layout.Component{Pattern: layout.RAID0, StripeOffset: layout.OffsetAny, Extent: extent.Extent{End: extent.EOF}}
	for _, step := range []struct {
		flag string
		read func(text string) error
	}{
		{endFlag, func(text string) (err error) { c.Extent.End, err = parseEnd(text); return err }},
		{patternFlag, func(text string) (err error) { c.Pattern, err = parsePattern(text); return err }},
		{countFlag, func(text string) (err error) { c.StripeCount, err = parseCount(text); return err }},
		{overFlag, func(text string) error { return s.overstripe(&c, text) }},
		{sizeFlag, func(text string) (err error) { c.StripeSize, err = parseStripeSize(text); return err }},
		{indexFlag, func(text string) (err error) { c.StripeOffset, err = parseIndex(text); return err }},
		{poolFlag, func(text string) (err error) { c.Pool, err = parsePool(text); return err }},
		{ostFlag, func(text string) error { return s.want(&c, text) }},
	} {
		if text, said := s[step.flag]; said {
			if err := step.read(text); err != nil {
				return c, s.blame(step.flag, err)
			}
		}
	}
	if c.Pattern == layout.OnMDT {
		return s.onMDT(&c, place)
	}
	if place > 0 { // Zero would be the component before, not the default that was asked for.
		if c.StripeCount == 0 && (s[countFlag] != "" || s[overFlag] != "") {
			c.StripeCount = 1
		}
		if c.StripeSize == 0 && s[sizeFlag] != "" {
			c.StripeSize = layout.StripeSizeDefault
		}
	}
	return c, nil
}

// onMDT makes c a component on the MDT. It has no stripes; what getstripe prints in their place is accepted.
func (s spec) onMDT(c *layout.Component, place int) (layout.Component, error) {
	_, step := s[stepFlag]
	switch {
	case place > 0:
		return *c, usagef("-L mdt is for the first component alone")
	case c.Extent.End > layout.MaxOnMDT:
		return *c, usagef("-L mdt needs an end, -E 64K for example, and at most %s", endText(layout.MaxOnMDT))
	case step || c.StripeCount != 0 || c.StripeOffset > 0 || len(c.Wanted) > 0 || c.Pool != "" && c.Pool != layout.PoolNone ||
		c.StripeSize != 0 && c.StripeSize != c.Extent.End:
		return *c, usagef("-L mdt goes with -E alone: the component has no stripes")
	}
	c.Pool, c.StripeSize, c.StripeOffset = "", c.Extent.End, layout.OffsetAny
	return *c, nil
}

// overstripe asks for stripes that may share an OST: so many in all, or with a minus so many on each.
func (s spec) overstripe(c *layout.Component, text string) error {
	if _, both := s[countFlag]; both {
		return usagef("-c and -C exclude each other: -C is the number of stripes too")
	}
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n < -layout.PerOSTMax || n > layout.MaxStripes {
		return usagef("%s is not a number of stripes up to %d, or from -1 to -%d for so many on each OST", strconv.Quote(text), layout.MaxStripes, layout.PerOSTMax)
	}
	c.Pattern |= layout.Overstriped
	c.StripeCount = uint32(int32(n))
	return nil
}

// want puts the list of OSTs into a component. A count beside it must agree, and an index must be one of them: the list
// then goes round from there.
func (s spec) want(c *layout.Component, text string) error {
	osts, err := parseOSTs(text, c.Pattern&layout.Overstriped != 0)
	if err != nil {
		return err
	}
	if n := len(osts); c.StripeCount != 0 && c.StripeCount != uint32(n) {
		return usagef("%s stripes and the %d OSTs of -o %s do not agree", countText(c.StripeCount), n, text)
	}
	if c.StripeOffset >= 0 {
		at := slices.Index(osts, layout.OSTIndex(c.StripeOffset))
		if at < 0 {
			return usagef("-i %s is not one of the OSTs of -o %s", s[indexFlag], text)
		}
		osts = slices.Concat(osts[at:], osts[:at])
	}
	c.Wanted, c.StripeCount, c.StripeOffset = osts, uint32(len(osts)), int32(osts[0])
	return nil
}

// parseCount reads a stripe count; 0 leaves it to the default.
func parseCount(text string) (uint32, error) {
	if text == "-1" {
		return layout.CountAll, nil
	}
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n > layout.MaxStripes {
		return 0, usagef("stripe count %s is not a number from 0 to %d, or -1 for all OSTs", strconv.Quote(text), layout.MaxStripes)
	}
	return uint32(n), nil
}

// parseIndex reads the index of the first OST; -1 leaves it to the MDT.
func parseIndex(text string) (int32, error) {
	if text == "-1" {
		return layout.OffsetAny, nil
	}
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n > math.MaxInt32 {
		return 0, usagef("%s is not the index of an OST, or -1 for any", strconv.Quote(text))
	}
	return int32(n), nil
}

// parsePattern reads the pattern of a component, as -L takes it and getstripe prints it.
func parsePattern(text string) (layout.Pattern, error) {
	switch text {
	case "raid0":
		return layout.RAID0, nil
	case "raid0,overstriped", "overstriped":
		return layout.RAID0 | layout.Overstriped, nil
	case "mdt":
		return layout.OnMDT, nil
	case "released", "foreign", "compress":
		return 0, notSupported("-L "+text+" (--layout)", "files are striped (raid0) or begin on the MDT (mdt); other patterns come with a later version")
	}
	return 0, usagef("%s is not a pattern: there are raid0 and mdt", strconv.Quote(text))
}

// parsePool reads a pool's name, with or without that of the file system before it. An empty one and none are no pool, also where the component
// before has one.
func parsePool(text string) (string, error) {
	name := poolOf(text)
	if name == "" || name == layout.PoolNone {
		return layout.PoolNone, nil
	}
	if err := layout.CheckPoolName(name); err != nil {
		return "", usagef("%s", reason(err))
	}
	return name, nil
}
