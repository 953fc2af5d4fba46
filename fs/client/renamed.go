package client

import (
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
)

// recentMoves is where this mount's last renames have put their inodes. The kernel moves a cached name along with its timeout, so a recall that
// has begun under the old name must follow it. The zero value is empty.
type recentMoves struct {
	mu   sync.Mutex
	ring [256]move // guarded by mu
	next uint8     // guarded by mu
}

type move struct {
	ino uint64
	to  name
	at  time.Time
}

// note is called before the kernel gets the rename's reply.
func (m *recentMoves) note(f fid.FID, to name) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ring[m.next] = move{f.Ino(), to, time.Now()}
	m.next++
}

// take returns the name that f has got last, if that was after a time, and forgets those moves.
func (m *recentMoves) take(f fid.FID, after time.Time) (to name, moved bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range len(m.ring) {
		if v := &m.ring[m.next+uint8(i)]; v.ino == f.Ino() && v.at.After(after) {
			to, moved, *v = v.to, true, move{}
		}
	}
	return to, moved
}

// prepareMove finds the node whose entry the kernel will move after a rename of inode a. was is that node before the request; a lookup may have
// replaced it since. Precondition: the change of the directory is marked, so that no such lookup comes after.
//
// The name of a file with hard links is expired here. Of an inode's several dentries a recall can tell one only by its name, and until the kernel
// has acted on the reply, the new name does not lead to it.
func (c *Client) prepareMove(was hidden, from name, a *attr.Attr) hidden {
	n := c.nodes.hide(from).n
	if k := c.kernel.Load(); k != nil && n != nil && a.Nlink > 1 && !a.IsDir() {
		n.mu.Lock()
		cached := n.told&toldEntry != 0
		n.mu.Unlock()
		k.DropEntries(n.fid, entries([]link{{entry: from}}), cached)
	}
	return hidden{n, was.epoch}
}

// move gives a node its new entry, and leaves a note for a recall that has begun under the old one.
func (c *Client) move(h hidden, f fid.FID, from, to name) {
	if !c.nodes.moved(h, f, from, to) {
		c.moves.note(f, to)
	}
}

// dropNames makes the kernel look the names of f up again, also those to which this mount moves them meanwhile.
func (c *Client) dropNames(k Kernel, f fid.FID, b belief) {
	for names := b.names; ; {
		k.DropEntries(f, entries(names), true)
		if !c.Renaming() {
			return
		}
		to, moved := c.moves.take(f, b.at)
		if !moved || slices.ContainsFunc(names, func(l link) bool { return l.entry == to }) {
			return
		}
		names = []link{{entry: to}}
	}
}
