package lfs

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/ui/internal/owners"
)

// owner is an id with the name that it is shown by.
type owner struct {
	kind virtual.QuotaKind
	id   uint32
	name string
}

// word is what the id is called: uid, gid or pid.
func (o *owner) word() string { return o.kind.String()[:1] + "id" }

var kindNames = map[virtual.QuotaKind]string{virtual.QuotaUser: "user", virtual.QuotaGroup: "group", virtual.QuotaProject: "project"}

// parseOwner finds the id that a name or a number means. Names of projects stand in /etc/projid; u:NAME and g:NAME is the project with the
// number of that user or group.
func parseOwner(kind virtual.QuotaKind, text string) (owner, error) {
	o := owner{kind: kind, name: text}
	if text != "" && strings.Trim(text, "0123456789") == "" {
		n, err := strconv.ParseUint(text, 10, 32)
		if err != nil || n > virtual.IDMax {
			return o, usagef("%s %s is not an id: they go from 0 to %d", kindNames[kind], text, uint32(virtual.IDMax))
		}
		o.id = uint32(n)
		return o, nil
	}
	from, name := kind, text
	if kind == virtual.QuotaProject {
		if rest, ok := strings.CutPrefix(text, "u:"); ok {
			from, name = virtual.QuotaUser, rest
		} else if rest, ok := strings.CutPrefix(text, "g:"); ok {
			from, name = virtual.QuotaGroup, rest
		}
	}
	id, ok, err := owners.Lookup(context.Background(), from, name)
	switch {
	case err != nil:
		return o, err
	case !ok && from == virtual.QuotaProject:
		return o, usagef("there is no project %s: write a number, or a name of /etc/projid", strconv.Quote(name))
	case !ok:
		return o, usagef("there is no %s %s on this machine", kindNames[from], strconv.Quote(name))
	}
	o.id = id
	return o, nil
}

// refuseTwoOwners takes a command's unparsed arguments. The owner behind a second -u would otherwise be read as a path.
func refuseTwoOwners(c *cobra.Command, args []string) error {
	args = ownerBehind(args)
	for _, spellings := range [][]string{{"-u", "--user"}, {"-g", "--group"}, {"-p", "--projid"}} {
		named := 0
		for i := 1; i < len(args) && args[i-1] != "--"; i++ {
			if slices.Contains(spellings, args[i-1]) && !strings.HasPrefix(args[i], "-") {
				named++
			}
		}
		if named > 1 {
			return c.FlagErrorFunc()(c, fmt.Errorf("%s is given more than once: run the command for each owner", spellings[0]))
		}
	}
	return nil
}

// ownOf is the caller's own id of a kind.
func ownOf(kind virtual.QuotaKind) owner {
	o := owner{kind: kind, id: uint32(os.Getuid())}
	if kind == virtual.QuotaGroup {
		o.id = uint32(os.Getgid())
	}
	o.name = nameOf(kind, o.id)
	return o
}

// nameOf returns the name of an id, or its number if it has no name.
func nameOf(kind virtual.QuotaKind, id uint32) string {
	return cmp.Or(owners.Names(context.Background(), kind, []uint32{id})[id], strconv.FormatUint(uint64(id), 10))
}
