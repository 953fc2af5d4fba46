package nodemap

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/rpc"
)

// Command is one verb of lctl, without its "nodemap_", and the values of its flags by their names. It travels as JSON.
type Command struct {
	Verb            string
	Name, Range     string
	Property, Value string
	IDType, Idmap   string
	NID, ID         string
}

// String is the words of a change, for people.
func (c Command) String() string {
	return strings.Join(strings.Fields(fmt.Sprintln(c.Verb, c.Name, c.Range, c.IDType, c.Idmap, c.Property, c.Value)), " ")
}

// Run carries a command out. One that changes something returns the next table, the others an answer. An error is a sentence for who gave it.
func (t *Table) Run(c Command) (next *Table, answer string, err error) {
	switch c.Verb {
	case "info":
		answer, err = t.info(c.Name)
		return nil, answer, err
	case "test_nid", "test_id":
		answer, err = t.test(c)
		return nil, answer, err
	}
	before := t.Encode()
	if next, err = Decode(before); err != nil {
		return nil, "", err
	}
	if err := next.change(c); err != nil || bytes.Equal(before, next.Encode()) {
		return nil, "", err
	}
	next.Serial++
	next, err = Decode(next.Encode())
	return next, "", err
}

func (t *Table) change(c Command) (err error) {
	switch c.Verb {
	case "activate":
		on, err := parseSwitch(c.Value)
		t.Inactive = !on
		return err
	case "lifetime":
		t.LifetimeSec, err = parseNumber(c.Value)
		return err
	case "add":
		t.Nodemaps = append(t.Nodemaps, newNodemap(c.Name))
		return nil
	}
	n := t.Find(c.Name)
	if n == nil {
		return noNodemap(c.Name)
	}
	switch c.Verb {
	case "del":
		t.Nodemaps = slices.DeleteFunc(t.Nodemaps, func(n Nodemap) bool { return n.Name == c.Name })
	case "add_range":
		n.Ranges = append(n.Ranges, c.Range)
	case "del_range":
		i := slices.Index(n.Ranges, c.Range)
		if i < 0 {
			return invalid("the nodemap %s has no range %q; see lctl nodemap_info %[1]s", n.Name, c.Range)
		}
		n.Ranges = slices.Delete(n.Ranges, i, i+1)
	case "add_idmap", "del_idmap":
		return n.changeIdmap(c)
	case "modify":
		return n.set(c.Property, c.Value)
	default:
		return invalid("unknown verb %q for nodemaps", c.Verb)
	}
	return nil
}

func noNodemap(name string) error {
	return invalid("there is no nodemap %q; see lctl nodemap_info", name)
}

func (n *Nodemap) changeIdmap(c Command) error {
	k, err := parseKind(c.IDType)
	if err != nil {
		return err
	}
	client, fs, _ := strings.Cut(c.Idmap, ":")
	from, count := parseIDs(client)
	to, same := parseIDs(fs)
	if count == 0 || same == 0 || same != count && strings.Contains(fs, "-") {
		return invalid("%q is no idmap: write CLIENT:FS, as 500:11000 or 500-599:11000", c.Idmap)
	}
	m := Idmap{from, to, count}
	if c.Verb == "add_idmap" {
		n.Idmaps[k] = append(n.Idmaps[k], m)
		return nil
	}
	i := slices.Index(n.Idmaps[k], m)
	if i < 0 {
		return invalid("the nodemap %s has no idmap %s of %vs: name it as lctl nodemap_info %[1]s does", n.Name, c.Idmap, k)
	}
	n.Idmaps[k] = slices.Delete(n.Idmaps[k], i, i+1)
	return nil
}

// parseIDs reads N or FIRST-LAST; count is 0 for anything else.
func parseIDs(text string) (first, count uint32) {
	a, b, ranged := strings.Cut(text, "-")
	if !ranged {
		b = a
	}
	first, err := parseNumber(a)
	last, bad := parseNumber(b)
	if err != nil || bad != nil || last < first {
		return 0, 0
	}
	return first, last - first + 1
}

func parseNumber(text string) (uint32, error) {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return 0, invalid("%q is no number of 32 bits", text)
	}
	return uint32(n), nil
}

func parseSwitch(text string) (bool, error) {
	if text != "0" && text != "1" {
		return false, invalid("%q is neither 0 nor 1", text)
	}
	return text == "1", nil
}

func parseKind(text string) (Kind, error) {
	for k := range kinds {
		if text == k.String() {
			return k, nil
		}
	}
	return 0, invalid("%q is no kind of id: want uid, gid or projid", text)
}

// test tells the nodemap of a client, or what one of its ids is in the file system. A name stands for a node whose token said client and no more.
func (t *Table) test(c Command) (string, error) {
	id := rpc.Identity{Proof: rpc.Certified, Node: c.NID, Roles: rpc.RoleClient}
	switch c.NID {
	case rangeInsecure:
		id = rpc.Identity{Proof: rpc.Unproven}
	case rangeLocal:
		id = rpc.Identity{Proof: rpc.InProcess}
	}
	p := t.Policy(id)
	if c.Verb == "test_nid" {
		return p.String(), nil
	}
	k, err := parseKind(c.IDType)
	n, bad := parseNumber(c.ID)
	to, _ := p.Caller(k, n)
	if k == Project {
		to, _ = p.ToFS(k, n)
	}
	return fmt.Sprint(to), cmp.Or(err, bad)
}

// String is the nodemap's name, "(none)" for the nil Policy.
func (p *Policy) String() string {
	if p == nil {
		return "(none)"
	}
	return p.Name
}

// info lists the nodemaps, or the properties of one or of all.
func (t *Table) info(name string) (string, error) {
	var lines []string
	for _, n := range t.Nodemaps {
		if name == "" || name == "list" {
			lines = append(lines, n.Name)
		} else if name == n.Name || name == "all" {
			for _, p := range Properties() {
				lines = append(lines, fmt.Sprintf("nodemap.%s.%s=%s", n.Name, p.Name, n.Get(p.Name)))
			}
		}
	}
	if lines == nil {
		return "", noNodemap(name)
	}
	return strings.Join(lines, "\n"), nil
}
