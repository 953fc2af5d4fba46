package lfs

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// fileWithLayout finds the file whose components are to change, and reads its layout.
func fileWithLayout(path string) (string, *layout.Layout, error) {
	fi, err := os.Stat(path)
	if err != nil {
		return "", nil, err
	}
	if !fi.Mode().IsRegular() {
		return "", nil, errors.New("not a file: a folder's default layout is replaced as a whole")
	}
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", nil, err
	}
	l, err := getLayout(real)
	return real, l, err
}

// addComponents puts components behind the last one of a file.
func addComponents(path string, add []spec, domains *domainWarner) error {
	real, l, err := fileWithLayout(path)
	if err != nil {
		return err
	}
	end := l.Components[len(l.Components)-1].Extent.End
	if end == extent.EOF {
		return errors.New("the last component reaches to the end of the file: nothing can follow it")
	}
	if _, said := add[0][codeFlag]; !said {
		add[0][codeFlag] = codeText(l.Components[len(l.Components)-1].Code)
	}
	t, err := templateOf(add, end)
	if err != nil {
		return err
	}
	if code := t.Code(); !code.IsZero() && mirrorCount(l) != int(code.Parity)+1 {
		return fmt.Errorf("the erasure code %v needs a file with %d mirrors, not %d: use lfs migrate --ec", code, code.Parity+1, mirrorCount(l))
	}
	if err := checkOSTs(real, t); err != nil {
		return err
	}
	if l.Mirrored() {
		for i := range t.Components {
			t.Components[i].Mirrors = nil
		}
		t = withMirrorsOf(t, l)
	}
	if err := editLayout(real, virtual.LayoutAdd, t.Append(nil)); err != nil {
		return cmp.Or(explainCodeRefusal(t, errors.Unwrap(err)), err)
	}
	domains.warn(path, t)
	return nil
}

// deletion is what deletes the components that -I or --component-flags name.
func (f *setstripeFlags) deletion() (func(path string) error, error) {
	if f.id != "" == (f.flags != "") {
		return nil, usagef("--component-del wants either -I or --component-flags")
	}
	var means func(*layout.Component) bool
	if f.id != "" {
		id, err := parseComponentID(f.id)
		if err != nil {
			return nil, err
		}
		means = func(c *layout.Component) bool { return c.ID == id }
	} else {
		flags, err := parseFlags(f.flags)
		if err != nil {
			return nil, err
		}
		means = flags.has
	}
	return func(path string) error { return deleteComponents(path, means) }, nil
}

func deleteComponents(path string, means func(*layout.Component) bool) error {
	real, l, err := fileWithLayout(path)
	if err != nil {
		return err
	}
	var ids []uint32
	var text []string
	for i := range l.Components {
		if c := &l.Components[i]; means(c) {
			ids = append(ids, c.ID)
			text = append(text, strconv.FormatUint(uint64(c.ID), 10))
		}
	}
	if len(ids) == 0 && l.Mirrored() {
		return errors.New("has no such component: one is deleted from all mirrors at once, and named by its lcme_id modulo 65536")
	}
	if len(ids) == 0 {
		return errors.New("has no such component (lfs getstripe shows them)")
	}
	if _, err := l.Keep(ids); err != nil {
		return err
	}
	return editLayout(real, virtual.LayoutDelete, []byte(strings.Join(text, ",")))
}

// flagging is what changes the flags of the component that -I names.
func (f *setstripeFlags) flagging() (func(path string) error, error) {
	if f.id == "" || f.flags == "" {
		return nil, usagef("--component-set wants -I and --component-flags")
	}
	id, err := parseComponentID(f.id)
	if err != nil {
		return nil, err
	}
	flags, err := parseFlags(f.flags)
	if err != nil {
		return nil, err
	}
	if (flags.with|flags.without)&^layout.FlagsOfUsers != 0 {
		return nil, usagef("only prefer can be set and cleared: the file system keeps the other flags itself")
	}
	var changes []string
	if flags.with != 0 {
		changes = append(changes, fmt.Sprintf("+%#x", uint32(flags.with)))
	}
	if flags.without != 0 {
		changes = append(changes, fmt.Sprintf("-%#x", uint32(flags.without)))
	}
	value := fmt.Appendf(nil, "%d:%s", id, strings.Join(changes, ","))
	return func(path string) error {
		real, l, err := fileWithLayout(path)
		switch {
		case err != nil:
			return err
		case l.ByID(id) == nil && l.Mirrored():
			return withFile(real, 0, func(f *mirroredFile) error { return f.flagMirror(id, flags) })
		case l.ByID(id) == nil:
			return fmt.Errorf("has no component %d (lfs getstripe -I shows them)", id)
		}
		return editLayout(real, virtual.LayoutFlags, value)
	}, nil
}

// editLayout asks for a change of a file's components by one of the attributes for it.
func editLayout(path, name string, value []byte) error {
	err := again(func() error { return unix.Lsetxattr(path, name, value, 0) })
	if errors.Is(err, unix.EBUSY) {
		return fmt.Errorf("somebody has changed the layout meanwhile: %w", err)
	}
	return layoutError(err)
}
