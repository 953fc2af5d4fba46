package mdt

import (
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/quota"
)

// forgetClosed bounds Trash.open by the files that are open.
func (t *Trash) forgetClosed() {
	for f := range t.open.Range {
		if !t.inUse(f.(fid.FID)) {
			t.open.Delete(f)
		}
	}
}

// reclaimable returns what Reclaim could free for an id, or for anybody with the zero ID.
func (t *Trash) reclaimable(id quota.ID) mdd.TrashUsage {
	sum, _ := t.h.ns.Trash.Sum(id)
	if sum.Files == 0 {
		return sum
	}
	t.forgetClosed()
	txn := t.h.ns.NewTxn()
	var n record.Inode
	for f := range t.open.Range {
		txn.Env.Reset()
		if txn.Get(f.(fid.FID), &n) != nil || !n.InTrash() {
			continue
		}
		if e := n.Trashed(); chargedTo(&e, id) {
			sum = sum.Minus(mdd.TrashUsageOf(&e))
		}
	}
	return sum
}

// creditSpace tells df what the trash would give up on full disks.
func (t *Trash) creditSpace(r *wirepb.StatfsReply) {
	r.TrashBytes = uint64(max(t.reclaimable(quota.ID{}).OSTBytes, 0))
}

// creditProject takes what the trash would give up at a project's limits out of the usage that df is told.
func (t *Trash) creditProject(project uint32, r *wirepb.StatfsReply) {
	u := t.reclaimable(quota.ID{Kind: quota.Project, Num: project})
	r.ProjectBytesUsed -= min(r.ProjectBytesUsed, uint64(max(u.OSTBytes+u.MDTBytes, 0)))
	r.ProjectInodesUsed -= min(r.ProjectInodesUsed, uint64(max(u.Files, 0)))
}
