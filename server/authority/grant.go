package authority

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
)

func refuse(format string, args ...any) error { return status.Errorf(status.Refused, format, args...) }

// hostOf is the host of a TCP address.
func hostOf(addr net.Addr) netip.Addr {
	at, _ := addr.(*net.TCPAddr)
	return at.AddrPort().Addr().Unmap()
}

// Grant implements auth.Desk.
func (a *Authority) Grant(ctx context.Context, p *auth.Petition, shown *auth.Certificate, from, to net.Addr) (der []byte, err error) {
	if p.FSName != a.o.FSName {
		return nil, refuse("wrong file system name: this MGS serves file system %q, not %.20q: check --fsname, or NAME in HOST:/NAME", a.o.FSName, p.FSName)
	}
	if p.Replica {
		return a.grantReplica(p)
	}
	if p.Stored {
		return nil, a.noteStored(ctx, shown)
	}
	host := hostOf(from)
	beside := host.IsLoopback() || host == hostOf(to) || a.o.ServerAt(host)
	var n node
	var used *token
	joined := false
	err = a.change(ctx, func(now time.Time) (edits, error) {
		if n, err = a.decideLocked(p, shown, now); err != nil {
			return nil, err
		}
		used, now = a.validTokenLocked(p, now), now.Truncate(time.Second)
		if joined = n.Joined.IsZero(); joined {
			n.Joined, n.ServerHost = now, beside || n.Roles&rpc.RoleServer != 0
		}
		c := auth.Certificate{Identity: n.identity(), Issued: now, Expires: now.Add(a.lifetime())}
		if der, err = a.signer.Load().Sign(c, p.Key); err != nil {
			return nil, err
		}
		firstOfGeneration := !joined && n.Generation < a.Stage().Generation()
		n.Unstored = p.WillConfirm && (n.Unstored || firstOfGeneration)
		n.certified(p.Key, a.Stage().Generation())
		n.Address, n.Issued, n.Expires = host.String(), now, later(n.Expires, c.Expires)
		n.Tokens = slices.Concat(n.Tokens, []string{auth.Digest(p.Secret)})
		slices.Sort(n.Tokens)
		n.Tokens = slices.DeleteFunc(slices.Compact(n.Tokens), func(digest string) bool { return a.tokens[digest] == nil })
		return edits{n.key(): encode(n)}, nil
	})
	if err != nil {
		return nil, err
	}
	if joined {
		a.noteJoin(used, n.Name, fmt.Sprintf("has joined with role %v from %v", n.Roles, host))
		a.o.Log.Info("node joined", "node", n.Name, "id", auth.FormatID(n.ID), "roles", n.Roles.String(), "root", n.Root, "server_host", n.ServerHost,
			"peer", from.String())
	}
	return der, nil
}

// noteJoin makes an event of a join, in the name of who made its token.
func (a *Authority) noteJoin(t *token, name, title string) {
	e := stats.Event{Kind: stats.EventChange, Subject: name, Title: title, By: "a token"}
	if t != nil && t.By != "" {
		e.By += " of " + t.By
	}
	a.o.Stats.Note(e)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// decideLocked says which node a petitioner is. One that has a certificate stays who it is, unless its token is for something else.
func (a *Authority) decideLocked(p *auth.Petition, shown *auth.Certificate, now time.Time) (node, error) {
	t := a.validTokenLocked(p, now)
	if shown = a.credibleLocked(p, shown, now); shown == nil && p.Proven != nil && t == nil {
		return node{}, refuse("the file system's keys were replaced, and this node's key is not on record: "+
			"start it with a token of strake token create --role %v", p.Roles)
	}
	if shown != nil {
		n, err := a.renewableLocked(p, shown, now)
		if t == nil || err == nil && (t.Root == n.Root || n.Roles&rpc.RoleServer != 0) && cmp.Or(t.Name, n.Name) == n.Name {
			return n, err
		}
	}
	if err := checkToken(p, t); err != nil {
		return node{}, err
	}
	return a.admitLocked(p, t)
}

// validTokenLocked is the token of a petition, or nil.
func (a *Authority) validTokenLocked(p *auth.Petition, now time.Time) *token {
	if t := a.tokens[auth.Digest(p.Secret)]; t != nil && a.isValid(t, now) {
		return t
	}
	return nil
}

// checkToken says why a token, which may be nil, does not allow a petition.
func checkToken(p *auth.Petition, t *token) error {
	switch {
	case t == nil:
		return refuse("the token has expired, was withdrawn or is not known: make a new one with strake token create --role %v", p.Roles)
	case p.Roles == 0 || t.Roles&p.Roles != p.Roles:
		return refuse("the token is for role %v: this node needs one of strake token create --role %v", t.Roles, p.Roles)
	case t.Name != "" && p.Name != "" && t.Name != p.Name:
		return refuse("the token is for node %s: leave --node-name out", t.Name)
	}
	return nil
}

// renewableLocked finds the node of a certificate, or says why that gets no other.
func (a *Authority) renewableLocked(p *auth.Petition, shown *auth.Certificate, now time.Time) (node, error) {
	n := a.nodes[shown.ID]
	switch {
	case shown.ID == auth.HomeID:
		return node{}, refuse("a tool's certificate is not renewed")
	case n != nil && n.Revoked:
		return node{}, auth.Revoked(shown.Node)
	case !now.Before(shown.Expires) && (n == nil || shown.Issued.Before(n.Issued) && !bytes.Equal(p.Key, n.Key)):
		return node{}, refuse("the certificate of node %s has expired and is not its newest: revoke the node, and join with a new token", shown.Node)
	case shown.Roles&p.Roles != p.Roles:
		return node{}, refuse("the certificate of node %s is for role %v: give a token of strake token create --role %v", shown.Node, shown.Roles, p.Roles)
	case n == nil:
		return nodeOf(shown), nil
	}
	return *n, nil
}

// admitLocked makes a new node, with the roles that it has asked for.
func (a *Authority) admitLocked(p *auth.Petition, t *token) (node, error) {
	taken := map[string]bool{}
	for _, name := range a.replicaNames() {
		taken[name] = true
	}
	for _, n := range a.nodes {
		if !n.Revoked && bytes.Equal(n.Key, p.Key) && slices.Contains(n.Tokens, auth.Digest(p.Secret)) {
			return *n, nil // Its answer was lost.
		}
		taken[n.Name] = taken[n.Name] || !n.Revoked
	}
	for _, other := range a.tokens {
		if t.Name == "" && other.Name != "" {
			taken[other.Name] = true // It is kept for who has that token.
		}
	}
	if len(a.nodes) >= recordsMax {
		return node{}, refuse("%d nodes have joined, the most there can be", len(a.nodes))
	}
	n := node{Name: cmp.Or(t.Name, p.Name), Roles: p.Roles, Root: t.Root}
	for n.ID <= auth.HomeID || a.nodes[n.ID] != nil {
		n.ID = rand.Uint64() // not counted up: a restore from a backup would give numbers again
	}
	if n.Name == "" {
		n.Name = nameOf(p.Host, p.Roles)
		for i := 2; taken[n.Name]; i++ {
			n.Name = fmt.Sprintf("%s-%d", nameOf(p.Host, p.Roles), i)
		}
	}
	if taken[n.Name] {
		return node{}, errTaken(n.Name)
	}
	return n, a.checkNameLocked(n.Name)
}

func errTaken(name string) error {
	return refuse("the name %s is another node's: choose another, or free it with strake node revoke %s", name, name)
}

// checkNameLocked says why a new node cannot have a name.
func (a *Authority) checkNameLocked(name string) error {
	if err := auth.CheckName(name); err != nil {
		return refuse("%v", err)
	}
	if parseID(name) != 0 { // Who revoked it by that name would hit the node of that number.
		return refuse("the name %s looks like the ID of a node: choose another", name)
	}
	if slices.Contains(a.replicaNames(), name) || len(a.namedLocked(name)) > 0 {
		return errTaken(name)
	}
	return nil
}

// nameOf is the name of a node that was given none: its host's, with the role for a server.
func nameOf(host string, roles rpc.Roles) string {
	if host = host[:min(len(host), auth.NameMax-len("-oss-65536"))]; auth.CheckName(host) != nil || parseID(host) != 0 {
		host = "node"
	}
	switch {
	case roles&rpc.RoleMDS != 0:
		return host + "-mds"
	case roles&rpc.RoleOSS != 0:
		return host + "-oss"
	}
	return host
}

func nodeOf(c *auth.Certificate) node {
	return node{ID: c.ID, Name: c.Node, Roles: c.Roles, Root: c.Root, ServerHost: c.ServerHost, Joined: c.Issued, Issued: c.Issued, Expires: c.Expires}
}

// Met implements auth.Desk: a node that has joined after the backup from which this MDT was restored is entered again, so that it is listed and
// can be revoked. A key that is not on record is entered too, for the next rotation. It does not wait for the disk.
func (a *Authority) Met(c *auth.Certificate, from net.Addr) {
	_, err := a.publish(func(time.Time) (edits, error) {
		old, current := a.nodes[c.ID], c.Authority == a.signer.Load().Fingerprint()
		if c.ID == auth.HomeID || old != nil && (!current || old.knows(c.Key[:])) {
			return nil, nil
		}
		n := nodeOf(c)
		n.Address = hostOf(from).String()
		if old != nil {
			n = *old
		}
		switch {
		case !current: // Anybody with a backup may have signed it.
		case n.Key == nil || c.Issued.After(n.Issued):
			n.certified(c.Key[:], c.Generation)
			n.Issued, n.Expires = later(n.Issued, c.Issued), later(n.Expires, c.Expires)
		default:
			n.remember(olderKey{c.Key[:], c.Generation, c.Expires})
		}
		return edits{n.key(): encode(n)}, nil
	})
	if err != nil {
		a.o.Log.Warn("a node that is not listed could not be entered", "node", c.Node, "err", err)
	}
}
