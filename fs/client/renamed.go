package client

import (
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
)

// This file keeps a rename by this mount from carrying a cached name away from its recall. After the reply the kernel moves the dentry to
// the new name, with its timeout.
//
// Invariant: at the reply, either the dentry has expired, or its node has the new name and a recall can reach the dentry by file handle.

// recalledNames has the names that a recall has taken from their nodes, until the kernel has expired them. The zero value is empty.
type recalledNames struct {
	mu     sync.Mutex
	inodes map[name][]fid.FID // guarded by mu
}

// add enters the names of b. Precondition: the mutex of their node is held.
func (r *recalledNames) add(f fid.FID, b belief) {
	if b.told&toldEntry == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.inodes == nil {
		r.inodes = map[name][]fid.FID{}
	}
	for _, l := range b.names {
		r.inodes[l.entry] = append(r.inodes[l.entry], f)
	}
}

// remove undoes add.
func (r *recalledNames) remove(f fid.FID, b belief) {
	if b.told&toldEntry == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range b.names {
		if list := r.inodes[l.entry]; len(list) > 1 {
			i := slices.Index(list, f)
			r.inodes[l.entry] = slices.Delete(list, i, i+1)
		} else {
			delete(r.inodes, l.entry)
		}
	}
}

// at returns the inodes for which a name is being recalled.
func (r *recalledNames) at(e name) []fid.FID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.inodes[e])
}

// renameEnd is one of the two names of a rename, with the node that it led to before the request.
type renameEnd struct {
	entry name
	hidden
}

// hideEnd hides a name before the request.
func (c *Client) hideEnd(dir fid.FID, entry string) renameEnd {
	e := name{dir.Ino(), entry}
	return renameEnd{e, c.nodes.hide(e)}
}

// moveNames follows a rename that the MDT has made. It may wait for the kernel.
// Precondition: Client.entered was called for both directories, so that no older lookup brings a name back.
func (c *Client) moveNames(source, dest renameEnd, out *mdc.Renamed, exchange bool) {
	// A lookup during the request may have given a name to another node. That node's epoch differs, so its new name stays hidden.
	source.n, dest.n = c.nodes.hide(source.entry).n, c.nodes.hide(dest.entry).n
	c.expireIfLinked(source, &out.Moved)
	if exchange {
		c.expireIfLinked(dest, &out.Target)
		c.nodes.moved(dest.hidden, out.Target.FID, dest.entry, source.entry)
	} else {
		c.nodes.removed(dest.entry)
	}
	c.nodes.moved(source.hidden, out.Moved.FID, source.entry, dest.entry)
	// Recalls that begin from now on have the new names. Those that are under way might come too late for the old ones.
	c.expire(source.entry, c.recalled.at(source.entry)...)
	if exchange {
		c.expire(dest.entry, c.recalled.at(dest.entry)...)
	}
}

// expireIfLinked expires the name of a file with hard links, because a file handle does not choose among its dentries.
func (c *Client) expireIfLinked(e renameEnd, a *attr.Attr) {
	if e.n == nil || a.Nlink < 2 || a.IsDir() {
		return
	}
	e.n.mu.Lock()
	cached := e.n.told&toldEntry != 0
	e.n.mu.Unlock()
	if cached {
		c.expire(e.entry, e.n.fid)
	}
}

// expire makes the kernel look a name up again that leads to one of these inodes.
func (c *Client) expire(e name, inodes ...fid.FID) {
	if k := c.kernel.Load(); k != nil {
		for _, f := range inodes {
			k.DropEntries(f, entries([]link{{entry: e}}), true)
		}
	}
}
