// Package lmv finds the MDT of a FID, and with it all that a client keeps for each MDT. The name is Lustre's, for the
// logical metadata volume. A file system has one MDT today, so its table has one entry.
package lmv

import (
	"context"
	"sync/atomic"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
)

// MDT is a client's connection to one metadata target. Its fields do not change once it is in a Table.
type MDT struct {
	// FirstSeq begins the sequences of FIDs that the MDT has. They end where those of the next MDT begin.
	FirstSeq fid.Seq
	MDC      *mdc.MDC
	Locks    *lockcache.Cache

	index      int
	evictions  atomic.Uint32
	lockLosses atomic.Uint64
}

// Index is the MDT's place in Table.All.
func (m *MDT) Index() int { return m.index }

// Connected reports whether requests can be sent without a wait for the connection.
func (m *MDT) Connected() bool { return m.MDC.Import().State() == rpc.StateFull }

// Epoch is the eviction epoch: it grows each time the MDT evicts this client. An open file belongs to one epoch.
func (m *MDT) Epoch() uint32 { return m.evictions.Load() }

// Evicted begins a new eviction epoch.
func (m *MDT) Evicted() {
	m.evictions.Add(1)
	m.MDC.Evicted()
}

// LockLosses counts the times that all locks of the MDT were lost at once, by an eviction or a restart.
func (m *MDT) LockLosses() uint64 { return m.lockLosses.Load() }

// LostLocks counts one more of LockLosses.
func (m *MDT) LostLocks() { m.lockLosses.Add(1) }

// Pin keeps a cached lock from being released. The zero value holds none.
type Pin struct {
	locks  *lockcache.Cache
	handle ldlm.Handle
}

// Unpin ends the pin, if there is one.
func (p Pin) Unpin() {
	if p.locks != nil {
		p.locks.Unpin(p.handle)
	}
}

// Table has a client's MDTs. It does not change.
type Table struct{ mdts []*MDT }

// New returns the table of one or more MDTs, which are in ascending order of FirstSeq.
func New(mdts ...*MDT) *Table {
	for i, m := range mdts {
		m.index = i
	}
	return &Table{mdts}
}

// Of returns the MDT that has a FID.
func (t *Table) Of(f fid.FID) *MDT {
	i := len(t.mdts) - 1
	for i > 0 && f.Live().Seq < t.mdts[i].FirstSeq {
		i--
	}
	return t.mdts[i]
}

// First returns the MDT that serves the file system as a whole: its root, its quota and its space.
func (t *Table) First() *MDT { return t.mdts[0] }

// All returns every MDT. The caller must not change the list.
func (t *Table) All() []*MDT { return t.mdts }

// Pin pins a lock with these bits of an inode, if one is held and its MDT has been heard from. It sends no request, and
// counts as a use of the lock.
func (t *Table) Pin(f fid.FID, bits ldlm.Bits) (Pin, bool) {
	locks := t.Of(f).Locks
	grant, ok := locks.Match(&ldlm.Wanted{Res: ldlm.InodeRes(f), Modes: ldlm.PR, Bits: bits})
	if !ok {
		return Pin{}, false
	}
	return Pin{locks, grant.Handle}, true
}

// Unpin releases the pins on the locks that came with a reply. It may be repeated.
func (t *Table) Unpin(reply *mdc.Entry) { t.Of(reply.Attr.FID).MDC.Settle(reply) }

// DrainReports waits until every MDT has replied to the reports that are queued for it.
func (t *Table) DrainReports(ctx context.Context) error {
	for _, m := range t.mdts {
		if err := m.MDC.DrainReports(ctx); err != nil {
			return err
		}
	}
	return nil
}
