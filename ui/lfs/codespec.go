package lfs

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// This file turns --ec into templates.

const (
	codeFlag = "ec"
	// codeNone is the value of --ec for no code.
	codeNone = "none"
)

var errHasCode = errors.New("has an erasure code, which decides on its mirrors: lfs migrate gives it another layout")

func asksForCode(g given) bool { return g.name == codeFlag && g.value != codeNone }

// parseCode reads K+M, or none for the zero Code.
func parseCode(text string) (layout.Code, error) {
	if text == codeNone {
		return layout.Code{}, nil
	}
	code, err := layout.ParseCode(text)
	if err != nil {
		return code, usagef("%s", reason(err))
	}
	return code, nil
}

func codeText(code layout.Code) string {
	if code.IsZero() {
		return codeNone
	}
	return code.String()
}

// wantsDefaultCoded reports whether s names a code and no component, which asks for layout.DefaultCoded.
func (s spec) wantsDefaultCoded() bool {
	text, coded := s[codeFlag]
	_, ends := s[endFlag]
	return coded && text != codeNone && !ends
}

// defaultCoded is layout.DefaultCoded with the stripes and the pool that s names.
func (s spec) defaultCoded() (*layout.Layout, error) {
	for _, flag := range []string{indexFlag, ostFlag, stepFlag} {
		if _, said := s[flag]; said {
			return nil, usagef("--ec without -E makes several components, and -%s is about one: describe them with -E", shortOf(flag))
		}
	}
	if s[patternFlag] == "mdt" {
		return nil, usagef(codeOnMDT)
	}
	wish, err := s.component(0)
	if err == nil {
		err = s.setCode(&wish, &layout.Component{})
	}
	if err != nil {
		return nil, err
	}
	l := layout.DefaultCoded(wish.Code)
	if _, onOSTs := s[patternFlag]; onOSTs {
		l.LimitOnMDT(0)
	}
	for i := range l.Components {
		c := &l.Components[i]
		c.ID = uint32(i + 1)
		if c.Pattern == layout.OnMDT {
			continue
		}
		c.Pool = wish.Pool
		if c.Flags&layout.FlagExtension == 0 {
			c.StripeSize = cmp.Or(wish.StripeSize, c.StripeSize)
		}
		if !c.Code.IsZero() {
			c.StripeCount = wish.StripeCount
		}
	}
	return &l, l.Check()
}

const codeOnMDT = "--ec is for components on OSTs, and the MDT's replicas protect the one of -L mdt: put --ec behind the next -E"

// setCode gives c the code that s names, or else that of the component before.
func (s spec) setCode(c, before *layout.Component) (err error) {
	code := before.Code
	if text, said := s[codeFlag]; said {
		if code, err = parseCode(text); err != nil {
			return err
		}
	}
	_, fromFile := s[lineOf+countFlag]
	switch {
	case code.IsZero():
		return nil
	case c.Pattern == layout.OnMDT:
		return usagef(codeOnMDT)
	case c.Pattern != layout.RAID0:
		return usagef("--ec and overstriping exclude each other: the stripes of a set need different failure domains")
	case s[countFlag] == "0" && len(c.Wanted) == 0:
		c.StripeCount = 0
	case c.StripeCount == 0 && code == before.Code:
		c.StripeCount = before.StripeCount
	case fromFile: // The model may have got fewer stripes than it asked for.
		c.StripeCount = max(c.StripeCount, uint32(code.Data))
	case c.StripeCount > 0 && c.StripeCount < uint32(code.Data):
		return usagef("the erasure code %v needs at least %d stripes, not %d", code, code.Data, c.StripeCount)
	}
	c.SetCode(code)
	return nil
}

// mirrorTheRest gives the components without a code as many mirrors as those with one, so that the whole file survives the same failures.
func mirrorTheRest(l *layout.Layout) error {
	code := l.Code()
	for i := 0; !code.IsZero() && i < len(l.Components); i++ {
		switch c := &l.Components[i]; {
		case c.Pattern == layout.OnMDT:
		case c.Code.IsZero():
			c.Mirrors = layout.NewMirrors(int(code.Parity) + 1)
		case c.Code.Parity != code.Parity:
			return usagef("the erasure codes %v and %v differ in M: all components of a file survive the same number of failures", c.Code, code)
		}
	}
	return nil
}

// templateLike is Layout.Template, with a whole set of stripes for each component with a code. The model may have got fewer.
func templateLike(model *layout.Layout) layout.Layout {
	t := model.Template()
	for i := range t.Components {
		if c := &t.Components[i]; !c.Code.IsZero() && len(c.Wanted) == 0 {
			c.StripeCount = max(c.StripeCount, uint32(c.Code.Data))
		}
	}
	return t
}

// uncodedLayout is presentLayout as a template of plain mirrors.
func uncodedLayout(path string) (*layout.Layout, error) {
	l, err := presentLayout(path)
	if err != nil {
		return nil, err
	}
	t := l.Template()
	t.DropCodes()
	return &t, nil
}

// explainCodeRefusal returns the reason why a template with a code was not taken, or nil if err has nothing to do with a code.
func explainCodeRefusal(l *layout.Layout, err error) error {
	switch {
	case !l.HasCode():
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.EOPNOTSUPP):
		return fmt.Errorf("the file system does not take this layout (do this mount and all replicas of the MDT run a version with erasure coding?): %w", err)
	case errors.Is(err, unix.EEXIST):
		return fmt.Errorf("has been written or is open for it: lfs migrate --ec gives such a file an erasure code: %w", err)
	}
	return nil
}

// domainWarner warns of erasure codes that the failure domains cannot carry, once for each code and pool of a file system.
type domainWarner struct {
	session *session
	checked map[domainNeed]bool
}

type domainNeed struct {
	device uint64
	code   layout.Code
	pool   string
}

// warn looks at a template that path has been given. It says nothing where it cannot learn the domains.
func (w *domainWarner) warn(path string, template *layout.Layout) {
	if !template.HasCode() {
		return
	}
	var st unix.Statx_t
	real, err := filepath.EvalSymlinks(path)
	if err != nil || again(func() error { return unix.Statx(unix.AT_FDCWD, real, unix.AT_STATX_DONT_SYNC, 0, &st) }) != nil {
		return
	}
	if w.checked == nil {
		w.checked = map[domainNeed]bool{}
	}
	l := template.Clone()
	l.Inherit()
	for _, c := range l.Components {
		need := domainNeed{device: unix.Mkdev(st.Dev_major, st.Dev_minor), code: c.Code, pool: c.Pool}
		if c.Code.IsZero() || w.checked[need] {
			continue
		}
		w.checked[need] = true
		has, err := countDomains(real, c.Pool)
		if err != nil || has >= c.Code.Domains() {
			continue
		}
		where := "the file system"
		if c.Pool != "" {
			where = "the pool " + safe(c.Pool)
		}
		w.session.say(safe(path)+": ", fmt.Errorf("warning: the erasure code %v needs %d failure domains, and %s has %d: "+
			"files stay mirrored until it has enough", c.Code, c.Code.Domains(), where, has))
	}
}

// countDomains counts the failure domains of a pool, or of all OSTs. An OST whose domain the mount does not tell counts as one of its own.
func countDomains(path, pool string) (int, error) {
	info, err := getInfo(path)
	var members []layout.OSTIndex
	if err == nil && pool != "" {
		members, err = getPool(path, pool)
	}
	if err != nil {
		return 0, err
	}
	domains, withoutDomain := map[uint32]bool{}, 0
	for _, t := range info.Targets {
		switch {
		case t.Kind != virtual.KindOST, t.State == virtual.Deactivated, pool != "" && !slices.Contains(members, layout.OSTIndex(t.Index)):
		case t.Domain == 0:
			withoutDomain++
		default:
			domains[t.Domain] = true
		}
	}
	return len(domains) + withoutDomain, nil
}
