package lfs

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
)

// subject is what printer prints.
type subject struct {
	name string
	// named says that the name stands above the layout.
	named  bool
	dir    bool
	fid    fid.FID
	mdt    string         // the index of its MDT
	layout *layout.Layout // nil: there is none
	state  string         // of its mirrors
	// stored is the layout before byMirror. listed are the seals whose objects have been printed.
	stored *layout.Layout
	listed []*layout.Seal
}

// printer writes layouts as the field's tool does. Errors of w stay in w, which is a bufio.Writer.
type printer struct {
	w       io.Writer
	show    *show
	printed bool
}

func (p *printer) f(format string, args ...any) { fmt.Fprintf(p.w, format, args...) }

// print shows a layout, or as much of it as was asked for. One without a component that is meant is passed over.
func (p *printer) print(s *subject) {
	if s.layout != nil {
		s = s.byMirror()
	}
	places := p.places(s.layout)
	if s.layout != nil && len(places) == 0 {
		return
	}
	if s.named {
		if p.show.yaml {
			p.f("--- # %s\n", safe(s.name))
		} else {
			p.f("%s\n", safe(s.name))
		}
	} else if p.show.yaml && p.printed {
		p.f("---\n")
	}
	p.printed = true
	switch {
	case s.layout == nil && p.show.yaml:
		p.f("# has no stripe info\n")
	case s.layout == nil && s.named:
		p.f("has no stripe info\n\n")
	case s.layout == nil:
		p.f("%s has no stripe info\n", safe(s.name))
	case p.show.codeMap:
		p.codeMap(s, places)
	case p.show.fields() > 0:
		p.values(s, places)
	case len(s.layout.Components) > 1 || s.layout.OnMDT() > 0 || s.layout.Mirrored():
		p.composite(s, places)
	default:
		p.plain(s)
	}
}

// byMirror returns the subject with its layout as it is shown. A file of one copy looks as always while the MDS moves it.
func (s subject) byMirror() *subject {
	l := s.layout.Clone()
	for i := 0; !s.dir && mirrorCount(s.layout) == 1 && i < len(l.Components); i++ {
		l.Components[i].Mirrors, l.Components[i].Copies = nil, nil
	}
	s.stored, s.layout, s.state = s.layout, byMirror(&l), mirrorState(&l)
	return &s
}

// places are those of the components that are shown: all that are meant, or the one that stands for the file where values of stripes are asked for.
func (p *printer) places(l *layout.Layout) []int {
	if l == nil {
		return nil
	}
	w := p.show
	if w.fields() > 0 && !w.byComponent() {
		return []int{lastInit(l)}
	}
	var out []int
	mirrors := mirrorsOf(l)
	for i := range l.Components {
		c := &l.Components[i]
		index := 1 + slices.IndexFunc(mirrors, func(m layout.Mirror) bool { return m.ID == mirrorID(c) })
		if w.choice.has(c) && w.choice.mirrorIndex.has(uint64(index)) {
			out = append(out, i)
		}
	}
	return out
}

// byComponent reports whether values are printed for each component, and not once for the file.
func (w *show) byComponent() bool { return w.choice.on || w.id || w.flags || w.start || w.end }

// value is one named value of a layout.
type value struct {
	on          bool
	label, text string
}

// values prints what was asked for by flags: bare if it is one, else with names. Values of a component are of the last
// one that has objects, as in the field, or of all that were chosen.
func (p *printer) values(s *subject, places []int) {
	w, lmm := p.show, prefix(s.dir)
	p.some("", []value{
		{w.fid, lmm + "fid", s.fid.String()},
		{w.mdt, lmm + "mdt_index", s.mdt},
		{w.components, lmm + "component_count", strconv.Itoa(len(s.layout.Components))},
		{w.mirrors, lmm + "mirror_count", strconv.Itoa(mirrorCount(s.layout))},
		{w.gen, lmm + "layout_gen", strconv.FormatUint(uint64(s.layout.Gen), 10)},
		{w.step, lmm + "extension_size", strconv.FormatUint(stepOf(s.layout), 10)},
		{w.code && !w.byComponent(), lmm + "ec", codeText(s.layout.Code())},
	})
	for _, i := range places {
		indent := ""
		if w.yaml && len(places) > 1 {
			p.f("component%d:\n", i)
			indent = "  "
		}
		c := &s.layout.Components[i]
		p.some(indent, []value{
			{w.id, "lcme_id", strconv.FormatUint(uint64(c.ID), 10)},
			{w.flags, "lcme_flags", flagsText(c.Flags)},
			{w.start, "lcme_extent.e_start", strconv.FormatUint(c.Extent.Start, 10)},
			{w.end, "lcme_extent.e_end", endText(c.Extent.End)},
			{w.count, lmm + "stripe_count", countText(c.StripeCount)},
			{w.size, lmm + "stripe_size", strconv.FormatUint(c.StripeSize, 10)},
			{w.pattern, lmm + "pattern", patternText(c.Pattern)},
			{w.index, lmm + "stripe_offset", offsetText(c)},
			{w.pool, lmm + "pool", safePool(c.Pool)},
			{w.code && w.byComponent(), lmm + "ec", codeText(c.Code)},
		})
	}
}

// some prints those values of a list that were asked for, in the columns of a whole layout.
func (p *printer) some(indent string, list []value) {
	for _, v := range list {
		switch {
		case !v.on:
		case p.show.fields() == 1 && !p.show.yaml:
			p.f("%s\n", v.text)
		case strings.HasPrefix(v.label, "lcme_"):
			p.f("%s%-21s%s\n", indent, v.label+": ", v.text)
		case strings.HasPrefix(v.label, "lmm_"):
			p.f("%s%-19s%s\n", indent, v.label+": ", v.text)
		default:
			p.line(indent, v.label, v.text)
		}
	}
}

// lastInit is the place of the last component with objects, or of the first one if none has.
func lastInit(l *layout.Layout) int {
	at := 0
	for i := range l.Components {
		if len(l.Components[i].Stripes) > 0 {
			at = i
		}
	}
	return at
}

// stepOf is by how much the first component grows that does, 0 if none does.
func stepOf(l *layout.Layout) uint64 {
	for i := range l.Components {
		if c := &l.Components[i]; c.Flags&layout.FlagExtension != 0 {
			return c.StripeSize
		}
	}
	return 0
}

// line prints a value behind its label, in the column of the longest one of a plain layout.
func (p *printer) line(indent, label, text string) {
	p.f("%s%-15s%s\n", indent, label+": ", text)
}

func prefix(dir bool) string {
	if dir {
		return ""
	}
	return "lmm_"
}

// plain prints a layout of one component: of a folder on one line, of a file with its objects.
func (p *printer) plain(s *subject) {
	c := &s.layout.Components[0]
	switch {
	case s.dir && p.show.quiet:
	case s.dir && !p.show.yaml:
		p.folderLine(s, c)
	case p.show.quiet:
	default:
		if p.show.verbose {
			p.line("lmm_", "seq", fmt.Sprintf("%#x", uint64(s.fid.Seq)))
			p.line("lmm_", "object_id", fmt.Sprintf("%#x", s.fid.OID))
		}
		p.header(prefix(s.dir), c, s.layout.Gen, s.dir)
	}
	if s.dir {
		if s.named {
			p.f("\n")
		}
		return
	}
	if p.show.yaml {
		p.objects("", s, c)
		return
	}
	p.table(c)
	p.f("\n")
}

// folderLine prints a folder's default.
func (p *printer) folderLine(s *subject, c *layout.Component) {
	if p.show.verbose {
		p.f("seq: %#x object_id: %#x ", uint64(s.fid.Seq), s.fid.OID)
	}
	p.f("stripe_count:  %s stripe_size:   %d pattern:       %s stripe_offset: %s",
		countText(c.StripeCount), c.StripeSize, patternText(c.Pattern), offsetText(c))
	if c.Pool != "" {
		p.f(" pool:          %s", safePool(c.Pool))
	}
	if len(c.Wanted) > 0 {
		p.f(" ost_list:      %s", wantedText(c))
	}
	p.f("\n")
}

// header prints what is said of a component before its objects.
func (p *printer) header(indent string, c *layout.Component, gen uint32, template bool) {
	p.line(indent, "stripe_count", countText(c.StripeCount))
	if c.Flags&layout.FlagExtension != 0 {
		p.line(indent, "extension_size", strconv.FormatUint(c.StripeSize, 10))
	} else {
		p.line(indent, "stripe_size", strconv.FormatUint(c.StripeSize, 10))
	}
	p.line(indent, "pattern", patternText(c.Pattern))
	if !template {
		p.line(indent, "layout_gen", strconv.FormatUint(uint64(gen), 10))
	}
	p.line(indent, "stripe_offset", offsetText(c))
	if c.Pool != "" {
		p.line(indent, "pool", safePool(c.Pool))
	}
	if len(c.Wanted) > 0 {
		p.line(indent, "ost_list", "["+wantedText(c)+"]")
	}
	if !c.Code.IsZero() {
		p.line(indent, "ec", c.Code.String())
		if c.Flags&layout.FlagInit != 0 {
			p.line(indent, "ec_state", codeState(c))
		}
	}
}

// table prints the objects of a plain layout.
func (p *printer) table(c *layout.Component) {
	p.f("\tobdidx\t\t objid\t\t objid\t\t group\n")
	for _, s := range c.Stripes {
		p.f("\t%6d\t%14d\t%#13x\t%14d\n", s.OST, s.Object.ID, s.Object.ID, s.Object.Group)
	}
}

// objects prints the objects of a component, and then its parity.
func (p *printer) objects(indent string, s *subject, c *layout.Component) {
	data, parity := s.listedObjects(c)
	switch {
	case len(data) > 0:
		p.f("%slmm_objects:\n", indent)
	case p.show.yaml:
		p.f("%slmm_objects:   []\n", indent)
	}
	for _, o := range data {
		p.object(indent, o, objectState(c, o))
	}
	if len(parity) > 0 {
		p.f("%slmm_parity:\n", indent)
	}
	for _, o := range parity {
		p.object(indent, o, o.State.String())
	}
}

// object prints one object, with its state unless it is in sync.
func (p *printer) object(indent string, o layout.Copy, state string) {
	usual := state == layout.InSync.String()
	if !p.show.yaml {
		suffix := ""
		if !usual {
			suffix = ", l_state: " + state
		}
		p.f("%s- %d: { l_ost_idx: %d, l_fid: [%s]%s }\n", indent, o.Index, o.OST, objectText(o.Stripe), suffix)
		return
	}
	p.f("%s      - l_ost_idx: %d\n%s        l_fid:     %s\n", indent, o.OST, indent, objectText(o.Stripe))
	if !usual {
		p.f("%s        l_state:   %s\n", indent, state)
	}
}

// composite prints a layout of several components.
func (p *printer) composite(s *subject, places []int) {
	if !p.show.quiet {
		if p.show.verbose {
			p.f("  lcm_fid:           \"%s\"\n", s.fid)
		}
		if p.show.verbose && s.state != "" && !s.dir {
			p.f("  lcm_flags:         %s\n", s.state)
		}
		p.f("  lcm_layout_gen:    %d\n  lcm_mirror_count:  %d\n  lcm_entry_count:   %d\n", s.layout.Gen, mirrorCount(s.layout), len(s.layout.Components))
	}
	for _, i := range places {
		p.component(s, i)
	}
}

func (p *printer) component(s *subject, i int) {
	c := &s.layout.Components[i]
	indent, inner := "    ", "      "
	if p.show.yaml {
		p.f("  component%d:\n", i)
	}
	if !p.show.quiet {
		p.f("%[1]slcme_id:             %[2]d\n%[1]slcme_mirror_id:      %[4]d\n%[1]slcme_flags:          %[3]s\n", indent, c.ID, flagsText(c.Flags), mirrorID(c))
		p.f("%[1]slcme_extent.e_start: %[2]d\n%[1]slcme_extent.e_end:   %[3]s\n", indent, c.Extent.Start, endText(c.Extent.End))
		if p.show.yaml {
			p.f("%ssub_layout:\n", indent)
		}
		p.header(inner+prefix(s.dir), c, s.layout.Gen, s.dir)
	}
	if !s.dir {
		p.objects(inner, s, c)
	}
	if !p.show.yaml {
		p.f("\n")
	}
}

// countText is a number of stripes; those for each OST are negative.
func countText(n uint32) string { return strconv.Itoa(int(int32(n))) }

// offsetText is the index of the first OST: of the first object, else the one wished for.
func offsetText(c *layout.Component) string {
	switch {
	case c.Pattern == layout.OnMDT:
		return "0"
	case len(c.Stripes) > 0:
		return strconv.FormatUint(uint64(c.Stripes[0].OST), 10)
	case len(c.Wanted) > 0:
		return strconv.FormatUint(uint64(c.Wanted[0]), 10)
	}
	return strconv.FormatInt(int64(c.StripeOffset), 10)
}

func patternText(p layout.Pattern) string {
	switch p {
	case layout.RAID0:
		return "raid0"
	case layout.RAID0 | layout.Overstriped:
		return "raid0,overstriped"
	case layout.OnMDT:
		return "mdt"
	}
	return fmt.Sprintf("%#x", uint32(p))
}

// objectText names an object in the form of a FID: its group for the sequence, its number for the object id.
func objectText(s layout.Stripe) string {
	return fmt.Sprintf("%#x:%#x:0x0", s.Object.Group, s.Object.ID)
}

func safePool(name string) string {
	if name == "" {
		return ""
	}
	return safe(name)
}

func wantedText(c *layout.Component) string {
	var b strings.Builder
	for i, o := range c.Wanted {
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(strconv.FormatUint(uint64(o), 10))
	}
	return b.String()
}
