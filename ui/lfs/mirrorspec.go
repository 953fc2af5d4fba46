package lfs

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/layout"
)

// Long names of the flags that describe mirrors.
const (
	mirrorFlag      = "mirror-count"
	mirrorFlagsFlag = "flags"
)

const sameGeometry = "mirrors may differ in pool and --flags, but not in components, stripe count, stripe size or named OSTs"

// mirrorGroup is one -N with the flags behind it.
type mirrorGroup struct {
	count int
	// total says that the count was written -N=COUNT: it includes the mirrors that a file has.
	total bool
	flags layout.Flags
	// template is what the other flags describe. shaped says that they are about more than the pool.
	template *layout.Layout
	shaped   bool
}

// mirrorGroups are the -N of a command line, in their order.
type mirrorGroups []mirrorGroup

func aboutMirrors(g given) bool { return g.name == mirrorFlag || g.name == mirrorFlagsFlag }

// groupsOf parts flags into mirrors: each -N but the first begins another group. It returns nil without any -N.
func groupsOf(list []given) (mirrorGroups, error) {
	isCount := func(g given) bool { return g.name == mirrorFlag }
	if !slices.ContainsFunc(list, isCount) {
		if slices.ContainsFunc(list, aboutMirrors) {
			return nil, usagef("--flags is about a mirror, and goes behind -N")
		}
		return nil, nil
	}
	var all mirrorGroups
	for len(list) > 0 {
		end := slices.IndexFunc(list, isCount) + 1
		for end < len(list) && !isCount(list[end]) {
			end++
		}
		g, err := parseGroup(list[:end])
		if err != nil {
			return nil, err
		}
		all = append(all, g)
		list = list[end:]
	}
	if n := all.count(); n > layout.MaxMirrors {
		return nil, usagef("%d mirrors: a file has at most %d", n, layout.MaxMirrors)
	}
	return all, nil
}

func parseGroup(list []given) (g mirrorGroup, err error) {
	var rest []given
	for _, f := range list {
		switch f.name {
		case mirrorFlag:
			var text string
			text, g.total = strings.CutPrefix(f.value, "=")
			if g.count, err = strconv.Atoi(text); err != nil || g.count < 1 || g.count > layout.MaxMirrors {
				return g, usagef("%s is not a number of mirrors from 1 to %d", strconv.Quote(text), layout.MaxMirrors)
			}
		case mirrorFlagsFlag:
			flags, err := parseFlags(f.value)
			if err != nil || (flags.with|flags.without)&^layout.FlagsOfUsers != 0 {
				return g, usagef("--flags %s: the flag of a mirror is prefer", strconv.Quote(f.value))
			}
			g.flags = flags.with
		default:
			rest = append(rest, f)
			if f.name != poolFlag && f.name != codeFlag {
				g.shaped = true
			}
		}
	}
	g.template, err = templateOf(specsOf(rest), 0)
	return g, err
}

func (all mirrorGroups) count() (n int) {
	for _, g := range all {
		n += g.count
	}
	return n
}

// poolAt is the pool that the group names for the component at a place: empty if it names none, or layout.PoolNone.
func (g *mirrorGroup) poolAt(place int) (pool string) {
	list := g.template.Components
	for i := range min(place+1, len(list)) {
		pool = cmp.Or(list[i].Pool, pool)
	}
	return pool
}

// fits reports whether all that the group says of the geometry is so in l.
func (g *mirrorGroup) fits(l *layout.Layout) bool {
	full := l.Clone()
	full.Inherit()
	return !g.shaped || slices.EqualFunc(g.template.Components, full.Components, func(want, has layout.Component) bool {
		followsOSTs := want.PerOST() > 0 && len(has.Stripes) > 0
		count := want.StripeCount == 0 || want.StripeCount == has.StripeCount || followsOSTs
		return count && want.Extent == has.Extent && want.Pattern&^has.Pattern == 0 &&
			(want.StripeSize == 0 || want.StripeSize == has.StripeSize) && want.StripeOffset < 0
	})
}

// on returns a template with the geometry of base and the mirrors of the groups.
func (all mirrorGroups) on(base *layout.Layout) (*layout.Layout, error) {
	for i := 1; i < len(all); i++ {
		if !all[i].fits(base) {
			return nil, usagef(sameGeometry)
		}
	}
	l := base.Template()
	inherited := ""
	for i := range l.Components {
		c := &l.Components[i]
		c.Mirrors = nil
		if c.Pattern == layout.OnMDT {
			continue
		}
		inherited = cmp.Or(c.Pool, inherited)
		pool := inherited
		for _, g := range all {
			pool = cmp.Or(g.poolAt(i), pool)
			for range g.count {
				c.Mirrors = append(c.Mirrors, layout.Mirror{ID: uint16(len(c.Mirrors) + 1), Flags: g.flags, Pool: pool})
			}
		}
		factorPool(c)
	}
	if !l.Mirrored() {
		return nil, errOnlyOnMDT
	}
	return &l, l.Check()
}

var errOnlyOnMDT = errors.New("the layout keeps all bytes on the MDT, where its replicas protect them: mirrors need a component on OSTs")

// factorPool makes the pool that all mirrors name the component's. If they differ, the component has none.
func factorPool(c *layout.Component) {
	c.Pool = c.Mirrors[0].Pool
	if slices.ContainsFunc(c.Mirrors, func(m layout.Mirror) bool { return m.Pool != c.Pool }) {
		c.Pool = layout.PoolNone
	}
	for i := range c.Mirrors {
		if m := &c.Mirrors[i]; m.Pool == c.Pool {
			m.Pool = ""
		}
	}
}

// extend returns the template of l with mirrors added until it has total: those of the groups, from the last one backwards.
func (all mirrorGroups) extend(l *layout.Layout, total int) (*layout.Layout, error) {
	if total > layout.MaxMirrors {
		return nil, fmt.Errorf("would have %d mirrors, and %d is the most", total, layout.MaxMirrors)
	}
	var added []*mirrorGroup
	for i := range all {
		if !all[i].fits(l) {
			return nil, errors.New(sameGeometry + ": leave these flags out, or use lfs migrate -N")
		}
		added = append(added, slices.Repeat([]*mirrorGroup{&all[i]}, all[i].count)...)
	}
	t := l.Template()
	for i := range t.Components {
		c := &t.Components[i]
		c.Expand()
		if c.Pattern == layout.OnMDT {
			continue
		}
		for missing := total - len(c.Mirrors); missing > 0; missing-- {
			g := added[max(len(added)-missing, 0)]
			m := layout.Mirror{ID: c.Mirrors[len(c.Mirrors)-1].ID + 1, Flags: g.flags, Pool: g.poolAt(i)}
			if m.Pool == layout.PoolNone {
				m.Pool = ""
				if c.Pool != "" && c.Pool != layout.PoolNone {
					return nil, fmt.Errorf("is in the pool %s, so a new mirror needs a pool too: name one with -p", safe(c.Pool))
				}
			}
			c.Mirrors = append(c.Mirrors, m)
		}
	}
	if !t.Mirrored() {
		return nil, errOnlyOnMDT
	}
	return &t, t.Check()
}

// withMirrorsOf returns a template with the mirrors that a file has, and so with exactly one if it has no others. A component that names a pool
// has all its mirrors there.
func withMirrorsOf(template, file *layout.Layout) *layout.Layout {
	mirrors := mirrorsOf(file)
	if len(mirrors) == 0 {
		mirrors = layout.NewMirrors(1)
	}
	t, named := template.Clone(), false
	for i := range t.Components {
		if c := &t.Components[i]; c.Pattern != layout.OnMDT && len(c.Mirrors) == 0 {
			c.Mirrors = slices.Clone(mirrors)
			named = named || c.Pool != ""
			for k := 0; named && k < len(mirrors); k++ {
				c.Mirrors[k].Pool = ""
			}
		}
	}
	return &t
}

// presentLayout is the layout that a path has or follows, or that a new file there would get.
func presentLayout(path string) (*layout.Layout, error) {
	real, err := filepath.EvalSymlinks(path)
	if errors.Is(err, os.ErrNotExist) {
		real, err = filepath.EvalSymlinks(filepath.Dir(path))
	}
	if err != nil {
		return nil, err
	}
	if l, err := getLayout(real); !errors.Is(err, errNoValue) {
		return l, err
	}
	m, err := mountOf(real)
	if err != nil {
		return nil, err
	}
	if l, err := getLayout(m.dir); !errors.Is(err, errNoValue) {
		return l, err
	}
	return builtIn(real)
}

// planner gives the template for a path.
type planner func(path string) (*layout.Layout, error)

// planner reads the flags. The template depends on the path where they ask for mirrors or for no code, and say nothing of the geometry.
func (f *setstripeFlags) planner() (planner, error) {
	groups, err := groupsOf(f.components)
	var l *layout.Layout
	switch {
	case err != nil:
	case slices.Equal(f.components, []given{{codeFlag, codeNone}}):
		return uncodedLayout, nil
	case groups == nil:
		l, err = f.layout()
	case groups[0].shaped:
		l, err = groups.on(groups[0].template)
	default:
		return func(path string) (*layout.Layout, error) {
			base, err := uncodedLayout(path)
			if err != nil {
				return nil, err
			}
			return groups.on(base)
		}, nil
	}
	return func(string) (*layout.Layout, error) { return l, nil }, err
}
