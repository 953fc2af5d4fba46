package lfs

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/base/yamlerror"
)

// layoutFileMax bounds the file that --yaml names, in bytes: a layout of layout.MaxComponents components with all their objects takes less.
const layoutFileMax = 16 << 20

// readLayout reads a layout from a file that getstripe --yaml has written.
func readLayout(path string) (*layout.Layout, error) {
	l, err := loadLayout(path)
	if at, ok := errors.AsType[lineError](err); ok {
		return nil, fmt.Errorf("--yaml %s:%d: %s", safe(path), at.line, reason(err))
	}
	if err != nil {
		return nil, fmt.Errorf("--yaml %s: %s", safe(path), reason(err))
	}
	return l, nil
}

func loadLayout(path string) (*layout.Layout, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, layoutFileMax+1))
	switch {
	case err != nil:
		return nil, err
	case len(b) > layoutFileMax:
		return nil, fmt.Errorf("has more than %d bytes", layoutFileMax)
	}
	return parseLayout(b)
}

// fields is a mapping of a document. Values are taken out of it as they are understood: what is left over nobody knows.
type fields map[string]yaml.Node

// errNoLayout is the error for a document without one, which getstripe writes for a file without a layout.
var errNoLayout = errors.New("holds no layout")

// parseLayout makes a template of the one document that getstripe --yaml prints for a path. What was chosen when the file was made, its objects and
// their OSTs, is left open again.
func parseLayout(b []byte) (*layout.Layout, error) {
	d := yaml.NewDecoder(bytes.NewReader(b))
	var root yaml.Node
	if err := d.Decode(&root); errors.Is(err, io.EOF) {
		return nil, errNoLayout
	} else if err != nil {
		line, cause := yamlerror.Explain(b, err)
		return nil, atLine(line, errors.New(cause))
	}
	var next yaml.Node
	if err := d.Decode(&next); err == nil {
		return nil, atLine(next.Line, errors.New("holds more than one layout: getstripe --yaml -d prints that of one path"))
	} else if !errors.Is(err, io.EOF) {
		line, cause := yamlerror.Explain(b, err)
		return nil, atLine(line, errors.New(cause))
	}
	doc, err := fieldsOf(root.Content[0])
	if err != nil {
		return nil, err
	}
	if len(doc) == 0 {
		return nil, errNoLayout
	}
	all, err := doc.specs()
	if err != nil {
		return nil, err
	}
	return joinMirrors(all)
}

// specs says of each component what the command line would say, by the id of its mirror.
func (m fields) specs() (map[uint16][]spec, error) {
	if _, several := m["lcm_entry_count"]; !several {
		s := spec{}
		return map[uint16][]spec{0: {s}}, m.stripes(s)
	}
	copies, _ := strconv.Atoi(m.text("lcm_mirror_count"))
	most := layout.MaxComponents * min(max(copies, 1), layout.MaxMirrors)
	m.skip("lcm_fid", "lcm_layout_gen", "lcm_magic", "lcm_size", "lcm_flags")
	countLine := m["lcm_entry_count"].Line
	count, err := strconv.Atoi(m.text("lcm_entry_count"))
	if err != nil || count < 1 || count > most {
		return nil, atLine(countLine, fmt.Errorf("lcm_entry_count is not a number from 1 to %d", most))
	}
	mirrors, ends := map[uint16][]spec{}, map[uint16]string{0: "0"}
	for i := range count {
		s := spec{}
		name := "component" + strconv.Itoa(i)
		line := cmp.Or(m[name].Line, countLine)
		c, err := m.below(name)
		number, bad := strconv.ParseUint(cmp.Or(c.text("lcme_mirror_id"), "0"), 10, 16)
		id := uint16(number)
		if bad != nil {
			err = errors.New("lcme_mirror_id is not the id of a mirror")
		} else if err == nil {
			ends[id], err = c.component(s, cmp.Or(ends[id], ends[0]))
		}
		all := mirrors[id]
		step, extension := s[stepFlag]
		switch {
		case err != nil:
			return nil, atLine(line, fmt.Errorf("%s: %w", name, err))
		case !extension:
			mirrors[id] = append(all, s)
		case len(all) == 0:
			return nil, atLine(line, fmt.Errorf("%s: there is none before it that it could extend", name))
		default:
			all[len(all)-1][endFlag], all[len(all)-1][stepFlag] = ends[id], step
		}
	}
	return mirrors, m.rest()
}

// component reads a component that must begin at start, and returns where it ends.
func (m fields) component(s spec, start string) (string, error) {
	m.skip("lcme_id", "lcme_offset", "lcme_size")
	s[mirrorFlagsFlag] = m.text("lcme_flags")
	extension := strings.Contains(s[mirrorFlagsFlag], "extension")
	startLine := m["lcme_extent.e_start"].Line
	if from := m.text("lcme_extent.e_start"); from != start {
		return "", atLine(startLine, fmt.Errorf("begins at %s, not at %s, where the one before ends", strconv.Quote(from), start))
	}
	end := s.take(endFlag, m, "lcme_extent.e_end")
	sub, err := m.below("sub_layout")
	if err != nil {
		return "", err
	}
	if extension { // all else is as in the component before
		s[stepFlag] = sub["lmm_extension_size"].Value + sub["extension_size"].Value
		return end, m.rest()
	}
	if err := sub.stripes(s); err != nil {
		return "", err
	}
	return end, m.rest()
}

// stripes reads how bytes are striped. Of a file the names begin with lmm_, of a folder's default they do not.
func (m fields) stripes(s spec) error {
	for key, node := range m {
		if name, of := strings.CutPrefix(key, "lmm_"); of {
			delete(m, key)
			m[name] = node
		}
	}
	objects := m["objects"]
	m.skip("seq", "object_id", "fid", "magic", "layout_gen", "objects", "parity", "ec_state")
	if s.take(codeFlag, m, "ec") == "" {
		s[codeFlag] = codeNone
	}
	for name, flag := range map[string]string{"stripe_count": countFlag, "stripe_size": sizeFlag, "pattern": patternFlag} {
		if s.take(flag, m, name) == "" {
			return s.blame(flag, fmt.Errorf("%s is missing", name))
		}
	}
	if s.take(indexFlag, m, "stripe_offset") == "" || len(objects.Content) > 0 {
		delete(s, indexFlag)
	}
	if pool := s.take(poolFlag, m, "pool"); pool != "" && poolOf(pool) == "" {
		return s.blame(poolFlag, fmt.Errorf("%q names no pool: write POOL or FSNAME.POOL", pool))
	}
	if _, has := m["ost_list"]; has {
		s[ostFlag] = strings.ReplaceAll(s.take(ostFlag, m, "ost_list"), ", ", ",")
	}
	if strings.Contains(s[patternFlag], "overstriped") {
		s[overFlag], s[lineOf+overFlag] = s[countFlag], s[lineOf+countFlag]
		delete(s, countFlag)
	}
	return m.rest()
}

// text takes a value out, empty if there is none.
func (m fields) text(key string) string {
	n := m[key]
	delete(m, key)
	return n.Value
}

// below takes a mapping out.
func (m fields) below(key string) (fields, error) {
	n, has := m[key]
	if !has {
		return nil, fmt.Errorf("%s is missing", key)
	}
	delete(m, key)
	return fieldsOf(&n)
}

// skip drops what says nothing about another file.
func (m fields) skip(keys ...string) {
	for _, k := range keys {
		delete(m, k)
	}
}

// rest refuses what is left: a name that is misspelt would be a layout that was not meant.
func (m fields) rest() error {
	for key := range m {
		return atLine(m[key].Line, fmt.Errorf("%s is not known", strconv.Quote(key)))
	}
	return nil
}
