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
)

// layoutFileMax bounds the file that --yaml names, in bytes: a layout of layout.MaxComponents components with all their objects takes less.
const layoutFileMax = 16 << 20

// readLayout reads a layout from a file that getstripe --yaml has written.
func readLayout(path string) (*layout.Layout, error) {
	l, err := loadLayout(path)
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
	var doc fields
	if err := d.Decode(&doc); errors.Is(err, io.EOF) {
		return nil, errNoLayout
	} else if err != nil {
		return nil, errors.New("is not what getstripe --yaml prints")
	}
	if err := d.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, errors.New("holds more than one layout: getstripe --yaml -d prints that of one path")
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
	count, err := strconv.Atoi(m.text("lcm_entry_count"))
	if err != nil || count < 1 || count > most {
		return nil, fmt.Errorf("lcm_entry_count is not a number from 1 to %d", most)
	}
	mirrors, ends := map[uint16][]spec{}, map[uint16]string{0: "0"}
	for i := range count {
		s := spec{}
		name := "component" + strconv.Itoa(i)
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
			return nil, fmt.Errorf("%s: %w", name, err)
		case !extension:
			mirrors[id] = append(all, s)
		case len(all) == 0:
			return nil, fmt.Errorf("%s: there is none before it that it could extend", name)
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
	if from := m.text("lcme_extent.e_start"); from != start {
		return "", fmt.Errorf("begins at %s, not at %s, where the one before ends", strconv.Quote(from), start)
	}
	end := m.text("lcme_extent.e_end")
	s[endFlag] = end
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
	m.skip("seq", "object_id", "fid", "magic", "layout_gen", "objects")
	for name, flag := range map[string]string{"stripe_count": countFlag, "stripe_size": sizeFlag, "pattern": patternFlag} {
		if s[flag] = m.text(name); s[flag] == "" {
			return fmt.Errorf("%s is missing", name)
		}
	}
	if offset := m.text("stripe_offset"); offset != "" && len(objects.Content) == 0 {
		s[indexFlag] = offset
	}
	s[poolFlag] = m.text("pool")
	if n, has := m["ost_list"]; has {
		list := make([]string, len(n.Content))
		for i := range list {
			list[i] = n.Content[i].Value
		}
		s[ostFlag] = strings.Join(list, ",")
		delete(m, "ost_list")
	}
	if strings.Contains(s[patternFlag], "overstriped") {
		s[overFlag] = s[countFlag]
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
	var in fields
	err := n.Decode(&in)
	return in, err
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
		return fmt.Errorf("%s is not known", strconv.Quote(key))
	}
	return nil
}
