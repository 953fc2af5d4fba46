package target

import (
	"fmt"
	"slices"
	"strings"

	"github.com/strakefs/strake/server/nodemap"
)

// Member is who the export's client is to the nodemaps: nil for a server, and while an export of before a restart has had no connection.
func (x *Export) Member() *nodemap.Member { return x.member.Load() }

// MapUser returns the file system's uid of a user of the export's client, or the one that it is squashed to.
func (x *Export) MapUser(uid uint32) uint32 {
	mapped, _ := x.Member().Policy().Caller(nodemap.UID, uid)
	return mapped
}

// registerMembers enters the list of clients with their nodemaps.
func (t *Target) registerMembers() {
	if t.o.Stats == nil || t.o.Guard == nil {
		return
	}
	t.o.Stats.Text(t.o.Prefix+"."+t.o.Name+".nodemaps", "The serial of the nodemaps in force, and each client's nodemap.", func() string {
		var lines []string
		for _, x := range t.Exports() {
			if m := x.Member(); m != nil {
				p := m.Policy()
				lines = append(lines, fmt.Sprintf("\n- { nodemap: %v, node: %q, root_squashed: %t, client: %q }", p, m.Identity.Node, p.Squashes(), x.Peer))
			}
		}
		slices.Sort(lines)
		return fmt.Sprintf("serial: %d\nclients:%s", t.o.Guard.Table().Serial, strings.Join(lines, ""))
	})
}
