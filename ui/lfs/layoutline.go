package lfs

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"
)

// lineError is an error about one line of a layout file.
type lineError struct {
	error
	line int
}

// atLine gives err a line, unless it has one already. A nil error and line 0 change nothing.
func atLine(line int, err error) error {
	if err == nil || line == 0 || errors.As(err, new(lineError)) {
		return err
	}
	return lineError{err, line}
}

// lineOf, before a flag's name, is the key under which a spec from a file has the line of that value.
const lineOf = "line of "

// take moves the value of key from a file's mapping into s.
func (s spec) take(flag string, m fields, key string) string {
	s[lineOf+flag] = strconv.Itoa(m[key].Line)
	s[flag] = m.text(key)
	return s[flag]
}

// blame gives err the line of a flag's value, if s is from a file.
func (s spec) blame(flag string, err error) error {
	line, _ := strconv.Atoi(s[lineOf+flag])
	return atLine(line, err)
}

// fieldsOf reads a mapping. Values become text, so that none is taken for empty because it is written as a list.
func fieldsOf(n *yaml.Node) (fields, error) {
	if n.Kind != yaml.MappingNode && n.ShortTag() != "!!null" {
		return nil, atLine(n.Line, errors.New("is not what getstripe --yaml prints: want lines of the form name: value"))
	}
	seen := map[string]bool{}
	for i := 0; i < len(n.Content); i += 2 {
		key := n.Content[i]
		if seen[key.Value] {
			return nil, atLine(key.Line, fmt.Errorf("%q is given twice", key.Value))
		}
		seen[key.Value] = true
	}
	var m fields
	if err := n.Decode(&m); err != nil {
		return nil, atLine(n.Line, err)
	}
	for key, value := range m {
		if value.Alias != nil {
			value = *value.Alias
		}
		if err := flatten(strings.TrimPrefix(key, "lmm_"), &value); err != nil {
			return nil, atLine(value.Line, err)
		}
		m[key] = value
	}
	return m, nil
}

// flatten sets the Value of a list to its items, with commas between them.
func flatten(key string, n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode || key == "objects" || key == "parity" || key == "sub_layout" || strings.HasPrefix(key, "component") {
		return nil
	}
	var items []string
	if n.Decode(&items) != nil {
		return fmt.Errorf("%s takes a plain value", key)
	}
	if len(items) > 1 && key != "ost_list" && key != "pattern" && !strings.HasSuffix(key, "_flags") {
		return fmt.Errorf("%s takes one value, not a list of %d", key, len(items))
	}
	n.Value = strings.Join(items, ",")
	return nil
}
