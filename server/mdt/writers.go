package mdt

import (
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/target"
)

// writerAwaitsCommit reports whether a request that makes its client a writer of n must end with commitNewWriter. The parameter
// commit_on_sharing=0 gives up this protection from a lost client, as it does the others.
func (q *request) writerAwaitsCommit(n *record.Inode) bool {
	if q.replay.on || q.h.ops.Sharing.Level.Load() == mdop.ShareNothing {
		return false
	}
	return n.IsFile() && n.SizeValid && !n.AllOnMDT(&q.layouts.tmpl)
}

// commitNewWriter is commitGranted for a request that has cleared size_valid of a file with objects. It returns when that is on disk.
// The client changes the objects as soon as it has the reply, and if it then died with the MDT, the old size would stay valid.
//
// The inode's lock and the reply slot are held meanwhile, so that a second writer and a resent request wait too.
func (q *request) commitNewWriter(r *wirepb.EntryReply) error {
	if err := q.commitGranted(r); err != nil {
		return err
	}
	return target.Status(q.layouts.commitAll())
}
