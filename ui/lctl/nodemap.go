package lctl

import (
	"encoding/json"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/status"
)

// nodemapVerb is a verb about nodemaps. It needs all of its flags; one that has a single flag takes the value without it too.
type nodemapVerb struct {
	name, flags, short, example, more string
}

func nodemapVerbs() []nodemapVerb {
	const ranges = `A range is a node's name, a pattern of names with *, ? and [a-z], role:client, role:oss or role:mds, @insecure for clients without a
certificate, or @local for mounts inside a server's process. A name counts before patterns, a longer pattern before a shorter one, roles last.`
	const idmaps = "The idtype is uid, gid or projid. An idmap is CLIENT:FS or FIRST-LAST:FS, and works both ways."
	return []nodemapVerb{
		{"add", "name", "make a nodemap", "lab", "A new nodemap squashes everybody: give it idmaps, or set trusted to 1, before it gets a range."},
		{"del", "name", "delete a nodemap", "lab", "Its clients fall to the next range that names them, or to the nodemap default."},
		{"add_range", "name range", "put clients into a nodemap", "--name lab --range 'lab*'", ranges},
		{"del_range", "name range", "take clients out of a nodemap", "--name lab --range 'lab*'", ranges},
		{"add_idmap", "name idtype idmap", "map ids of a nodemap's clients", "--name lab --idtype uid --idmap 1000-1999:51000", idmaps},
		{"del_idmap", "name idtype idmap", "delete an idmap", "--name lab --idtype uid --idmap 1000-1999:51000", idmaps},
		{"modify", "name property value", "set a property of a nodemap", "--name lab --property readonly_mount --value 1",
			`Properties of 0 or 1 are admin (root is root), trusted (other ids are not mapped), deny_unknown and readonly_mount. The others are
squash_uid, squash_gid, squash_projid, map_mode (all, or some of uid,gid,projid) and fileset.`},
		{"set_fileset", "name fileset", "keep a nodemap's clients inside a directory", "--name lab --fileset /projects/lab",
			"The directory is their root; / gives them the whole file system again. Mounts whose root is outside have to be mounted anew."},
		{"activate", "value", "put all nodemaps in force (1) or out of it (0)", "1", "They are in force unless this says otherwise."},
		{"info", "name", "list the nodemaps, or show one or all", "lab", "Without a name it lists them; all shows every one."},
		{"test_nid", "nid", "tell the nodemap of a node", "lab07", "The node is taken to have the role client and no more."},
		{"test_id", "nid idtype id", "tell what an id of a node is in the file system", "--nid lab07 --idtype uid --id 1000",
			"The node is taken to have the role client and no more."},
	}
}

// newNodemaps makes the verbs that make, change and show nodemaps.
func newNodemaps(h *host) (out []*cobra.Command) {
	help := map[string]string{
		"name": "the nodemap", "range": "which clients", "idtype": "uid, gid or projid", "idmap": "CLIENT:FS or FIRST-LAST:FS", "property": "what is set",
		"value": "what it is set to", "fileset": "a directory, from the file system's root", "nid": "a node's name, @insecure or @local", "id": "a number",
	}
	for _, v := range nodemapVerbs() {
		name, flags := "nodemap_"+v.name, strings.Fields(v.flags)
		c := &cobra.Command{Use: name, Short: v.short, Example: "  lctl " + name + " " + v.example,
			Long: name + " is run on the node of the MGS, which keeps the nodemaps. Changes hold at once, for mounted clients too.\n\n" + v.more}
		for _, f := range flags {
			c.Flags().String(f, "", help[f])
			if len(flags) > 1 {
				c.Use += " --" + f
			}
			c.Use += " " + strings.ToUpper(f)
		}
		c.RunE = run(h, func(s *session, args []string) error {
			command, err := v.command(c, args)
			if err != nil {
				return err
			}
			return s.nodemap(command)
		})
		out = append(out, c)
	}
	return out
}

// command is what the MGS is sent: the verb and its flags by name, as JSON.
func (v nodemapVerb) command(c *cobra.Command, args []string) ([]byte, error) {
	values := map[string]string{"verb": v.name}
	for f := range strings.FieldsSeq(v.flags) {
		switch flag := c.Flag(f); {
		case flag.Changed:
			values[f] = flag.Value.String()
		case f == v.flags && len(args) == 1:
			values[f], args = args[0], nil
		case v.name != "info":
			return nil, usagef("the %s is missing; write lctl %s", f, c.Use)
		}
	}
	if len(args) > 0 {
		return nil, usagef("'%s' is one argument too many; write lctl %s", args[0], c.Use)
	}
	if v.name == "set_fileset" {
		values = map[string]string{"verb": "modify", "name": values["name"], "property": "fileset", "value": values["fileset"]}
	}
	return json.Marshal(values)
}

func (s *session) nodemap(command []byte) error {
	mgs, err := s.mgs()
	if err != nil {
		return err
	}
	nodes, err := mgs.Set("mgs.MGS.nodemap", string(command))
	if err != nil {
		return err
	}
	if len(nodes) == 0 {
		return status.Errorf(status.NotSupport, "the MGS is starting, or of a version without nodemaps")
	}
	if nodes[0].Text != "" {
		s.printf("%s\n", printable(nodes[0].Text))
	}
	return nodes[0].Err
}
