package fusefs

import (
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/strakefs/strake/fs/fusefs/internal/ledger"
)

// handleNumbers numbers the open files and directories, and records them in the ledger. The low bits of a number are its slot there.
// The zero value has no ledger. Safe for concurrent use.
//
// A handle that is in the ledger and that the client does not have is lost: to a crash, or to an eviction before a restart.
type handleNumbers struct {
	mu     sync.Mutex
	count  uint64                      // guarded by mu
	ledger ledger.Table[ledger.Handle] // guarded by mu
}

// load continues a ledger's table.
func (n *handleNumbers) load(l *ledger.Ledger) {
	n.ledger = l.Handles
	for _, r := range n.ledger.All() {
		n.count = max(n.count, r.Number>>ledger.HandleBits)
	}
}

// add numbers a new handle.
func (n *handleNumbers) add(caller *fuse.InHeader, record ledger.Handle) (fh uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.count++
	slot := n.ledger.Take()
	record.Number = n.count<<ledger.HandleBits | uint64(slot)
	record.Request = caller.Unique
	record.UID = caller.Uid
	record.GID = caller.Gid
	record.Thread = caller.Pid
	if r := n.ledger.At(slot); r != nil {
		*r = record
	}
	return record.Number
}

func slotOf(fh uint64) ledger.Slot { return ledger.Slot(fh & (1<<ledger.HandleBits - 1)) }

// change calls edit with a handle's record, and reports whether there is one.
func (n *handleNumbers) change(fh uint64, edit func(*ledger.Handle)) (recorded bool) {
	if slotOf(fh) == 0 {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	r := n.ledger.At(slotOf(fh))
	if r == nil || r.Number != fh {
		return false
	}
	edit(r)
	return true
}

func (n *handleNumbers) remove(fh uint64) {
	n.change(fh, func(*ledger.Handle) { n.ledger.Free(slotOf(fh)) })
}

// unknown is the error of a request whose handle the client does not have.
func (n *handleNumbers) unknown(fh uint64) fuse.Status {
	return pick(n.change(fh, func(*ledger.Handle) {}), fuse.EIO, fuse.EBADF)
}

// all lists the records.
func (n *handleNumbers) all() (records []ledger.Handle) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, r := range n.ledger.All() {
		records = append(records, *r)
	}
	return records
}
