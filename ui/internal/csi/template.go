package csi

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// chooseTemplate returns the default layout for a new volume in root.
func chooseTemplate(root handle, p parameters) (layout.Layout, error) {
	if p.Pool != "" {
		osts, err := root.getAttribute(virtual.PoolOf + p.Pool)
		if err != nil && !errors.Is(err, unix.ENODATA) {
			return layout.Layout{}, err
		}
		if len(osts) == 0 {
			return layout.Layout{}, invalidf(`StorageClass parameter "pool": %s does not exist or has no OSTs; `+
				"see lfs pool_list", p.Pool)
		}
	}
	base, err := layoutOfNewFile(root)
	if err != nil {
		return layout.Layout{}, err
	}
	return applyParameters(base, p)
}

// layoutOfNewFile makes a file without a name, because only the MDT knows the default copies and code.
func layoutOfNewFile(dir handle) (l layout.Layout, err error) {
	file, err := dir.open(".", unix.O_TMPFILE|unix.O_WRONLY, 0o600)
	if err != nil {
		return l, err
	}
	defer file.close()
	encoded, err := file.getAttribute(virtual.Layout)
	if err != nil {
		return l, err
	}
	if err := l.Decode(encoded); err != nil {
		return l, fmt.Errorf("the layout of a new file in %s: %w", dir.path, err)
	}
	return l, nil
}

// applyParameters returns a template that takes from base what p leaves open. It always says how many mirrors it
// has, so that a later change of the file system's default does not change how much fits into the volume.
func applyParameters(base layout.Layout, p parameters) (layout.Layout, error) {
	code := p.Code
	if code.IsZero() && p.Copies == 0 {
		code = base.Code()
	}
	if p.StripeCount != 0 && p.StripeCount < uint32(code.Data) {
		return layout.Layout{}, invalidf(`StorageClass parameter "stripeCount": the erasure code %v needs at least %d`,
			code, code.Data)
	}
	l := chooseComponents(base, p, code)
	for i := range l.Components {
		if c := &l.Components[i]; c.Pattern != layout.OnMDT {
			applyToComponent(c, p)
		}
	}
	if err := l.Check(); err != nil {
		return l, invalidf("the StorageClass's parameters do not fit the default layout of the root: %v", err)
	}
	return l, nil
}

// chooseComponents returns those of base, unless p asks for a code or a stripe count, which need others.
func chooseComponents(base layout.Layout, p parameters, code layout.Code) layout.Layout {
	l := base.Template()
	var last layout.Component
	if !l.IsZero() {
		last = l.Components[len(l.Components)-1]
	}
	switch {
	case !p.Code.IsZero():
		l = layout.DefaultCoded(code)
		for i := 1; i < len(l.Components); i++ { // The first is on the MDT.
			l.Components[i].Pool = last.Pool
		}
	case code.IsZero() && p.StripeCount != 0:
		l = layout.Plain(p.StripeCount, layout.StripeSizeDefault)
		l.Components[0].Pool = last.Pool
		l.Components[0].Mirrors = slices.Clone(last.Mirrors)
	case code.IsZero():
		l.DropCodes()
	}
	return l
}

func applyToComponent(c *layout.Component, p parameters) {
	if p.Copies != 0 || len(c.Mirrors) == 0 {
		c.Mirrors = layout.NewMirrors(max(p.Copies, 1))
	}
	if p.Pool != "" {
		c.Pool = p.Pool
		c.Mirrors = layout.NewMirrors(len(c.Mirrors)) // A mirror's own pool would win.
	}
	if c.Flags&layout.FlagExtension == 0 { // In an extension the field is the step by which the file grows.
		c.StripeSize = cmp.Or(p.StripeSize, c.StripeSize)
	}
	if !c.Code.IsZero() { // The file that base is from may have got fewer stripes than the code has data blocks.
		c.StripeCount = max(cmp.Or(p.StripeCount, c.StripeCount), uint32(c.Code.Data))
	}
}

// copiesOf is how often quota charges a byte of a new file. A file with the code K+M begins as M+1 mirrors.
func copiesOf(l layout.Layout) int {
	copies := 1
	for _, c := range l.Components {
		copies = max(copies, len(c.Mirrors))
	}
	return copies
}
