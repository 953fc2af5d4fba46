package authority

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/status"
)

// parseID reads what auth.FormatID wrote; anything else is 0.
func parseID(text string) uint64 {
	if id, err := strconv.ParseUint(text, 16, 64); err == nil && auth.FormatID(id) == text {
		return id
	}
	return 0
}

// Nodes lists home, then the others by name.
func (a *Authority) Nodes() []auth.Node {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.o.Now()
	var list []auth.Node
	for _, name := range a.replicaNames() {
		list = append(list, home(name).listed(now))
	}
	homes := len(list)
	for _, n := range a.nodes {
		list = append(list, n.listed(now))
	}
	slices.SortFunc(list[homes:], func(a, b auth.Node) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), a.Joined.Compare(b.Joined), cmp.Compare(a.ID, b.ID))
	})
	return list
}

func (n *node) listed(now time.Time) auth.Node {
	l := auth.Node{Name: n.Name, ID: auth.FormatID(n.ID), Roles: n.Roles.String(), Root: n.Root, ServerHost: n.ServerHost, State: "valid",
		Address: n.Address, Joined: n.Joined, Expires: n.Expires}
	switch {
	case n.Revoked:
		l.State, l.Expires = "revoked", time.Time{}
	case n.ID != auth.HomeID && now.After(n.Expires):
		l.State = "expired"
	}
	return l
}

// namedLocked finds the nodes of a name that are not revoked: one at most, but after a restore.
func (a *Authority) namedLocked(name string) (found []*node) {
	for _, n := range a.nodes {
		if n.Name == name && !n.Revoked {
			found = append(found, n)
		}
	}
	return found
}

// findLocked finds a node by number or name. A number need not be known: a restore may have lost it.
func (a *Authority) findLocked(name string) (node, error) {
	id, named := parseID(name), a.namedLocked(name)
	isReplicaID := strings.HasPrefix(name, auth.FormatID(auth.HomeID)+".")
	isReplicaName := len(a.replicaNames()) > 1 && slices.Contains(a.replicaNames(), name)
	switch {
	case a.nodes[id] != nil:
		return *a.nodes[id], nil
	case len(named) == 1:
		return *named[0], nil
	case len(named) > 1:
		return node{}, status.Errorf(status.Invalid, "%d nodes are called %s: give the ID that strake node list shows", len(named), name)
	case isReplicaID, isReplicaName:
		return node{}, status.Errorf(status.Invalid, "node %.80s is a replica, which holds the authority's key: run lctl replica_remove, then strake key rotate", name)
	case id == auth.HomeID || name == a.o.Name:
		return node{}, status.Errorf(status.Invalid, "node %s is the authority itself, and cannot be revoked", a.o.Name)
	case id != 0:
		return node{ID: id, Name: "unknown"}, nil
	}
	for _, n := range a.nodes {
		if n.Name == name {
			return *n, nil // once more, to see who has heard
		}
	}
	return node{}, status.Errorf(status.NotExist, "no node is called %.80q: see strake node list", name)
}

// Revoke revokes the node of a name or number, and withdraws the tokens that it has shown: it could join again with them. It waits for the disk.
// The caller tells the other nodes.
func (a *Authority) Revoke(ctx context.Context, name string) (auth.Node, error) {
	var n node
	err := a.change(ctx, func(now time.Time) (_ edits, err error) {
		if n, err = a.findLocked(name); err != nil {
			return nil, err
		}
		room := len(a.revoked) < revokedMax || slices.ContainsFunc(a.revoked, func(id uint64) bool { return now.After(a.nodes[id].Expires) })
		if !room && !n.Revoked {
			return nil, status.Errorf(status.NoSpace, "%d revoked nodes have certificates that have not expired, the most there can be", len(a.revoked))
		}
		list := edits{}
		for _, digest := range n.Tokens {
			list[prefixToken+digest] = nil
		}
		// After a restore it may have a newer certificate than the record knows.
		n.Revoked, n.Tokens, n.Expires = true, nil, later(n.Expires, now.Add(a.lifetime()))
		list[n.key()] = encode(n)
		return list, nil
	})
	if err != nil {
		return auth.Node{}, err
	}
	a.o.Log.Warn("node revoked", "node", n.Name, "id", auth.FormatID(n.ID))
	return n.listed(a.o.Now()), nil
}
