package mdd

import (
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/quota"
)

// unheldBook counts the entries of the trash whose objects no snapshot needs. A new snapshot needs none that are in the trash already,
// so only the removal of a snapshot makes it count anew. During a count it is too low.
type unheldBook struct {
	TrashBook
	// removals is that of the list which it counts for; guarded by scanMu
	removals uint64
}

// follow empties the book if snapshots were removed since it began.
func (b *unheldBook) follow(list *history.List) {
	b.scanMu.Lock()
	defer b.scanMu.Unlock()
	if b.removals == list.Removals {
		return
	}
	b.removals = list.Removals
	b.scanned = nil
	b.whole.Store(false)
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.owners)
}

// isUnheld reports whether an entry of the trash belongs into the unheldBook.
func (r *Retention) isUnheld(list *history.List, f fid.FID, u TrashUsage) bool {
	return u.OSTBytes != 0 && !r.HasObjectsOf(list, f)
}

// publishTrashed calls publish, and enters the transaction's changes of the trash into both books if that succeeds.
func (t *Txn) publishTrashed(list *history.List, publish func() error) error {
	if len(t.trashed) == 0 {
		return publish()
	}
	var unheld []trashChange
	for _, c := range t.trashed {
		if list.Retains() && t.Retention.isUnheld(list, c.file, c.usage) {
			unheld = append(unheld, c)
		}
	}
	return t.NS.Trash.publish(t.trashed, func() error { return t.NS.unheld.publish(unheld, publish) })
}

// FreedOnOSTs returns how much room on the OSTs purging the trash would free: snapshots keep the rest. Until whole, it may be more.
func (ns *Namespace) FreedOnOSTs() (bytes int64, whole bool) {
	list := ns.Snapshots.List()
	if !list.Retains() {
		all, whole := ns.Trash.Sum(quota.ID{})
		return all.OSTBytes, whole
	}
	ns.unheld.follow(list)
	unheld, whole := ns.unheld.Sum(quota.ID{})
	return unheld.OSTBytes, whole
}
