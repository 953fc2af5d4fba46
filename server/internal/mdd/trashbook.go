package mdd

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/base/longlock"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/quota"
)

// TrashBook counts the entries of the trash and their bytes by owner, in memory. CountTrash fills it while the target serves, so that a large trash
// does not delay a failover.
type TrashBook struct {
	// scanMu keeps the scan of a slice apart from publishing, so that each change is counted by exactly one of the two.
	scanMu  longlock.RWMutex
	scanned []byte // the keys below it are counted; guarded by scanMu
	whole   atomic.Bool

	mu     sync.Mutex
	owners map[quota.Owner]TrashUsage // guarded by mu
}

// trashChange is what a transaction does to the book.
type trashChange struct {
	key   []byte
	file  fid.FID
	owner quota.Owner
	usage TrashUsage
}

// TrashOwner is whom an entry of the trash is charged to.
func TrashOwner(e *record.Trashed) quota.Owner {
	return quota.Owner{UID: e.UID, GID: e.GID, Project: e.Project}
}

// TrashUsage is what entries of the trash hold.
type TrashUsage struct {
	// Inodes counts entries, and Bytes one copy of each file.
	Inodes, Bytes int64
	// Files counts the entries that keep an inode. OSTBytes has all copies.
	Files, OSTBytes, MDTBytes int64
}

// TrashUsageOf returns what one entry holds. One that is not Extended counts as a single copy on OSTs.
func TrashUsageOf(e *record.Trashed) TrashUsage {
	u := TrashUsage{Inodes: 1, Bytes: int64(e.Bytes), OSTBytes: int64(e.Bytes)}
	if !e.Link {
		u.Files = 1
	}
	if e.Extended {
		u.OSTBytes = int64(e.OSTBytes)
		u.MDTBytes = int64(e.MDTBytes)
	}
	return u
}

// Plus returns the sum.
func (u TrashUsage) Plus(v TrashUsage) TrashUsage {
	return TrashUsage{u.Inodes + v.Inodes, u.Bytes + v.Bytes, u.Files + v.Files, u.OSTBytes + v.OSTBytes, u.MDTBytes + v.MDTBytes}
}

// Minus returns the difference.
func (u TrashUsage) Minus(v TrashUsage) TrashUsage {
	return u.Plus(TrashUsage{-v.Inodes, -v.Bytes, -v.Files, -v.OSTBytes, -v.MDTBytes})
}

func (b *TrashBook) add(owner quota.Owner, u TrashUsage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.owners == nil {
		b.owners = map[quota.Owner]TrashUsage{}
	}
	if u = b.owners[owner].Plus(u); u == (TrashUsage{}) {
		delete(b.owners, owner)
	} else {
		b.owners[owner] = u
	}
}

// publish calls publish, and enters the changes if that succeeds.
func (b *TrashBook) publish(changes []trashChange, publish func() error) error {
	if len(changes) == 0 {
		return publish()
	}
	b.scanMu.RLock()
	defer b.scanMu.RUnlock()
	err := publish()
	for _, c := range changes {
		if err == nil && (b.whole.Load() || bytes.Compare(c.key, b.scanned) < 0) {
			b.add(c.owner, c.usage)
		}
	}
	return err
}

// Sum returns the entries, as Inodes, and the bytes that are charged to an id, or all for the zero ID. Until whole, there may be more.
func (b *TrashBook) Sum(id quota.ID) (sum TrashUsage, whole bool) {
	whole = b.whole.Load()
	b.mu.Lock()
	defer b.mu.Unlock()
	for owner, u := range b.owners {
		if ids := owner.IDs(); id == (quota.ID{}) || slices.Contains(ids[:], id) {
			sum = sum.Plus(u)
		}
	}
	return sum, whole
}

// CountTrash enters the next slice of the table in the books, and reports whether they are whole.
func (ns *Namespace) CountTrash(e *env.Env) (whole bool, err error) {
	if whole, err = ns.Trash.count(ns, e, func(*record.Trashed) bool { return true }); !whole {
		return false, err
	}
	list := ns.Snapshots.Pin()
	defer ns.Snapshots.Unpin()
	if !list.Retains() {
		return true, nil
	}
	ns.unheld.follow(list)
	t := ns.NewTxn()
	return ns.unheld.count(ns, e, func(entry *record.Trashed) bool {
		t.Env.Reset()
		return t.Retention.isUnheld(list, entry.FID, TrashUsageOf(entry))
	})
}

// count enters those entries of the next slice for which counts holds.
func (b *TrashBook) count(ns *Namespace, e *env.Env, counts func(*record.Trashed) bool) (whole bool, err error) {
	b.scanMu.Lock()
	defer b.scanMu.Unlock()
	if b.whole.Load() {
		return true, nil
	}
	entries, next, err := ns.ReadTrash(e, b.scanned)
	if err != nil {
		return false, fmt.Errorf("counting the trash: %w", err)
	}
	for i := range entries {
		if counts(&entries[i]) {
			b.add(TrashOwner(&entries[i]), TrashUsageOf(&entries[i]))
		}
	}
	b.scanned = next
	b.whole.Store(next == nil)
	return next == nil, nil
}

// InodeLimitError is the refusal of a new inode by the limit of an id.
type InodeLimitError struct {
	ID  quota.ID
	Err error
}

// Error is the text of the refusal.
func (e *InodeLimitError) Error() string { return e.Err.Error() }

// Unwrap returns the refusal.
func (e *InodeLimitError) Unwrap() error { return e.Err }
