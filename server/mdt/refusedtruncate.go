package mdt

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/target"
)

// The MDT sets a truncate's mtime before the client asks the OSTs. This file gives the former mtime back if they refuse, so that
// programs such as make do not take the old contents for new.

// recordedMtime is the mtime in a file's record. A write after asOf supersedes it.
type recordedMtime struct{ mtime, asOf attr.Time }

// replacedMtime is what a truncate did to a file's mtime. by is the truncate's own mtime.
type replacedMtime struct {
	former recordedMtime
	by     attr.Time
}

func (q *request) mtimeOf(n *record.Inode) recordedMtime {
	if n.SizeValid { // All writes so far are reported.
		return recordedMtime{mtime: n.Mtime, asOf: q.op.Txn.Now}
	}
	return recordedMtime{mtime: n.Mtime, asOf: q.h.ns.Mtimes.AsOf(n)}
}

// addTruncater makes x a writer of n, whose record has x's truncate already.
func (t *openTable) addTruncater(n *record.Inode, x *export, former recordedMtime) {
	t.addWriter(n.FID, x, 0, n.SetattrGen)
	t.peek(n.FID, func(v *openFile) {
		if w := v.find(x); w != nil {
			w.replaced = replacedMtime{former: former, by: n.Mtime}
		}
	})
}

// mtimeBeforeTruncate returns what x's last truncate of n has replaced. ok is false if anything else may have moved the mtime since.
func (t *openTable) mtimeBeforeTruncate(n *record.Inode, x *export) (former recordedMtime, ok bool) {
	t.peek(n.FID, func(v *openFile) {
		if w := v.find(x); w != nil && !v.several {
			former = w.replaced.former
			ok = w.gen == n.SetattrGen && w.replaced.by == n.Mtime
		}
	})
	return former, ok
}

// restoreMtime serves attr.ValidFormerMtime. It returns when the change is on disk, because a replay would not know the former mtime.
func (q *request) restoreMtime(n *record.Inode, lastWrite attr.Time) error {
	former, ok := q.h.opens.mtimeBeforeTruncate(n, q.xs)
	if !ok {
		return status.Errorf(status.Invalid, "mdt: the last change of %v is not known to be a truncate by this client", n.FID)
	}
	n.Mtime = former.mtime
	if lastWrite.Compare(former.asOf) > 0 {
		n.Mtime = lastWrite
	}
	n.State &^= record.StateMtimeSet
	if n.Mtime.Compare(n.Ctime) > 0 { // utimes has put it into the future, and the next write must bring it back.
		n.State |= record.StateMtimeSet
	}
	q.op.Txn.Put(n)
	q.op.Txn.Log(changelog.Mtime, n.FID)
	q.grants.revalidate(n)
	if err := q.commitGranted(q.entryReply(n)); err != nil {
		return err
	}
	return target.Status(q.layouts.commitAll())
}
