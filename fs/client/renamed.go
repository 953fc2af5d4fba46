package client

import (
	"slices"
	"sync"
	"time"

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
